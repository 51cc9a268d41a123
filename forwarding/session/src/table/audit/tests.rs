//! Tests of audit and repair on the active node and the standby.

use core::time::Duration;

use types::{
    Endpoint, FlowKey, Giid, GroupId, Hop, Name, NodeId, PerGroup, Protocol, SessionChange,
    SessionTableDigest,
};

use super::*;
use crate::table::OwnerAndEpoch;

const NODE_A_AND_EPOCH: OwnerAndEpoch = OwnerAndEpoch {
    owner: NodeId(1),
    epoch: Epoch(0x101),
};
const NODE_B_AND_EPOCH: OwnerAndEpoch = OwnerAndEpoch {
    owner: NodeId(2),
    epoch: Epoch(0x202),
};

#[test]
fn standby_repair_installs_missing_sessions_and_removes_uncommitted_ones() {
    let mut table = standby_table();
    let mut gone = Vec::new();
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(1, NODE_A_AND_EPOCH, 1)),
        at_second(0),
        &mut gone,
    );
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(2, NODE_A_AND_EPOCH, 3)),
        at_second(0),
        &mut gone,
    );

    let lacking = apply_repair(
        &mut table,
        3,
        None,
        Some(udp_session_record(3, NODE_A_AND_EPOCH, 1)),
    );
    assert!(matches!(lacking, RepairOutcome::Added(_)), "{lacking:?}");
    let unknown = apply_repair(&mut table, 1, Some((NODE_A_AND_EPOCH.epoch, 1)), None);
    assert_eq!(unknown, RepairOutcome::Removed);
    // The local changes were never committed, so the committed record wins although it is older.
    let newer = apply_repair(
        &mut table,
        2,
        Some((NODE_A_AND_EPOCH.epoch, 3)),
        Some(udp_session_record(2, NODE_A_AND_EPOCH, 2)),
    );
    assert!(matches!(newer, RepairOutcome::Added(_)), "{newer:?}");

    let committed: SessionTableDigest = [
        &udp_session_record(2, NODE_A_AND_EPOCH, 2),
        &udp_session_record(3, NODE_A_AND_EPOCH, 1),
    ]
    .into_iter()
    .collect();
    assert_eq!(*table.digest(), committed);
    assert_eq!(
        table.unpublished_change_count(),
        0,
        "a standby publishes nothing"
    );
}

#[test]
fn active_node_republishes_sessions_that_the_cluster_has_missed() {
    let mut table = active_table();
    let mut gone = Vec::new();
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(1, NODE_A_AND_EPOCH, 1)),
        at_second(0),
        &mut gone,
    );
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(2, NODE_A_AND_EPOCH, 2)),
        at_second(0),
        &mut gone,
    );
    let first = take_changes(&mut table);
    assert_eq!(first.len(), 2, "the active node republishes both");

    let unknown = apply_repair(&mut table, 1, Some((NODE_B_AND_EPOCH.epoch, 1)), None);
    let newer = apply_repair(
        &mut table,
        2,
        Some((NODE_B_AND_EPOCH.epoch, 1)),
        Some(udp_session_record(2, NODE_A_AND_EPOCH, 2)),
    );

    assert_eq!([unknown, newer], [RepairOutcome::Republished; 2]);
    let published = take_changes(&mut table);
    let ranks: Vec<_> = published
        .iter()
        .map(SessionChange::epoch_and_version)
        .collect();
    assert_eq!(
        ranks,
        [(NODE_B_AND_EPOCH.epoch, 2), (NODE_B_AND_EPOCH.epoch, 2)]
    );
}

#[test]
fn active_node_republishes_lost_removals_and_installs_missed_sessions() {
    let mut table = active_table();
    let mut gone = Vec::new();
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(1, NODE_A_AND_EPOCH, 1)),
        at_second(0),
        &mut gone,
    );
    take_changes(&mut table);

    // Published in the current epoch but absent here, so its removal was lost.
    let ended = apply_repair(
        &mut table,
        7,
        None,
        Some(udp_session_record(7, NODE_B_AND_EPOCH, 4)),
    );
    assert_eq!(ended, RepairOutcome::RemovalRepublished);
    assert_eq!(
        take_changes(&mut table),
        [SessionChange::Remove {
            id: SessionId(7),
            epoch: NODE_B_AND_EPOCH.epoch,
            version: 5
        }]
    );

    let inherited = apply_repair(
        &mut table,
        8,
        None,
        Some(udp_session_record(8, NODE_A_AND_EPOCH, 4)),
    );
    assert!(
        matches!(inherited, RepairOutcome::Added(_)),
        "{inherited:?}"
    );
    let published = take_changes(&mut table);
    assert_eq!(published.first().map(SessionChange::id), Some(SessionId(8)));

    let newer = apply_repair(
        &mut table,
        1,
        Some((NODE_B_AND_EPOCH.epoch, 1)),
        Some(udp_session_record(1, NODE_B_AND_EPOCH, 6)),
    );
    assert!(matches!(newer, RepairOutcome::Replaced(_)), "{newer:?}");
}

#[test]
fn repair_is_skipped_if_the_session_changed_since_the_comparison() {
    let mut table = standby_table();
    let mut gone = Vec::new();
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(1, NODE_A_AND_EPOCH, 2)),
        at_second(0),
        &mut gone,
    );
    let before = table.digest().clone();

    for (id, held, committed) in [
        // The session was older at the comparison.
        (1, Some((NODE_A_AND_EPOCH.epoch, 1)), None),
        // The session was absent at the comparison.
        (1, None, Some(udp_session_record(1, NODE_A_AND_EPOCH, 3))),
        // The session has been removed since.
        (2, Some((NODE_A_AND_EPOCH.epoch, 1)), None),
        // There is no difference any more.
        (
            1,
            Some((NODE_A_AND_EPOCH.epoch, 2)),
            Some(udp_session_record(1, NODE_A_AND_EPOCH, 2)),
        ),
    ] {
        assert_eq!(
            apply_repair(&mut table, id, held, committed),
            RepairOutcome::Outdated
        );
    }
    assert_eq!(*table.digest(), before);
}

#[test]
fn chunked_audit_lists_each_session_of_the_chosen_shards_once() {
    let mut table = standby_table();
    let mut gone = Vec::new();
    for number in 0..50 {
        table.apply_replicated_change(
            &SessionChange::Put(udp_session_record(number, NODE_A_AND_EPOCH, 1)),
            at_second(0),
            &mut gone,
        );
    }
    let chosen = [
        SessionId(3).digest_shard_index(),
        SessionId(4).digest_shard_index(),
    ];
    let set: ShardSet = chosen.into_iter().collect();
    let mut held = Vec::new();
    let mut from = Some(0);
    while let Some(place) = from {
        from = table.list_for_audit(&set, place, 7, &mut held);
    }
    let mut ids: Vec<_> = held.iter().map(|held| held.id).collect();
    ids.sort_unstable();
    let expected: Vec<_> = (0..50)
        .map(SessionId)
        .filter(|id| chosen.contains(&id.digest_shard_index()))
        .collect();
    assert_eq!(ids, expected);
}

#[test]
fn session_with_unpublished_changes_is_neither_listed_nor_repaired() {
    let mut table = active_table();
    let mut gone = Vec::new();
    table.apply_replicated_change(
        &SessionChange::Put(udp_session_record(1, NODE_A_AND_EPOCH, 1)),
        at_second(0),
        &mut gone,
    );
    let all: ShardSet = (0..types::DIGEST_SHARD_COUNT).collect();
    let mut held = Vec::new();
    table.list_for_audit(&all, 0, 100, &mut held);
    assert_eq!(held, []);
    assert_eq!(
        apply_repair(&mut table, 1, Some((NODE_A_AND_EPOCH.epoch, 1)), None),
        RepairOutcome::Outdated
    );
}

fn apply_repair(
    table: &mut SessionTable,
    id: u128,
    local_version: Option<(Epoch, u32)>,
    committed_record: Option<SessionRecord>,
) -> RepairOutcome {
    let repair = SessionMismatch {
        id: SessionId(id),
        local_version,
        committed_record,
    };
    table.repair(&repair, at_second(1), &mut Vec::new())
}

fn take_changes(table: &mut SessionTable) -> Vec<SessionChange> {
    let mut changes = Vec::new();
    table.take_changes(
        &PerGroup::filled_with(NODE_B_AND_EPOCH),
        usize::MAX,
        &mut changes,
    );
    changes
}

fn standby_table() -> SessionTable {
    SessionTable::new(100, ahash::RandomState::with_seeds(1, 2, 3, 4))
}

fn active_table() -> SessionTable {
    let mut table = standby_table();
    table.take_group_ownership(GroupId::First, at_second(0));
    table
}

fn at_second(seconds: u64) -> Instant {
    Instant::START + Duration::from_secs(seconds)
}

fn udp_session_record(number: u16, stamp: OwnerAndEpoch, version: u32) -> SessionRecord {
    let protocol = Protocol::UDP;
    let server = Endpoint::new([198, 51, 100, 1].into(), 53);
    let source = Endpoint::new([192, 0, 2, 1].into(), 1024 + number);
    let outside = Endpoint::new([203, 0, 113, 1].into(), 1024 + number);
    SessionRecord {
        id: SessionId(number.into()),
        owner: stamp.owner,
        epoch: stamp.epoch,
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
