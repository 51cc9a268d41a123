//! Tests of two active tables that each own a different redundancy group.

use super::*;

const GROUP_B: GroupId = GroupId::Second;

fn two_active_tables() -> (SessionTable, SessionTable) {
    let mut b = SessionTable::new(1000, seeded_hasher());
    b.take_group_ownership(GROUP_B, at_second(0));
    (active_table(), b)
}

/// Gives `new` an ID allocated by node B. An ID that differed only in its group would denote a session that has moved
/// between groups.
fn with_node_b_id(new: NewSession) -> NewSession {
    NewSession {
        id: SessionId(
            new.id.0
                | crate::SessionIdGenerator::new(NODE_B_AND_EPOCH.owner, 0, 7)
                    .generate(GROUP_B)
                    .0,
        ),
        ..new
    }
}

fn install_all(table: &mut SessionTable, changes: &[SessionChange]) {
    for change in changes {
        table.apply_replicated_change(change, at_second(1), &mut Vec::new());
    }
}

#[test]
fn redundancy_group_takeover_restarts_idle_timers_of_that_group_only() {
    let (mut a, mut b) = two_active_tables();
    let own = a.open(new_udp_session(1), at_second(0)).unwrap();
    let timeout = a.get(own).unwrap().idle_timeout();
    b.open(with_node_b_id(new_udp_session(2)), at_second(0))
        .unwrap();
    install_all(&mut a, &take_changes(&mut b, NODE_B_AND_EPOCH));

    let taken_over = at_second(0) + timeout / 2;
    a.take_group_ownership(GROUP_B, taken_over);
    let groups = |gone: Vec<SessionRecord>| gone.iter().map(|it| it.id.group()).collect::<Vec<_>>();
    let second = Duration::from_secs(1);
    assert_eq!(
        groups(expire_all_due(&mut a, at_second(0) + timeout + second)),
        [GroupId::First]
    );
    assert_eq!(
        groups(expire_all_due(&mut a, taken_over + timeout + second)),
        [GROUP_B]
    );
}

/// Checks the key conflict that arises when both endpoints initiate at once, each through the node that owns its egress
/// interface.
#[test]
fn first_redundancy_group_wins_a_flow_key_conflict_on_both_nodes() {
    let (mut a, mut b) = two_active_tables();
    a.open(new_udp_session(1), at_second(0)).unwrap();
    b.open(with_node_b_id(new_udp_session(1)), at_second(0))
        .unwrap();
    let mut log = [
        take_changes(&mut b, NODE_B_AND_EPOCH),
        take_changes(&mut a, NODE_A_AND_EPOCH),
    ]
    .concat();
    install_all(&mut a, &log);
    install_all(&mut b, &log);
    log = [
        take_changes(&mut a, NODE_A_AND_EPOCH),
        take_changes(&mut b, NODE_B_AND_EPOCH),
    ]
    .concat();
    let ended = with_node_b_id(new_udp_session(1)).id;
    assert!(
        matches!(log[..], [SessionChange::Remove { id, .. }] if id == ended),
        "{log:?}"
    );
    assert_eq!((a.len(), a.digest()), (1, b.digest()));
    assert!(b.find(new_udp_session(1).id).is_some());
}
