//! Tests group transfers of one connection whose dominant direction alternates while replication lags.

use std::collections::BTreeMap;

use proptest::prelude::*;
use session::SegmentKind;
use types::{Direction, Epoch, GroupId, Instant, SessionChange, SessionId, TrafficCounts};

use super::{SimulatedNode, forward_key};

const GROUPS: [GroupId; 2] = [GroupId::First, GroupId::Second];
const NOW: Instant = Instant::START;

#[derive(Clone, Debug)]
enum TransferStep {
    /// Sends about a thousand packets through the given node, if that node owns the session.
    Burst(usize),
    Fin(usize),
    Publish(usize, usize),
    Apply(usize, usize),
}

fn arbitrary_step() -> impl Strategy<Value = TransferStep> {
    prop_oneof![
        20 => (0..2_usize).prop_map(TransferStep::Burst),
        1 => (0..2_usize).prop_map(TransferStep::Fin),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| TransferStep::Publish(node, max)),
        20 => (0..2_usize, 1..3_usize).prop_map(|(node, max)| TransferStep::Apply(node, max)),
    ]
}

/// A model of the Raft log of session changes: a change enters it only if it is newer than the last change for its
/// session ID.
#[derive(Default)]
struct CommittedLog {
    log: Vec<SessionChange>,
    newest: BTreeMap<SessionId, SessionChange>,
}

impl CommittedLog {
    fn commit_changes_from(&mut self, node: &mut SimulatedNode, max: usize) {
        let mut published = Vec::new();
        node.publish_changes(&mut published, max);
        for change in published {
            if self
                .newest
                .get(&change.id())
                .is_none_or(|it| it.epoch_and_version() < change.epoch_and_version())
            {
                self.newest.insert(change.id(), change.clone());
                self.log.push(change);
            }
        }
    }

    fn replicate_all(&mut self, nodes: &mut [SimulatedNode; 2]) {
        for _ in 0..8 {
            for node in &mut *nodes {
                self.commit_changes_from(node, usize::MAX);
                node.apply_log(&self.log, usize::MAX, NOW);
            }
        }
    }
}

fn has_session_in_group(node: &SimulatedNode, group: GroupId) -> bool {
    node.records().keys().any(|id| id.group() == group)
}

fn record_packets_relayed_by_peer(node: &mut SimulatedNode, from: GroupId) {
    let hit = node.table.lookup(&forward_key(0)).unwrap();
    for _ in 0..1_024 {
        node.table.record_packet(hit, None, 1_400, NOW);
        node.table.offer_transfer_to_unload_ha_links(
            hit,
            1,
            from,
            |_| true,
            |_, _| TrafficCounts::default(),
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn session_transferred_between_groups_always_has_an_owner_and_converges_to_one_record(steps in prop::collection::vec(arbitrary_step(), 1..120)) {
        let (mut nodes, mut committed) = ([SimulatedNode::new(1), SimulatedNode::new(2)], CommittedLog::default());
        for (node, group) in nodes.iter_mut().zip(GROUPS) {
            node.table.take_group_ownership(group, NOW);
            node.epoch = Epoch::NONE.next_claimable_by(node.id);
        }
        for (direction, segment) in [
            (Direction::Forward, SegmentKind::Syn),
            (Direction::Reverse, SegmentKind::SynAck),
            (Direction::Forward, SegmentKind::Ack),
        ] {
            nodes[0].process_packet(0, direction, segment, NOW);
        }
        committed.replicate_all(&mut nodes);
        let (mut closes, mut moved_back) = (false, false);
        for step in steps {
            match step {
                TransferStep::Burst(at) if has_session_in_group(&nodes[at], GROUPS[at]) => {
                    record_packets_relayed_by_peer(&mut nodes[at], GROUPS[1 - at]);
                    moved_back |= at == 1;
                }
                TransferStep::Fin(at) if has_session_in_group(&nodes[at], GROUPS[at]) => {
                    nodes[at].process_packet(0, Direction::Forward, SegmentKind::Fin, NOW);
                    closes = true;
                }
                TransferStep::Burst(_) | TransferStep::Fin(_) => {}
                TransferStep::Publish(at, max) => committed.commit_changes_from(&mut nodes[at], max),
                TransferStep::Apply(at, max) => nodes[at].apply_log(&committed.log, max, NOW),
            }
            prop_assert!(nodes.iter().zip(GROUPS).any(|(node, group)| has_session_in_group(node, group)));
        }
        committed.replicate_all(&mut nodes);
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
