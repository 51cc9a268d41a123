//! Tests the term in which a new incarnation may lead.

use super::*;

const NOW_UNIX_S: u64 = 1_790_000_000;

/// Starts a new incarnation on a store with a committed vote for `leader` in term 3. Returns the resulting term, and
/// whether the vote is still committed.
fn term_and_committed_after_start(
    leader: MemberId,
    mut store: MemoryStore,
    isolated: bool,
) -> (u64, bool) {
    let mut recovered = content_after_restart(&store);
    let mut vote = Vote::<ControlGroup>::new(3, leader.to_u64());
    vote.committed = true;
    recovered.log.vote = Some(vote);
    let local_id = MemberId {
        incarnation: Incarnation(NOW_UNIX_S.try_into().unwrap()),
        ..LOCAL_ID
    };
    let before = store.get(StoreKey::Vote).unwrap();
    recovered
        .raise_term_if_sole_voter_or_isolated(&mut store, local_id, isolated)
        .unwrap();
    let prepared = recovered.log.vote.unwrap();
    let kept = store.get(StoreKey::Vote).unwrap();
    if prepared == vote {
        assert_eq!(kept, before);
    } else {
        assert_eq!(
            kept,
            Some(encode(&prepared).unwrap()),
            "the vote is stored before other members see it"
        );
    }
    (prepared.leader_id.term, prepared.committed)
}

#[test]
fn stored_term_is_kept_if_another_node_replied_at_startup() {
    let other = MemberId {
        node: NodeId(1),
        ..LOCAL_ID
    };
    for leader in [LOCAL_ID, other] {
        assert_eq!(
            term_and_committed_after_start(leader, follower_store(), false),
            (3, true)
        );
    }
}

#[test]
fn isolated_node_uses_its_incarnation_number_as_the_term() {
    let other = MemberId {
        node: NodeId(1),
        ..LOCAL_ID
    };
    assert_eq!(
        term_and_committed_after_start(LOCAL_ID, follower_store(), true),
        (NOW_UNIX_S, false)
    );
    assert_eq!(
        term_and_committed_after_start(other, follower_store(), true),
        (NOW_UNIX_S, false)
    );
}

#[test]
fn sole_voter_uses_its_incarnation_number_as_the_term() {
    let mut store = follower_store();
    let transition = stopped_instance_data(&store).forced_quorum_transition(
        LOCAL_ID,
        INCARNATION,
        &forced_quorum(),
        Vec::new(),
    );
    store.write(&transition.unwrap().unwrap().0).unwrap();
    assert!(content_after_restart(&store).is_sole_voter(LOCAL_ID.node));
    assert!(
        !content_after_restart(&store).is_sole_voter(NodeId(9)),
        "a different node is the sole voter"
    );
    assert_eq!(
        term_and_committed_after_start(LOCAL_ID, store, false),
        (NOW_UNIX_S, false)
    );
}

#[test]
fn empty_store_gets_no_vote_at_startup() {
    let mut store = MemoryStore::default();
    let mut recovered = StoreContent::<ControlGroup>::read(&store).unwrap();
    recovered
        .raise_term_if_sole_voter_or_isolated(&mut store, LOCAL_ID, true)
        .unwrap();
    assert!(recovered.has_no_vote_or_log());
    assert_eq!(store.get(StoreKey::Vote).unwrap(), None);
    assert_eq!(recovered.last_index(), None);
    assert_eq!(
        content_after_restart(&follower_store()).last_index(),
        Some(2)
    );
}
