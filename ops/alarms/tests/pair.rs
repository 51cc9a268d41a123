//! Tests the alarms of two nodes across partitions, node failures and restarts.

use core::time::Duration;

use alarms::{
    AlarmEvaluator, Author, Condition, Fact, Journal, JournalView, Key, Note, Reading,
    SequenceParity, Shelves, Topic,
};
use proptest::prelude::*;
use types::Instant;

#[test]
fn what_both_nodes_see_is_one_alarm_that_ends_when_neither_does() {
    let mut pair = Pair::new();
    pair.live(1, [true, true]);
    assert!(pair.changes().is_empty(), "a blink is no alarm");
    pair.live(3, [true, true]);
    pair.live(9, [false, true]);
    assert_eq!(pair.changes(), ["add"]);
    pair.live(3, [false, false]);
    assert_eq!(pair.changes(), ["add", "clear"]);
}

#[test]
fn an_alarm_of_a_node_that_is_not_heard_ends_and_comes_back_with_it() {
    let mut pair = Pair::new();
    pair.live(4, [false, true]);
    pair.is_cut = true;
    pair.live(2, [false, true]);
    assert_eq!(pair.pictures().map(|it| it.alarms.len()), [0, 1]);
    pair.is_cut = false;
    pair.live(2, [false, true]);
    assert_eq!(pair.pictures().map(|it| it.alarms.len()), [1, 1]);
}

#[test]
fn an_alarm_and_its_acknowledgement_outlive_a_restart() {
    let mut pair = Pair::new();
    pair.live(4, [true, false]);
    let [a, b] = &mut pair.nodes;
    b.journal.write(
        &b.author,
        SequenceParity::Even,
        0,
        Fact::Acknowledged {
            key: key(),
            by: "ann".into(),
            comment: String::new(),
        },
    );
    *a = Node::new("a", 2, a.journal.clone());
    pair.live(9, [true, false]);
    assert_eq!(pair.changes(), ["add", "acknowledge"]);
}

#[test]
fn a_full_journal_forgets_its_oldest_entries_and_is_not_sent_them_again() {
    let (mut full, mut old) = (Journal::default(), Journal::default());
    let note = || Note::new(Topic::System, "x").into();
    old.write(&author("b", 1), SequenceParity::Even, 0, note());
    for _ in 0..Journal::CAPACITY + 5 {
        full.write(&author("a", 1), SequenceParity::Odd, 0, note());
    }
    assert_eq!(full.entries().next().map(|it| it.sequence), Some(11));
    assert_eq!(old.beyond(&full.knowledge(), 9), []);
}

#[test]
fn what_two_nodes_write_while_they_are_apart_has_numbers_of_its_own() {
    let note = || Note::new(Topic::System, "").into();
    let [mut a, mut b] = [Journal::default(), Journal::default()];
    for round in 0..3 {
        for _ in 0..=round {
            a.write(
                &author("a", 1),
                SequenceParity::of("a", Some("b")),
                0,
                note(),
            );
        }
        b.write(
            &author("b", 1),
            SequenceParity::of("b", Some("a")),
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
fn a_shelf_takes_what_all_or_any_of_its_marks_fit() {
    let reason = |marks: &[&str]| {
        let lines = marks
            .iter()
            .map(|mark| ["config authority alarm-shelving shelf s ", mark, "\n"].concat());
        let text = include_str!("../../../proto/config/examples/site.conf").to_owned()
            + &lines.collect::<String>();
        let valid = config::check(&text).unwrap();
        let key = Key {
            node: Some("b".into()),
            ..key()
        };
        Shelves::new(&valid.authority().shelves, valid.routers().first().unwrap())
            .reason(&key, "ha0 is down")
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
    /// Each step: for how long, who sees the trouble, whether the nodes are apart, and whether b loses its disk.
    #[test]
    fn whatever_happened_both_nodes_end_with_one_picture_of_what_is_true(
        steps in proptest::collection::vec((1_u64..5, any::<[bool; 2]>(), any::<bool>(), prop::bool::weighted(0.1)), 0..20),
        last: [bool; 2],
    ) {
        let mut pair = Pair::new();
        for (life, (seconds, sees, is_cut, is_wiped)) in (2..).zip(steps) {
            pair.is_cut = is_cut;
            if is_wiped {
                let [_, b] = &mut pair.nodes;
                *b = Node::new("b", life, Journal::default());
            }
            pair.live(seconds, sees);
        }
        pair.is_cut = false;
        pair.live(5, last);
        let [a, b] = pair.pictures();
        prop_assert_eq!(&a, &b);
        let holders = a.alarms.get(&key()).map(|it| it.holders.clone()).unwrap_or_default();
        prop_assert_eq!(["a", "b"].map(|name| holders.contains(name)), last);
    }
}

/// Its windows are two seconds each.
fn key() -> Key {
    Key {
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

struct Node {
    author: Author,
    journal: Journal,
    sentry: AlarmEvaluator,
}

impl Node {
    fn new(name: &str, life: u64, journal: Journal) -> Self {
        let sentry = AlarmEvaluator::new(name, &JournalView::of(&journal), Instant::START);
        Self {
            author: author(name, life),
            journal,
            sentry,
        }
    }
}

struct Pair {
    nodes: [Node; 2],
    now: Instant,
    is_cut: bool,
}

impl Pair {
    fn new() -> Self {
        let nodes = ["a", "b"].map(|name| Node::new(name, 1, Journal::default()));
        Self {
            nodes,
            now: Instant::START,
            is_cut: false,
        }
    }

    fn live(&mut self, seconds: u64, sees: [bool; 2]) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            for ((node, sees), other) in self.nodes.iter_mut().zip(sees).zip(["b", "a"]) {
                let condition = Condition {
                    key: key(),
                    message: "down".into(),
                    next_step: None,
                    reading: Reading::High,
                };
                let conditions = Vec::from_iter(sees.then_some(condition));
                let heard = (!self.is_cut).then_some(other);
                for fact in node.sentry.look(
                    &conditions,
                    &JournalView::of(&node.journal),
                    heard,
                    self.now,
                ) {
                    let lane = SequenceParity::of(&node.author.node, Some("a"));
                    node.journal.write(&node.author, lane, 0, fact);
                }
            }
            if !self.is_cut {
                let [a, b] = &mut self.nodes;
                a.journal
                    .merge(b.journal.beyond(&a.journal.knowledge(), 100));
                b.journal
                    .merge(a.journal.beyond(&b.journal.knowledge(), 100));
            }
        }
    }

    fn pictures(&self) -> [JournalView; 2] {
        self.nodes
            .each_ref()
            .map(|node| JournalView::of(&node.journal))
    }

    fn changes(&self) -> Vec<&'static str> {
        let [a, b] = self.pictures();
        assert_eq!(a, b);
        a.events
            .iter()
            .filter_map(|it| Some(it.alarm.as_ref()?.0))
            .collect()
    }
}
