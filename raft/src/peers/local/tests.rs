//! Tests the state derived from hello replies.

use types::Name;

use super::*;
use crate::plan::ListenSockets;

/// The state of the member `local_id` in a cluster of nodes 1 and 2 and witness 3.
pub(crate) fn pair_with_witness(local_id: NodeId) -> LocalState {
    let member = |id, kind| Member {
        id: NodeId(id),
        name: Name::from(format!("node-{id}")),
        kind,
        addresses: Vec::new(),
    };
    let plan = ClusterStartupConfig {
        cluster_id: "lab".to_owned(),
        local_id,
        members: vec![
            member(3, MemberKind::Witness),
            member(2, MemberKind::Node),
            member(1, MemberKind::Node),
        ],
        membership_version: types::MembershipVersion::default(),
        listen: ListenSockets::Addresses(Vec::new()),
        data_dir: "unused".into(),
        store: crate::plan::StoreKind::default(),
        tls: None,
        timing: RaftTiming::default(),
        limits: ReplicationLimits::default(),
    };
    LocalState::new(&plan, Incarnation(1), Clock::start()).unwrap()
}

#[test]
fn store_is_outdated_only_if_it_missed_a_later_incarnation() {
    let mut local = pair_with_witness(NodeId(1));
    local.incarnation = Incarnation(9);
    let unseen = |local: &LocalState, number| local.store_predates_incarnation(Incarnation(number));
    assert!(unseen(&local, 10) && !unseen(&local, 9) && !unseen(&local, 8));
    local.last_incarnation_using_store = Some(Incarnation(7));
    assert!(unseen(&local, 10) && unseen(&local, 8));
    assert!(!unseen(&local, 9) && !unseen(&local, 7) && !unseen(&local, 0));
}

#[test]
fn excessive_rtt_is_reported_only_after_repeated_slow_replies() {
    let local = pair_with_witness(NodeId(1));
    let waits = local
        .timing
        .control
        .heartbeat_interval
        .min(local.timing.state.heartbeat_interval);
    let witness = NodeId(3);
    local.record_rtt(witness, waits / 2);
    local.record_rtt(witness, waits * 2);
    assert_eq!(
        local.rtt_too_long_for_elections(witness),
        None,
        "one slow reply is tolerated"
    );
    for _ in 0..20 {
        local.record_rtt(witness, waits * 2);
    }
    assert!(local.rtt_too_long_for_elections(witness).is_some());
    local.record_rtt(witness, waits / 2);
    assert_eq!(local.rtt_too_long_for_elections(witness), None);
}

#[tokio::test(start_paused = true)]
async fn fault_of_a_member_is_not_reported_while_it_is_unreachable() {
    let local = pair_with_witness(NodeId(1));
    let peer = NodeId(2);
    let reply = HelloReply {
        trouble: "no room".to_owned(),
        ..HelloReply::default()
    };
    local.mark_seen(peer);
    local.record_peer_status(peer, &reply);
    assert_eq!(local.fault_reported_by(peer).as_deref(), Some("no room"));
    tokio::time::advance(MEMBER_UNREACHABLE_AFTER * 2).await;
    assert_eq!(local.fault_reported_by(peer), None);
    local.mark_seen(peer);
    assert!(
        local.fault_reported_by(peer).is_some(),
        "the fault is kept across an outage"
    );
}

#[test]
fn member_list_without_the_local_member_or_with_duplicate_ids_is_rejected() {
    let local = pair_with_witness(NodeId(2));
    let plan = |local_id, members| ClusterStartupConfig {
        cluster_id: "lab".to_owned(),
        local_id,
        members,
        membership_version: types::MembershipVersion::default(),
        listen: ListenSockets::Addresses(Vec::new()),
        data_dir: "unused".into(),
        store: crate::plan::StoreKind::default(),
        tls: None,
        timing: RaftTiming::default(),
        limits: ReplicationLimits::default(),
    };
    let refused = |plan| LocalState::new(&plan, Incarnation(1), Clock::start()).unwrap_err();
    let members = local.member_list.current().members().to_vec();
    assert!(matches!(
        refused(plan(NodeId(9), members.clone())),
        StartError::NotAMember(NodeId(9))
    ));
    let twice = [members.clone(), members].concat();
    assert!(matches!(
        refused(plan(NodeId(1), twice)),
        StartError::DuplicateMember(NodeId(1))
    ));
}
