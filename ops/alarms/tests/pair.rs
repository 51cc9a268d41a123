//! Tests the alarms of two nodes across partitions, node failures and restarts.

use core::time::Duration;

use alarms::{
    AlarmEvaluator, AlarmKey, AlarmShelves, Author, EntryPayload, EventNote, FaultCondition,
    Journal, JournalView, SequenceParity, ThresholdLevel, Topic,
};
use proptest::prelude::*;
use types::Instant;

#[test]
fn fault_on_both_nodes_is_one_alarm_that_clears_when_both_recover() {
    let mut pair = TestPair::new();
    pair.run_for(1, [true, true]);
    assert!(
        pair.alarm_actions().is_empty(),
        "a brief fault raises no alarm"
    );
    pair.run_for(3, [true, true]);
    pair.run_for(9, [false, true]);
    assert_eq!(pair.alarm_actions(), ["add"]);
    pair.run_for(3, [false, false]);
    assert_eq!(pair.alarm_actions(), ["add", "clear"]);
}

#[test]
fn alarm_of_an_unreachable_node_clears_and_returns_on_reconnect() {
    let mut pair = TestPair::new();
    pair.run_for(4, [false, true]);
    pair.is_partitioned = true;
    pair.run_for(2, [false, true]);
    assert_eq!(pair.views().map(|it| it.alarms.len()), [0, 1]);
    pair.is_partitioned = false;
    pair.run_for(2, [false, true]);
    assert_eq!(pair.views().map(|it| it.alarms.len()), [1, 1]);
}

#[test]
fn an_alarm_and_its_acknowledgement_outlive_a_restart() {
    let mut pair = TestPair::new();
    pair.run_for(4, [true, false]);
    let [a, b] = &mut pair.nodes;
    b.journal.write(
        &b.author,
        SequenceParity::Even,
        0,
        EntryPayload::Acknowledged {
            key: test_alarm_key(),
            by: "ann".into(),
            comment: String::new(),
        },
    );
    *a = TestNode::new("a", 2, a.journal.clone());
    pair.run_for(9, [true, false]);
    assert_eq!(pair.alarm_actions(), ["add", "acknowledge"]);
}

#[test]
fn full_journal_drops_its_oldest_entries_and_is_not_sent_them_again() {
    let (mut full, mut old) = (Journal::default(), Journal::default());
    let note = || EventNote::new(Topic::System, "x").into();
    old.write(&author("b", 1), SequenceParity::Even, 0, note());
    for _ in 0..Journal::CAPACITY + 5 {
        full.write(&author("a", 1), SequenceParity::Odd, 0, note());
    }
    assert_eq!(full.entries().next().map(|it| it.sequence), Some(11));
    assert_eq!(old.entries_missing_from(&full.version_vector(), 9), []);
}

#[test]
fn concurrent_journal_entries_get_distinct_sequence_numbers() {
    let note = || EventNote::new(Topic::System, "").into();
    let [mut a, mut b] = [Journal::default(), Journal::default()];
    for round in 0..3 {
        for _ in 0..=round {
            a.write(
                &author("a", 1),
                SequenceParity::for_node("a", Some("b")),
                0,
                note(),
            );
        }
        b.write(
            &author("b", 1),
            SequenceParity::for_node("b", Some("a")),
            0,
            note(),
        );
        a.merge(b.entries().cloned());
        b.merge(a.entries().cloned());
    }
    let numbers: Vec<_> = b.entries().map(|it| it.sequence).collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 9, 11]);
}

#[test]
fn shelf_matches_alarms_by_all_or_any_of_its_criteria() {
    let reason = |marks: &[&str]| {
        let lines = marks
            .iter()
            .map(|mark| ["config authority alarm-shelving shelf s ", mark, "\n"].concat());
        let text = include_str!("../../../proto/config/examples/site.conf").to_owned()
            + &lines.collect::<String>();
        let valid = config::check(&text).unwrap();
        let key = AlarmKey {
            node: Some("b".into()),
            ..test_alarm_key()
        };
        AlarmShelves::new(
            &valid.authority().alarm_suppression_rules,
            valid.routers().first().unwrap(),
        )
        .shelving_reason(&key, "ha0 is down")
    };
    let taken = Some("shelf s".to_owned());
    assert_eq!(
        reason(&[
            "category redundancy",
            "severity major",
            "node-name b",
            "node-name-regex ^[bc]$",
            "router-name-regex .",
            "message-regex ^ha[0-9]"
        ]),
        taken
    );
    assert_eq!(
        reason(&["node-name a", "severity major", "match-type any"]),
        taken
    );
    for odd in [
        "category peer",
        "severity info",
        "node-name a",
        "router-name x",
        "node-name-regex ^a",
        "router-name-regex ^x",
        "message-regex ^down",
    ] {
        assert_eq!(reason(&[odd]), None, "{odd}");
    }
}

proptest! {
    /// Checks that both nodes converge to the same alarms. Each step gives a duration, which nodes detect the fault,
    /// whether they are partitioned, and whether node b loses its disk.
    #[test]
    fn alarms_of_both_nodes_converge_after_partitions_and_disk_loss(
        steps in proptest::collection::vec((1_u64..5, any::<[bool; 2]>(), any::<bool>(), prop::bool::weighted(0.1)), 0..20),
        last: [bool; 2],
    ) {
        let mut pair = TestPair::new();
        for (incarnation, (seconds, detects_fault, is_partitioned, is_wiped)) in (2..).zip(steps) {
            pair.is_partitioned = is_partitioned;
            if is_wiped {
                let [_, b] = &mut pair.nodes;
                *b = TestNode::new("b", incarnation, Journal::default());
            }
            pair.run_for(seconds, detects_fault);
        }
        pair.is_partitioned = false;
        pair.run_for(5, last);
        let [a, b] = pair.views();
        prop_assert_eq!(&a, &b);
        let holders = a.alarms.get(&test_alarm_key()).map_or_default(|it| it.reporting_nodes.clone());
        prop_assert_eq!(["a", "b"].map(|name| holders.contains(name)), last);
    }
}

/// The key of an alarm whose trigger and clear windows are two seconds each.
fn test_alarm_key() -> AlarmKey {
    AlarmKey {
        kind: "ha-links".into(),
        node: None,
        subject: String::new(),
    }
}

fn author(node: &str, life: u64) -> Author {
    Author {
        node: node.into(),
        life,
    }
}

struct TestNode {
    author: Author,
    journal: Journal,
    evaluator: AlarmEvaluator,
}

impl TestNode {
    fn new(name: &str, incarnation: u64, journal: Journal) -> Self {
        let evaluator = AlarmEvaluator::new(name, &JournalView::replay(&journal), Instant::START);
        Self {
            author: author(name, incarnation),
            journal,
            evaluator,
        }
    }
}

struct TestPair {
    nodes: [TestNode; 2],
    now: Instant,
    is_partitioned: bool,
}

impl TestPair {
    fn new() -> Self {
        let nodes = ["a", "b"].map(|name| TestNode::new(name, 1, Journal::default()));
        Self {
            nodes,
            now: Instant::START,
            is_partitioned: false,
        }
    }

    fn run_for(&mut self, seconds: u64, detects_fault: [bool; 2]) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            for ((node, detects_fault), other) in
                self.nodes.iter_mut().zip(detects_fault).zip(["b", "a"])
            {
                let condition = FaultCondition {
                    key: test_alarm_key(),
                    message: "down".into(),
                    next_step: None,
                    threshold_level: ThresholdLevel::High,
                };
                let conditions = Vec::from_iter(detects_fault.then_some(condition));
                let received = (!self.is_partitioned).then_some(other);
                for fact in node.evaluator.evaluate(
                    &conditions,
                    &JournalView::replay(&node.journal),
                    received,
                    self.now,
                ) {
                    let parity = SequenceParity::for_node(&node.author.node, Some("a"));
                    node.journal.write(&node.author, parity, 0, fact);
                }
            }
            if !self.is_partitioned {
                let [a, b] = &mut self.nodes;
                a.journal.merge(
                    b.journal
                        .entries_missing_from(&a.journal.version_vector(), 100),
                );
                b.journal.merge(
                    a.journal
                        .entries_missing_from(&b.journal.version_vector(), 100),
                );
            }
        }
    }

    fn views(&self) -> [JournalView; 2] {
        self.nodes
            .each_ref()
            .map(|node| JournalView::replay(&node.journal))
    }

    fn alarm_actions(&self) -> Vec<&'static str> {
        let [a, b] = self.views();
        assert_eq!(a, b);
        a.events
            .iter()
            .filter_map(|it| Some(it.alarm.as_ref()?.0))
            .collect()
    }
}
