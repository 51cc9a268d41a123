//! Tests that two tables converge after takeovers with unpublished, partly applied or late changes.
//!
//! The model allows one takeover at a time; the log needs tens of milliseconds to settle. Two takeovers within that
//! time can leave a session on one node only, and the digests differ until it expires.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure")]

mod group_transfers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use session::policy::Timeouts;
use session::{NewSession, OwnerAndEpoch, SegmentKind, SessionIdGenerator, SessionTable};
use types::{
    Direction, Endpoint, Epoch, FlowKey, Giid, GroupId, Hop, Instant, Name, NodeId, PerGroup,
    Protocol, SessionChange, SessionId, SessionRecord,
};

const HOST_COUNT: u8 = 6;

#[derive(Clone, Debug)]
enum ClusterStep {
    /// A packet reaches the active node: it opens a session or belongs to one.
    Packet {
        host: u8,
        direction: Direction,
        segment: SegmentKind,
    },
    Remove {
        host: u8,
    },
    AdvanceMs(u64),
    /// A node publishes up to `max` changes to the log. The standby uses its last epoch.
    Publish {
        active: bool,
        max: usize,
    },
    /// A node applies up to `max` log entries.
    Apply {
        active: bool,
        max: usize,
    },
    TakeOver,
}

fn arbitrary_step() -> impl Strategy<Value = ClusterStep> {
    let direction = prop_oneof![Just(Direction::Forward), Just(Direction::Reverse)];
    let segment = prop::sample::select(&SegmentKind::ALL[..]);
    prop_oneof![
        10 => (0..HOST_COUNT, direction, segment)
            .prop_map(|(host, direction, segment)| ClusterStep::Packet { host, direction, segment }),
        2 => (0..HOST_COUNT).prop_map(|host| ClusterStep::Remove { host }),
        1 => (0..20_000_u64).prop_map(ClusterStep::AdvanceMs),
        4 => (any::<bool>(), 0..4_usize).prop_map(|(active, max)| ClusterStep::Publish { active, max }),
        6 => (any::<bool>(), 0..6_usize).prop_map(|(active, max)| ClusterStep::Apply { active, max }),
        1 => Just(ClusterStep::TakeOver),
    ]
}

struct SimulatedNode {
    id: NodeId,
    table: SessionTable,
    epoch: Epoch,
    applied_entries: usize,
    /// The NAT mappings that the node would hold, from reserving and releasing as the table directs.
    mappings: BTreeSet<(Endpoint, SessionId)>,
    ids: SessionIdGenerator,
}

impl SimulatedNode {
    fn new(id: u8) -> Self {
        Self {
            id: NodeId(id),
            table: SessionTable::new(100, ahash::RandomState::with_seeds(id.into(), 2, 3, 4)),
            epoch: Epoch::NONE,
            applied_entries: 0,
            mappings: BTreeSet::new(),
            ids: SessionIdGenerator::new(NodeId(id), 0, 7),
        }
    }

    fn publish_changes(&mut self, log: &mut Vec<SessionChange>, max: usize) -> usize {
        if self.epoch == Epoch::NONE {
            return 0;
        }
        let stamp = OwnerAndEpoch {
            owner: self.id,
            epoch: self.epoch,
        };
        self.table
            .take_changes(&PerGroup::filled_with(stamp), max, log)
    }

    fn apply_log(&mut self, log: &[SessionChange], max: usize, now: Instant) {
        for change in log.iter().skip(self.applied_entries).take(max) {
            let mut gone = Vec::new();
            if let session::InstallOutcome::Added(slot) =
                self.table.apply_replicated_change(change, now, &mut gone)
            {
                self.release_mappings(&gone);
                self.reserve_mapping(slot);
            } else {
                self.release_mappings(&gone);
            }
            self.applied_entries += 1;
        }
    }

    fn reserve_mapping(&mut self, slot: session::Slot) {
        let record = self.table.get(slot).unwrap().to_record();
        assert!(self.mappings.insert((record.reverse.dst, record.id)));
    }

    fn release_mappings(&mut self, gone: &[SessionRecord]) {
        for record in gone {
            assert!(self.mappings.remove(&(record.reverse.dst, record.id)));
        }
    }

    fn records(&self) -> BTreeMap<SessionId, SessionRecord> {
        self.table
            .iter()
            .map(|(_, session)| (session.id(), session.to_record()))
            .collect()
    }

    fn process_packet(
        &mut self,
        host: u8,
        direction: Direction,
        segment: SegmentKind,
        now: Instant,
    ) {
        let key = match direction {
            Direction::Forward => forward_key(host),
            Direction::Reverse => reverse_key(host, 1),
        };
        let hit = self.table.lookup(&key);
        if let Some(hit) = hit {
            self.table.record_packet(hit, Some(segment), 60, now);
        } else if matches!(direction, Direction::Forward) {
            // Each node translates to ports of its own, so that only the forward keys collide.
            let new = new_session(self.ids.generate(GroupId::First), host, self.id.0);
            let slot = self.table.open(new, now).unwrap();
            self.reserve_mapping(slot);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
    #[test]
    fn tables_converge_once_all_changes_are_published(steps in prop::collection::vec(arbitrary_step(), 1..120)) {
        let mut now = Instant::START;
        let mut log = Vec::new();
        let (mut active, mut standby) = (SimulatedNode::new(1), SimulatedNode::new(2));
        active.table.take_group_ownership(GroupId::First, now);
        active.epoch = Epoch::NONE.next_claimable_by(active.id);
        let mut settled = true;
        for step in steps {
            match step {
                ClusterStep::Packet { host, direction, segment } => {
                    active.process_packet(host, direction, segment, now);
                }
                ClusterStep::Remove { host } => {
                    if let Some(hit) = active.table.lookup(&forward_key(host)) {
                        let record = active.table.remove(hit.slot).unwrap();
                        active.release_mappings(&[record]);
                    }
                }
                ClusterStep::AdvanceMs(ms) => {
                    now += Duration::from_millis(ms);
                    let mut gone = Vec::new();
                    while active.table.expire_idle_sessions(now, 8, &mut gone, |_| None) {}
                    active.release_mappings(&gone);
                }
                ClusterStep::Publish { active: true, max } => drop(active.publish_changes(&mut log, max)),
                ClusterStep::Publish { active: false, max } => drop(standby.publish_changes(&mut log, max)),
                ClusterStep::Apply { active: true, max } => active.apply_log(&log, max, now),
                ClusterStep::Apply { active: false, max } => standby.apply_log(&log, max, now),
                ClusterStep::TakeOver => {
                    if !core::mem::replace(&mut settled, false) {
                        replicate_all(&mut active, &mut standby, &mut log, now);
                    }
                    active.table.give_up_group_ownership(GroupId::First);
                    standby.epoch = active.epoch.next_claimable_by(standby.id);
                    standby.table.take_group_ownership(GroupId::First, now);
                    core::mem::swap(&mut active, &mut standby);
                }
            }
        }
        replicate_all(&mut active, &mut standby, &mut log, now);
        prop_assert_eq!(active.table.unpublished_change_count(), 0);
        prop_assert_eq!(active.records(), standby.records());
        prop_assert_eq!(active.table.digest(), standby.table.digest());
        prop_assert_eq!(&active.mappings, &standby.mappings);
        prop_assert_eq!(active.mappings.len(), active.table.len());
    }
}

/// Publishes and applies all changes. This takes several rounds, because rejecting a record publishes a removal.
fn replicate_all(
    active: &mut SimulatedNode,
    standby: &mut SimulatedNode,
    log: &mut Vec<SessionChange>,
    now: Instant,
) {
    for _ in 0..4 {
        for node in [&mut *active, &mut *standby] {
            node.publish_changes(log, usize::MAX);
        }
        for node in [&mut *active, &mut *standby] {
            node.apply_log(log, usize::MAX, now);
        }
    }
}

fn forward_key(host: u8) -> FlowKey {
    FlowKey {
        src: Endpoint::new([192, 0, 2, host].into(), 5000),
        dst: Endpoint::new([198, 51, 100, 1].into(), 80),
        protocol: Protocol::TCP,
    }
}

fn reverse_key(host: u8, node: u8) -> FlowKey {
    let outside = Endpoint::new([203, 0, 113, node].into(), 1024 + u16::from(host));
    FlowKey {
        src: forward_key(host).dst,
        dst: outside,
        protocol: Protocol::TCP,
    }
}

fn new_session(id: SessionId, host: u8, node: u8) -> NewSession {
    let (forward, reverse) = (forward_key(host), reverse_key(host, node));
    NewSession {
        id,
        ingress: Giid(1),
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: forward.dst.ip,
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: forward.src.ip,
        },
        forward,
        reverse,
        service: Name::from("internet"),
        tenant: None,
        first_tcp_segment: Some(SegmentKind::Syn),
        timeouts: Timeouts {
            until_established_ms: 10_000,
            established_ms: 180_000,
        },
        opened_unix_ms: 0,
        svr_info: None,
    }
}
