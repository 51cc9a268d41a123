//! Tests that audit and repair make the active, standby and committed tables equal without losing a
//! session that the active node forwards.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure")]

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use session::table::AuditEntry;
use session::{OwnerAndEpoch, SessionMismatch, SessionTable};
use types::{
    DIGEST_SHARD_COUNT, Endpoint, Epoch, FlowKey, Giid, GroupId, Hop, Instant, Name, NodeId,
    PerGroup, Protocol, SessionChange, SessionId, SessionRecord, SessionTableDigest, ShardSet,
};

/// The active node's owner ID and epoch. Records may also have the previous epoch.
const ACTIVE_NODE_AND_EPOCH: OwnerAndEpoch = OwnerAndEpoch {
    owner: NodeId(2),
    epoch: Epoch(0x202),
};
const PREVIOUS_EPOCH: Epoch = Epoch(0x101);
/// The number of audit and repair cycles allowed for the tables to converge: publish, detect the difference, repair,
/// and publish again.
const REPAIR_ROUNDS: usize = 4;

/// Generates the state of a session in one table: `None` if it is absent, or else the pair (whether it has the current
/// epoch, its version).
fn arbitrary_session_version() -> impl Strategy<Value = Option<(bool, u32)>> {
    prop::option::of((any::<bool>(), 1..4_u32))
}

proptest! {
    #[test]
    fn repair_makes_active_standby_and_committed_tables_equal(sessions in vec((arbitrary_session_version(), arbitrary_session_version(), arbitrary_session_version()), 1..40)) {
        let (mut active, mut standby) = (empty_table(), empty_table());
        active.take_group_ownership(GroupId::First, Instant::START);
        let mut committed = BTreeMap::new();
        let mut gone = Vec::new();
        for (number, (here, there, in_log)) in (0_u16..).zip(&sessions) {
            let record = |of: &Option<(bool, u32)>| {
                of.map(|(now, version)| udp_session_record(number, if now { ACTIVE_NODE_AND_EPOCH.epoch } else { PREVIOUS_EPOCH }, version))
            };
            for (table, of) in [(&mut active, here), (&mut standby, there)] {
                if let Some(record) = record(of) {
                    table.apply_replicated_change(&SessionChange::Put(record), Instant::START, &mut gone);
                }
            }
            if let Some(record) = record(in_log) {
                committed.insert(record.id, record);
            }
        }
        // Discard the pending changes, as if they had been published and lost.
        take_changes(&mut active);
        let forwarded: Vec<_> = active.iter().map(|(_, session)| session.id()).collect();

        for _ in 0..REPAIR_ROUNDS {
            for table in [&mut active, &mut standby] {
                apply_repair(table, &committed);
            }
            for change in take_changes(&mut active) {
                commit_change(&mut committed, &change);
                standby.apply_replicated_change(&change, Instant::START, &mut gone);
            }
        }
        let expected: SessionTableDigest = committed.values().collect();
        prop_assert_eq!(active.digest(), &expected);
        prop_assert_eq!(standby.digest(), &expected);
        for id in forwarded {
            prop_assert!(active.find(id).is_some() && standby.find(id).is_some());
        }
    }
}

/// Compares the whole table with the committed records and repairs every difference.
fn apply_repair(table: &mut SessionTable, committed: &BTreeMap<SessionId, SessionRecord>) {
    let all: ShardSet = (0..DIGEST_SHARD_COUNT).collect();
    let mut local_version: Vec<AuditEntry> = Vec::new();
    table.list_for_audit(&all, 0, u32::MAX, &mut local_version);
    let mut ranks: BTreeMap<_, _> = committed.keys().map(|id| (*id, None)).collect();
    ranks.extend(
        local_version
            .iter()
            .map(|local_version| (local_version.id, Some(local_version.epoch_and_version))),
    );
    for (id, local_version) in ranks {
        let repair = SessionMismatch {
            id,
            local_version,
            committed_record: committed.get(&id).cloned(),
        };
        table.repair(&repair, Instant::START, &mut Vec::new());
    }
}

fn commit_change(committed: &mut BTreeMap<SessionId, SessionRecord>, change: &SessionChange) {
    let known = committed.get(&change.id());
    if known.is_some_and(|known| known.epoch_and_version() >= change.epoch_and_version()) {
        return;
    }
    match change {
        SessionChange::Put(record) => committed.insert(record.id, record.clone()),
        SessionChange::Remove { id, .. } => committed.remove(id),
    };
}

fn take_changes(table: &mut SessionTable) -> Vec<SessionChange> {
    let mut changes = Vec::new();
    table.take_changes(
        &PerGroup::filled_with(ACTIVE_NODE_AND_EPOCH),
        usize::MAX,
        &mut changes,
    );
    changes
}

fn empty_table() -> SessionTable {
    SessionTable::new(100, ahash::RandomState::with_seeds(1, 2, 3, 4))
}

fn udp_session_record(number: u16, epoch: Epoch, version: u32) -> SessionRecord {
    let protocol = Protocol::UDP;
    let server = Endpoint::new([198, 51, 100, 1].into(), 53);
    let source = Endpoint::new([192, 0, 2, 1].into(), 1024 + number);
    let outside = Endpoint::new([203, 0, 113, 1].into(), 1024 + number);
    SessionRecord {
        id: SessionId(number.into()),
        owner: epoch.owner().unwrap(),
        epoch,
        version,
        forward: FlowKey {
            src: source,
            dst: server,
            protocol,
        },
        reverse: FlowKey {
            src: server,
            dst: outside,
            protocol,
        },
        ingress: Giid(1),
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: server.ip,
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: source.ip,
        },
        service: Name::from("internet"),
        tenant: None,
        tcp: None,
        established: true,
        timeout_ms: 180_000,
        initial_timeout_ms: 10_000,
        opened_unix_ms: 0,
        peering: None,
    }
}
