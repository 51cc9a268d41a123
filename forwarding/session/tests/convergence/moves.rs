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
    /// A thousand packets cross to a node, if it takes the session for its own.
    Burst(usize),
    Fin(usize),
    Tell(usize, usize),
    Apply(usize, usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..2_usize).prop_map(Step::Burst),
        1 => (0..2_usize).prop_map(Step::Fin),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| Step::Tell(node, max)),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| Step::Apply(node, max)),
    ]
}

/// The cluster: of each id only what is newer gets into its log.
#[derive(Default)]
struct Agreed {
    log: Vec<SessionChange>,
    newest: BTreeMap<SessionId, SessionChange>,
}

impl Agreed {
    fn hear(&mut self, node: &mut Node, max: usize) {
        let mut told = Vec::new();
        node.tell(&mut told, max);
        for change in told {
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
                self.hear(node, usize::MAX);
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
            .offer_if_it_pays(hit, from, |_| true, |_, _| Volume::default());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn a_session_that_moves_always_has_an_owner_and_ends_up_as_one(steps in prop::collection::vec(step(), 1..120)) {
        let (mut nodes, mut agreed) = ([Node::new(1), Node::new(2)], Agreed::default());
        for (node, group) in nodes.iter_mut().zip(GROUPS) {
            node.table.adopt(group, NOW);
            node.epoch = Epoch::NONE.next_for(node.id);
        }
        for (direction, segment) in [
            (Direction::Forward, Segment::Syn),
            (Direction::Reverse, Segment::SynAck),
            (Direction::Forward, Segment::Ack),
        ] {
            nodes[0].packet(0, direction, segment, NOW);
        }
        agreed.settle(&mut nodes);
        let (mut closes, mut turns) = (false, false);
        for step in steps {
            match step {
                Step::Burst(at) if owns(&nodes[at], GROUPS[at]) => {
                    burst(&mut nodes[at], GROUPS[1 - at]);
                    turns |= at == 1;
                }
                Step::Fin(at) if owns(&nodes[at], GROUPS[at]) => {
                    nodes[at].packet(0, Direction::Forward, Segment::Fin, NOW);
                    closes = true;
                }
                Step::Burst(_) | Step::Fin(_) => {}
                Step::Tell(at, max) => agreed.hear(&mut nodes[at], max),
                Step::Apply(at, max) => nodes[at].apply(&agreed.log, max, NOW),
            }
            prop_assert!(nodes.iter().zip(GROUPS).any(|(node, group)| owns(node, group)));
        }
        agreed.settle(&mut nodes);
        let living = agreed.newest.values().filter_map(|change| match change {
            SessionChange::Put(record) => Some((record.id, record.clone())),
            SessionChange::Remove { .. } => None,
        });
        let living: BTreeMap<_, _> = living.collect();
        prop_assert_eq!(living.len(), 1);
        for node in &nodes {
            prop_assert_eq!((&node.records(), node.mappings.len()), (&living, 1));
        }
        let is_open = living.values().all(|it| it.tcp == Some(types::TcpState::Established));
        // Who closes in the middle of two moves at once may be left to its idle time.
        prop_assert!(is_open != closes || (is_open && turns));
    }
}
