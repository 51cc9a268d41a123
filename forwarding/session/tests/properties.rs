//! Property tests of an active and a standby table against a simple model.
//!
//! Under any packets, duplicate updates and takeovers: lookups find exactly both directions, sessions expire on time,
//! the standby holds what was published, and NAT reservations and releases balance.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure")]

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use proptest::prelude::*;
use session::policy::Timeouts;
use session::{
    InstallOutcome, NewSession, OwnerAndEpoch, SegmentKind, SessionIdGenerator, SessionMatch,
    SessionTable,
};
use types::{
    Direction, DropReason, Endpoint, Epoch, FlowKey, Giid, GroupId, Hop, Instant, Name, NodeId,
    PerGroup, Protocol, SessionChange, SessionId, SessionRecord, SessionTableDigest,
};

const TABLE_CAPACITY: usize = 12;
/// The tolerated expiry delay: one timer wheel tick, plus the tick in progress.
const MAX_EXPIRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
enum TableStep {
    Open {
        host: u8,
        tcp: bool,
    },
    Packet {
        host: u8,
        tcp: bool,
        direction: Direction,
        segment: SegmentKind,
    },
    Remove {
        host: u8,
        tcp: bool,
    },
    AdvanceMs(u64),
    Replicate {
        twice: bool,
    },
    TakeOver,
}

fn arbitrary_step() -> impl Strategy<Value = TableStep> {
    let host = || 0..16_u8;
    let direction = prop_oneof![Just(Direction::Forward), Just(Direction::Reverse)];
    let segment = prop::sample::select(&SegmentKind::ALL[..]);
    prop_oneof![
        4 => (host(), any::<bool>()).prop_map(|(host, tcp)| TableStep::Open { host, tcp }),
        8 => (host(), any::<bool>(), direction, segment).prop_map(
            |(host, tcp, direction, segment)| TableStep::Packet { host, tcp, direction, segment },
        ),
        1 => (host(), any::<bool>()).prop_map(|(host, tcp)| TableStep::Remove { host, tcp }),
        3 => (0..15_000_u64).prop_map(TableStep::AdvanceMs),
        1 => (0..500_000_u64).prop_map(TableStep::AdvanceMs),
        2 => any::<bool>().prop_map(|twice| TableStep::Replicate { twice }),
        1 => Just(TableStep::TakeOver),
    ]
}

/// A simulated node: its session table, and the NAT mappings that it would hold.
struct SimulatedNode {
    id: NodeId,
    table: SessionTable,
    mappings: HashMap<Endpoint, SessionId>,
}

impl SimulatedNode {
    fn new(id: u8) -> Self {
        let seed = u64::from(id);
        Self {
            id: NodeId(id),
            table: SessionTable::new(
                TABLE_CAPACITY,
                ahash::RandomState::with_seeds(seed, 2, 3, 4),
            ),
            mappings: HashMap::new(),
        }
    }

    fn reserve_mapping(&mut self, record: &SessionRecord) {
        let before = self.mappings.insert(record.reverse.dst, record.id);
        assert_eq!(before, None, "two sessions on {}", record.reverse.dst);
    }

    fn release_mappings(&mut self, records: &[SessionRecord]) {
        for record in records {
            assert_eq!(self.mappings.remove(&record.reverse.dst), Some(record.id));
        }
    }

    fn install(&mut self, change: &SessionChange, now: Instant) {
        let mut gone = Vec::new();
        let installed = self.table.apply_replicated_change(change, now, &mut gone);
        self.release_mappings(&gone);
        if let InstallOutcome::Added(slot) = installed {
            let record = self.table.get(slot).unwrap().to_record();
            self.reserve_mapping(&record);
        }
        assert_ne!(installed, InstallOutcome::TableFull);
    }

    fn records(&self) -> BTreeMap<SessionId, SessionRecord> {
        self.table
            .iter()
            .map(|(_, session)| (session.id(), session.to_record()))
            .collect()
    }
}

struct Simulation {
    active: SimulatedNode,
    standby: SimulatedNode,
    epoch: Epoch,
    now: Instant,
    ids: SessionIdGenerator,
    /// The sessions expected in the active table, each with the time of its last packet.
    model: BTreeMap<(u8, bool), (SessionId, Instant)>,
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
    #[test]
    fn active_and_standby_tables_match_the_model(steps in prop::collection::vec(arbitrary_step(), 1..150)) {
        let mut world = Simulation::new();
        for step in steps {
            world.apply_step(&step)?;
            world.check_lookups()?;
        }
        world.replicate(false)?;
    }
}

impl Simulation {
    fn new() -> Self {
        let mut active = SimulatedNode::new(1);
        active
            .table
            .take_group_ownership(GroupId::First, Instant::START);
        Self {
            active,
            standby: SimulatedNode::new(2),
            epoch: Epoch::NONE.next_claimable_by(NodeId(1)),
            now: Instant::START,
            ids: SessionIdGenerator::new(NodeId(1), 0, 7),
            model: BTreeMap::new(),
        }
    }

    fn apply_step(&mut self, step: &TableStep) -> Result<(), TestCaseError> {
        match *step {
            TableStep::Open { host, tcp } => self.open(host, tcp)?,
            TableStep::Packet {
                host,
                tcp,
                direction,
                segment,
            } => {
                let key = match direction {
                    Direction::Forward => forward_key(host, tcp),
                    Direction::Reverse => reverse_key(host, tcp),
                };
                if let Some(hit) = self.active.table.lookup(&key) {
                    prop_assert_eq!(hit.direction, direction);
                    self.active
                        .table
                        .record_packet(hit, tcp.then_some(segment), 100, self.now);
                    self.model.get_mut(&(host, tcp)).unwrap().1 = self.now;
                }
            }
            TableStep::Remove { host, tcp } => {
                if let Some(hit) = self.active.table.lookup(&forward_key(host, tcp)) {
                    let record = self.active.table.remove(hit.slot).unwrap();
                    self.active.release_mappings(&[record]);
                    self.model.remove(&(host, tcp));
                }
            }
            TableStep::AdvanceMs(ms) => self.advance_time(Duration::from_millis(ms))?,
            TableStep::Replicate { twice } => self.replicate(twice)?,
            TableStep::TakeOver => {
                // A planned switchover: pending changes are published, then the active role moves.
                self.replicate(false)?;
                self.active.table.give_up_group_ownership(GroupId::First);
                core::mem::swap(&mut self.active, &mut self.standby);
                self.active
                    .table
                    .take_group_ownership(GroupId::First, self.now);
                self.epoch = self.epoch.next_claimable_by(self.active.id);
                for (_, idle_since) in self.model.values_mut() {
                    *idle_since = self.now;
                }
            }
        }
        Ok(())
    }

    fn open(&mut self, host: u8, tcp: bool) -> Result<(), TestCaseError> {
        let id = self.ids.generate(GroupId::First);
        let opened = self.active.table.open(new_session(id, host, tcp), self.now);
        if self.model.contains_key(&(host, tcp)) {
            prop_assert!(opened.is_err());
        } else if self.model.len() >= TABLE_CAPACITY {
            prop_assert_eq!(opened, Err(DropReason::SessionTableFull));
        } else {
            let record = self
                .active
                .table
                .get(opened.unwrap())
                .unwrap()
                .to_record()
                .clone();
            self.active.reserve_mapping(&record);
            self.model.insert((host, tcp), (id, self.now));
        }
        Ok(())
    }

    fn advance_time(&mut self, time: Duration) -> Result<(), TestCaseError> {
        self.now += time;
        let timeouts: HashMap<_, _> = self
            .active
            .table
            .iter()
            .map(|(_, session)| (session.id(), session.idle_timeout()))
            .collect();
        let mut gone = Vec::new();
        while self
            .active
            .table
            .expire_idle_sessions(self.now, 2, &mut gone, |_| None)
        {}
        self.active.release_mappings(&gone);
        for (id, idle_since) in self.model.values() {
            let idle = self.now - *idle_since;
            let timeout = *timeouts.get(id).unwrap();
            let ended = gone.iter().any(|record| record.id == *id);
            prop_assert!(!ended || idle >= timeout, "{} ended after {:?}", id, idle);
            prop_assert!(
                ended || idle < timeout + MAX_EXPIRY_DELAY,
                "{} idle for {:?}",
                id,
                idle
            );
        }
        self.model
            .retain(|_, (id, _)| gone.iter().all(|record| record.id != *id));
        Ok(())
    }

    fn replicate(&mut self, twice: bool) -> Result<(), TestCaseError> {
        let stamp = OwnerAndEpoch {
            owner: self.active.id,
            epoch: self.epoch,
        };
        let mut changes = Vec::new();
        // Take the changes in small batches, as replication does.
        while self
            .active
            .table
            .take_changes(&PerGroup::filled_with(stamp), 3, &mut changes)
            > 0
        {}
        for change in &changes {
            for _ in 0..=usize::from(twice) {
                self.standby.install(change, self.now);
            }
        }
        prop_assert_eq!(self.active.table.unpublished_change_count(), 0);
        prop_assert_eq!(self.active.records(), self.standby.records());
        prop_assert_eq!(self.active.table.digest(), self.standby.table.digest());
        prop_assert_eq!(&self.active.mappings, &self.standby.mappings);
        Ok(())
    }

    /// Checks that each key finds its session and direction, and that keys without a session find nothing.
    fn check_lookups(&self) -> Result<(), TestCaseError> {
        let table = &self.active.table;
        prop_assert_eq!(table.len(), self.model.len());
        for table in [table, &self.standby.table] {
            let from_scratch: SessionTableDigest = table
                .iter()
                .map(|(_, session)| session.to_record())
                .collect();
            prop_assert_eq!(table.digest(), &from_scratch);
            prop_assert_eq!(table.digest().total(), from_scratch.total());
        }
        for (host, tcp) in (0..16).flat_map(|host| [(host, false), (host, true)]) {
            let expected = self.model.get(&(host, tcp)).map(|(id, _)| *id);
            for (key, direction) in [
                (forward_key(host, tcp), Direction::Forward),
                (reverse_key(host, tcp), Direction::Reverse),
            ] {
                let found = table.lookup(&key);
                prop_assert!(found.is_none_or(|hit: SessionMatch| hit.direction == direction));
                let id = found.map(|hit| table.get(hit.slot).unwrap().id());
                prop_assert_eq!(id, expected);
            }
        }
        Ok(())
    }
}

fn tcp_or_udp(tcp: bool) -> Protocol {
    if tcp { Protocol::TCP } else { Protocol::UDP }
}

fn forward_key(host: u8, tcp: bool) -> FlowKey {
    FlowKey {
        src: Endpoint::new([192, 0, 2, host].into(), 5000),
        dst: Endpoint::new([198, 51, 100, 1].into(), 53),
        protocol: tcp_or_udp(tcp),
    }
}

fn reverse_key(host: u8, tcp: bool) -> FlowKey {
    let outside = Endpoint::new([203, 0, 113, u8::from(tcp)].into(), 1024 + u16::from(host));
    FlowKey {
        src: forward_key(host, tcp).dst,
        dst: outside,
        protocol: tcp_or_udp(tcp),
    }
}

fn new_session(id: SessionId, host: u8, tcp: bool) -> NewSession {
    let (forward, reverse) = (forward_key(host, tcp), reverse_key(host, tcp));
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
        first_tcp_segment: tcp.then_some(SegmentKind::Syn),
        timeouts: Timeouts {
            until_established_ms: 10_000,
            established_ms: 180_000,
        },
        opened_unix_ms: 0,
        svr_info: None,
    }
}
