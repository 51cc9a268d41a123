use super::*;

const HEALTHY_GROUP: RaftGroupFacts = RaftGroupFacts {
    stop_reason: None,
    has_leader: true,
    is_voter: true,
    apply_lag: Duration::ZERO,
};

fn ready_standby_facts() -> ReadinessFacts {
    ReadinessFacts {
        standby_redundancy_group_count: 0,
        committed_revision: Revision(3),
        running_revision: Revision(3),
        active_epoch: None,
        is_peer_reachable: true,
        control_raft_group: HEALTHY_GROUP,
        session_raft_group: HEALTHY_GROUP,
        is_peer_resending_sessions: false,
        is_active_peer_unresponsive: false,
        remaining_vrrp_startup_delay: Duration::ZERO,
        interfaces_down: Vec::new(),
        local_faults: Vec::new(),
        storage_error: None,
        committed_sessions: TableSummary {
            sessions: 2,
            checksum: 7,
        },
        data_plane_sessions: TableSummary {
            sessions: 2,
            checksum: 7,
        },
    }
}

#[test]
fn standby_with_equal_installed_and_committed_sessions_is_ready() {
    let verdict = assess_readiness(&ready_standby_facts());
    assert_eq!(
        (verdict.role, verdict.ready),
        (NodeRole::StandbyReady, true)
    );
}

#[test]
fn standby_with_equal_session_count_but_different_checksum_is_not_ready() {
    let mut facts = ready_standby_facts();
    facts.data_plane_sessions.checksum = 8;
    let verdict = assess_readiness(&facts);
    assert_eq!(verdict.role, NodeRole::StandbyNotReady);
    assert_eq!(
        verdict.reasons,
        [NotReadyReason::TablesDiffer {
            committed: 2,
            programmed: 2
        }]
    );
}

#[test]
fn standby_is_not_ready_while_the_active_nodes_sessions_do_not_arrive() {
    let mut facts = ready_standby_facts();
    facts.is_active_peer_unresponsive = true;
    let verdict = assess_readiness(&facts);
    assert_eq!(verdict.role, NodeRole::StandbyNotReady);
    assert_eq!(verdict.reasons, [NotReadyReason::SessionsNotArriving]);
}

#[test]
fn node_that_is_a_state_group_learner_has_state_syncing() {
    let mut facts = ready_standby_facts();
    facts.session_raft_group.is_voter = false;
    assert_eq!(assess_readiness(&facts).role, NodeRole::Syncing);
}

#[test]
fn standby_is_syncing_while_the_peer_republishes_its_sessions() {
    let mut facts = ready_standby_facts();
    facts.is_peer_resending_sessions = true;
    let verdict = assess_readiness(&facts);
    assert_eq!(verdict.role, NodeRole::Syncing);
    assert_eq!(verdict.reasons, [NotReadyReason::PeerRepublishing]);
    facts.active_epoch = Some(Epoch(0x101));
    assert!(
        assess_readiness(&facts).ready,
        "a standby's figures may be late"
    );
}

#[test]
fn an_active_node_without_its_peer_is_active_and_not_ready() {
    let mut facts = ready_standby_facts();
    facts.active_epoch = Some(Epoch(0x101));
    facts.is_peer_reachable = false;
    let verdict = assess_readiness(&facts);
    assert_eq!((verdict.role, verdict.ready), (NodeRole::Active, false));
    assert_eq!(verdict.reasons, [NotReadyReason::PeerSilent]);
}

#[test]
fn stopped_raft_group_is_reported_once_with_its_cause() {
    let mut facts = ready_standby_facts();
    facts.control_raft_group.has_leader = false;
    facts.control_raft_group.stop_reason = Some("no room for the store".to_owned());
    let verdict = assess_readiness(&facts);
    assert_eq!(verdict.role, NodeRole::StandbyNotReady);
    let reasons: Vec<_> = verdict.reasons.iter().map(ToString::to_string).collect();
    assert!(
        matches!(reasons.as_slice(), [only] if only.contains("no room for the store")),
        "{reasons:?}"
    );
}

#[test]
fn full_disk_makes_the_node_not_ready_with_an_explanation() {
    let mut facts = ready_standby_facts();
    facts.storage_error = Some("no room for the store".to_owned());
    let verdict = assess_readiness(&facts);
    assert_eq!(verdict.role, NodeRole::StandbyNotReady);
    let reasons: Vec<_> = verdict.reasons.iter().map(ToString::to_string).collect();
    assert_eq!(
        reasons,
        ["no room for the store; the node resumes automatically once it can write"]
    );
    facts.active_epoch = Some(Epoch(0x101));
    let verdict = assess_readiness(&facts);
    assert_eq!((verdict.role, verdict.ready), (NodeRole::Active, false));
}

#[test]
fn node_without_peer_and_leader_is_isolated() {
    let mut facts = ready_standby_facts();
    facts.is_peer_reachable = false;
    facts.session_raft_group.has_leader = false;
    assert_eq!(assess_readiness(&facts).role, NodeRole::Isolated);
}

#[test]
fn down_interface_gives_state_failed_unless_the_node_is_joining() {
    let mut facts = ready_standby_facts();
    facts.interfaces_down = vec![Name::from("wan")];
    assert_eq!(assess_readiness(&facts).role, NodeRole::Failed);
    facts.committed_revision = Revision::default();
    assert_eq!(assess_readiness(&facts).role, NodeRole::Joining);
}
