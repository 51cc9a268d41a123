//! Tests group transfers of one connection whose dominant direction alternates while replication
//! lags.

use std::collections::BTreeMap;

use proptest::prelude::*;
use session::Segment;
use types::{Direction, Epoch, GroupId, Instant, SessionChange, SessionId, Volume};

use super::{Node, forward};

const GROUPS: [GroupId; 2] = [GroupId::First, GroupId::Second];
const NOW: Instant = Instant::START;

#[derive(Clone, Debug)]
enum Step {
    /// Sends about a thousand packets through the given node, if that node owns the session.
    Burst(usize),
    Fin(usize),
    Publish(usize, usize),
    Apply(usize, usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..2_usize).prop_map(Step::Burst),
        1 => (0..2_usize).prop_map(Step::Fin),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| Step::Publish(node, max)),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| Step::Apply(node, max)),
    ]
}

/// A model of the state group: a change enters the log only if it is newer than the last change for its session ID.
#[derive(Default)]
struct CommittedLog {
    log: Vec<SessionChange>,
    newest: BTreeMap<SessionId, SessionChange>,
}

impl CommittedLog {
    fn commit_changes_from(&mut self, node: &mut Node, max: usize) {
        let mut published = Vec::new();
        node.publish(&mut published, max);
        for change in published {
            if self
                .newest
                .get(&change.id())
                .is_none_or(|it| it.rank() < change.rank())
            {
                self.newest.insert(change.id(), change.clone());
                self.log.push(change);
            }
        }
    }

    fn settle(&mut self, nodes: &mut [Node; 2]) {
        for _ in 0..8 {
            for node in &mut *nodes {
                self.commit_changes_from(node, usize::MAX);
                node.apply(&self.log, usize::MAX, NOW);
            }
        }
    }
}

fn owns(node: &Node, group: GroupId) -> bool {
    node.records().keys().any(|id| id.group() == group)
}

fn burst(node: &mut Node, from: GroupId) {
    let hit = node.table.lookup(&forward(0)).unwrap();
    for _ in 0..1_024 {
        node.table.touch(hit, None, 1_400, NOW);
        node.table
            .offer_transfer_if_cheaper(hit, from, |_| true, |_, _| Volume::default());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn moving_session_always_has_an_owner_and_converges_to_one_record(steps in prop::collection::vec(step(), 1..120)) {
        let (mut nodes, mut committed) = ([Node::new(1), Node::new(2)], CommittedLog::default());
        for (node, group) in nodes.iter_mut().zip(GROUPS) {
            node.table.activate(group, NOW);
            node.epoch = Epoch::NONE.next_for(node.id);
        }
        for (direction, segment) in [
            (Direction::Forward, Segment::Syn),
            (Direction::Reverse, Segment::SynAck),
            (Direction::Forward, Segment::Ack),
        ] {
            nodes[0].packet(0, direction, segment, NOW);
        }
        committed.settle(&mut nodes);
        let (mut closes, mut moved_back) = (false, false);
        for step in steps {
            match step {
                Step::Burst(at) if owns(&nodes[at], GROUPS[at]) => {
                    burst(&mut nodes[at], GROUPS[1 - at]);
                    moved_back |= at == 1;
                }
                Step::Fin(at) if owns(&nodes[at], GROUPS[at]) => {
                    nodes[at].packet(0, Direction::Forward, Segment::Fin, NOW);
                    closes = true;
                }
                Step::Burst(_) | Step::Fin(_) => {}
                Step::Publish(at, max) => committed.commit_changes_from(&mut nodes[at], max),
                Step::Apply(at, max) => nodes[at].apply(&committed.log, max, NOW),
            }
            prop_assert!(nodes.iter().zip(GROUPS).any(|(node, group)| owns(node, group)));
        }
        committed.settle(&mut nodes);
        let living = committed.newest.values().filter_map(|change| match change {
            SessionChange::Put(record) => Some((record.id, record.clone())),
            SessionChange::Remove { .. } => None,
        });
        let living: BTreeMap<_, _> = living.collect();
        prop_assert_eq!(living.len(), 1);
        for node in &nodes {
            prop_assert_eq!((&node.records(), node.mappings.len()), (&living, 1));
        }
        let is_open = living.values().all(|it| it.tcp == Some(types::TcpState::Established));
        // A FIN during two concurrent moves may be lost; the session then ends by its idle timeout.
        prop_assert!(is_open != closes || (is_open && moved_back));
    }
}
