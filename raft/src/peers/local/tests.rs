//! Tests the state derived from hello replies.

use types::Name;

use super::*;
use crate::plan::Listen;

/// Nodes 1 and 2 and the witness 3, seen by `me`.
pub(crate) fn pair_with_witness(me: NodeId) -> Local {
    let member = |id, kind| Member {
        id: NodeId(id),
        name: Name::from(format!("node-{id}")),
        kind,
        addresses: Vec::new(),
    };
    let plan = ClusterPlan {
        cluster_id: "lab".to_owned(),
        me,
        members: vec![
            member(3, MemberKind::Witness),
            member(2, MemberKind::Node),
            member(1, MemberKind::Node),
        ],
        edition: types::Edition::default(),
        listen: Listen::Addresses(Vec::new()),
        data_dir: "unused".into(),
        store: crate::plan::StoreKind::default(),
        tls: None,
        timing: Timing::default(),
        limits: Limits::default(),
    };
    Local::new(&plan, Incarnation(1), Clock::start()).unwrap()
}

#[test]
fn only_a_life_that_this_disk_has_not_seen_supersedes_this_one() {
    let mut local = pair_with_witness(NodeId(1));
    local.incarnation = Incarnation(9);
    let unseen = |local: &Local, life| local.has_not_seen(Incarnation(life));
    assert!(unseen(&local, 10) && !unseen(&local, 9) && !unseen(&local, 8));
    local.follows = Some(Incarnation(7));
    assert!(unseen(&local, 10) && unseen(&local, 8));
    assert!(!unseen(&local, 9) && !unseen(&local, 7) && !unseen(&local, 0));
}

#[test]
fn a_member_is_too_far_when_it_usually_answers_too_late() {
    let local = pair_with_witness(NodeId(1));
    let waits = local
        .timing
        .control
        .heartbeat
        .min(local.timing.state.heartbeat);
    let witness = NodeId(3);
    local.answered_after(witness, waits / 2);
    local.answered_after(witness, waits * 2);
    assert_eq!(local.too_far(witness), None, "once is nothing");
    for _ in 0..20 {
        local.answered_after(witness, waits * 2);
    }
    assert!(local.too_far(witness).is_some());
    local.answered_after(witness, waits / 2);
    assert_eq!(local.too_far(witness), None);
}

#[tokio::test(start_paused = true)]
async fn the_trouble_of_a_member_that_has_died_is_no_trouble_any_more() {
    let local = pair_with_witness(NodeId(1));
    let peer = NodeId(2);
    let answer = HelloReply {
        trouble: "no room".to_owned(),
        ..HelloReply::default()
    };
    local.heard(peer);
    local.told(peer, &answer);
    assert_eq!(local.trouble_of(peer).as_deref(), Some("no room"));
    tokio::time::advance(SILENT * 2).await;
    assert_eq!(local.trouble_of(peer), None);
    local.heard(peer);
    assert!(
        local.trouble_of(peer).is_some(),
        "a silent moment changes no disk"
    );
}

#[test]
fn a_plan_that_contradicts_itself_is_refused() {
    let local = pair_with_witness(NodeId(2));
    let plan = |me, members| ClusterPlan {
        cluster_id: "lab".to_owned(),
        me,
        members,
        edition: types::Edition::default(),
        listen: Listen::Addresses(Vec::new()),
        data_dir: "unused".into(),
        store: crate::plan::StoreKind::default(),
        tls: None,
        timing: Timing::default(),
        limits: Limits::default(),
    };
    let refused = |plan| Local::new(&plan, Incarnation(1), Clock::start()).unwrap_err();
    let members = local.roster.now().members().to_vec();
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
