//! Tests the store's content after a change of cluster generation, including an interrupted one.

use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderIdExt;
use raft_state::{ForcedQuorumReason, Incarnation};
use types::{NodeId, Revision};

use super::*;
use crate::error::StoreError;
use crate::group::Entry;
use crate::store::{KvStore, MemoryStore};

mod initial_term;

const LOCAL_ID: MemberId = MemberId {
    node: NodeId(2),
    incarnation: Incarnation(7),
};

/// The running incarnation, later than the one with which [`LOCAL_ID`] became a member.
const INCARNATION: Incarnation = Incarnation(9);

fn set_config_command(base: u64) -> ControlCommand {
    ControlCommand::SetConfig {
        base: Revision(base),
        text: format!("on {base}"),
        author: "root".to_owned(),
        at_unix_ms: 1,
    }
}

fn log_id(term: u64, index: u64) -> LogId<ControlGroup> {
    let leader = openraft::impls::leader_id_adv::LeaderId::<u64, u64>::new_committed(term, 1);
    openraft::LogId::new(leader, index)
}

fn first_generation() -> ClusterGeneration {
    ClusterGeneration::first(NodeId(1))
}

fn forced_quorum() -> ForcedQuorum {
    ForcedQuorum {
        cluster_generation: first_generation().next(LOCAL_ID.node, INCARNATION),
        reason: ForcedQuorumReason::Automatic,
        requested_by: "policy".to_owned(),
        at_unix_ms: 9,
        revision: Revision(3),
    }
}

/// A follower's store with three configuration entries in its log, none of them known to be committed.
fn follower_store() -> MemoryStore {
    let mut store = MemoryStore::default();
    let vote =
        openraft::impls::Vote::<openraft::impls::leader_id_adv::LeaderId<u64, u64>>::new(3, 1);
    let mut changes = vec![
        StoreChange::Put(
            StoreKey::OwnerIncarnation,
            encode(&LOCAL_ID.incarnation).unwrap(),
        ),
        StoreChange::Put(
            StoreKey::ClusterGeneration,
            encode(&first_generation()).unwrap(),
        ),
        StoreChange::Put(StoreKey::Vote, encode(&vote).unwrap()),
    ];
    for index in 0..3 {
        let mut entry = Entry::<ControlGroup>::new_blank(log_id(3, index));
        entry.payload = EntryPayload::Normal(set_config_command(index));
        changes.push(StoreChange::Put(
            StoreKey::Entry(index),
            encode(&entry).unwrap(),
        ));
    }
    store.write(&changes).unwrap();
    store
}

fn stopped_instance_data(store: &MemoryStore) -> StoppedInstanceData {
    let recovered = StoreContent::<ControlGroup>::read(store).unwrap();
    StoppedInstanceData {
        snapshot: recovered.snapshot,
        log: recovered.log,
        replaced_indexes: None,
    }
}

/// The content that a restarted process would read from `store`.
fn content_after_restart(store: &MemoryStore) -> StoreContent<ControlGroup> {
    StoreContent::read(store).unwrap()
}

#[test]
fn forced_quorum_keeps_the_whole_log_including_uncommitted_entries() {
    let mut store = follower_store();
    let (changes, started) = stopped_instance_data(&store)
        .forced_quorum_transition(LOCAL_ID, INCARNATION, &forced_quorum(), Vec::new())
        .unwrap()
        .unwrap();
    store.write(&changes).unwrap();

    let after = content_after_restart(&store);
    assert_eq!(
        after.cluster_generation,
        Some(forced_quorum().cluster_generation)
    );
    assert_eq!(after.initialized_by, Some(LOCAL_ID.incarnation));
    assert!(after.log.entries.is_empty());
    assert_eq!(
        after.log.commands().count(),
        3,
        "no other node may have them"
    );
    let (meta, state) = after.snapshot.unwrap();
    assert_eq!(state.revision(), Revision(3));
    assert_eq!(
        state.forced_quorums().iter().collect::<Vec<_>>(),
        [&forced_quorum()],
        "the initial snapshot records the forced quorum"
    );
    let formed = raft_state::StateGeneration {
        generation: 1,
        bootstrap_node: LOCAL_ID.node,
        incarnation: INCARNATION,
        cluster_generation_wire: forced_quorum().cluster_generation.to_wire(),
    };
    assert_eq!(
        state.state_generation(),
        Some(formed),
        "a new state generation starts too"
    );
    assert_eq!(meta.last_log_id, Some(log_id(3, 2)));
    let voters: Vec<_> = meta.last_membership.membership().voter_ids().collect();
    assert_eq!(voters, [LOCAL_ID.to_u64()]);
    // The running process continues with the same content that a restart would read.
    let (begun_meta, begun_state) = started.snapshot.unwrap();
    assert_eq!((begun_meta, begun_state), (meta, state));
    assert_eq!(started.log.purged, after.log.purged);
    assert_eq!(started.log.vote, after.log.vote);
    assert!(after.log.vote.is_some());
}

#[test]
fn stepping_down_quarantines_all_data_and_leaves_an_empty_log() {
    let mut store = follower_store();
    let to = first_generation().next(NodeId(1), INCARNATION);
    let (changes, started) = stopped_instance_data(&store)
        .step_down_transition(LOCAL_ID, Some(first_generation()), to, Vec::new())
        .unwrap();
    store.write(&changes).unwrap();

    let after = content_after_restart(&store);
    assert!(after.has_no_vote_or_log());
    assert_eq!(
        (after.cluster_generation, started.cluster_generation),
        (Some(to), Some(to))
    );
    assert_eq!(
        after.quarantined_generations,
        started.quarantined_generations
    );
    let [quarantine] = after.quarantined_generations.as_slice() else {
        panic!("{:?}", after.quarantined_generations);
    };
    assert_eq!(quarantine.cluster_generation, first_generation());
    assert_eq!(quarantine.decode_state().unwrap().revision(), Revision(3));

    // Stepping down again before the handover loses nothing.
    let again = to.next(NodeId(1), INCARNATION);
    let (changes, _) = stopped_instance_data(&store)
        .step_down_transition(LOCAL_ID, Some(to), again, after.quarantined_generations)
        .unwrap();
    store.write(&changes).unwrap();
    assert_eq!(
        content_after_restart(&store).quarantined_generations.len(),
        2
    );
}

#[test]
fn quorum_cannot_be_forced_with_an_empty_store() {
    let store = MemoryStore::default();
    let transition = stopped_instance_data(&store)
        .forced_quorum_transition(LOCAL_ID, INCARNATION, &forced_quorum(), Vec::new())
        .unwrap();
    assert!(transition.is_none());
}

/// Checks that a store with log entries is not reported as empty, or its member would be treated as new.
#[test]
fn a_store_with_a_log_is_not_empty() {
    assert!(!stopped_instance_data(&follower_store()).is_empty());
    assert!(content_after_restart(&follower_store()).has_entries_or_snapshot());
    assert!(stopped_instance_data(&MemoryStore::default()).is_empty());
}

/// A store whose writes fail after `writes_left` writes, which simulates a power loss.
struct FailingStore {
    disk: MemoryStore,
    writes_left: u32,
}

impl KvStore for FailingStore {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let Some(left) = self.writes_left.checked_sub(1) else {
            return Err(self.disk.damaged_error("the power is gone".to_owned()));
        };
        self.writes_left = left;
        self.disk.write(changes)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.disk.sync()
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.disk.get(key)
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        self.disk.log_entries()
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        self.disk.damaged_error(reason)
    }
}

/// Steps down and then deletes the quarantined data, on a store that fails after `writes` writes. Steps completed by an
/// earlier call are skipped.
fn step_down_until_power_loss(disk: &MemoryStore, writes: u32) {
    let mut store = FailingStore {
        disk: disk.clone(),
        writes_left: writes,
    };
    let to = first_generation().next(NodeId(1), INCARNATION);
    let found = content_after_restart(disk);
    if found.cluster_generation != Some(to) {
        let from = found.cluster_generation;
        let transition = stopped_instance_data(disk)
            .step_down_transition(LOCAL_ID, from, to, found.quarantined_generations)
            .unwrap();
        if store.write(&transition.0).is_err() {
            return;
        }
    }
    // At this point the winner has accepted every candidate.
    if !content_after_restart(disk)
        .quarantined_generations
        .is_empty()
    {
        let _power_gone = store.write(&[StoreChange::Delete(StoreKey::Quarantine)]);
    }
}

#[test]
fn step_down_interrupted_at_any_write_reaches_the_same_final_state() {
    for first_run in 0..3 {
        for second_run in 0..3 {
            let disk = follower_store();
            for writes in [first_run, second_run] {
                step_down_until_power_loss(&disk, writes);
                let found = content_after_restart(&disk);
                let holds = found.cluster_generation == Some(first_generation());
                let state = stopped_instance_data(&disk).state_including_uncommitted();
                // At any moment the commits are in the log, quarantined or handed over.
                assert!(
                    !holds || state.revision() == Revision(3),
                    "{first_run}, {second_run}"
                );
                assert!(holds || found.has_no_vote_or_log());
            }
            step_down_until_power_loss(&disk, u32::MAX);
            let end = content_after_restart(&disk);
            assert!(end.has_no_vote_or_log() && end.quarantined_generations.is_empty());
            assert_eq!(
                end.cluster_generation,
                Some(first_generation().next(NodeId(1), INCARNATION))
            );
        }
    }
}

#[test]
fn committed_revision_excludes_the_uncommitted_log_tail() {
    let mut store = follower_store();
    assert_eq!(
        stopped_instance_data(&store).committed_revision(),
        Revision(0)
    );
    let second = encode(&log_id(3, 1)).unwrap();
    store
        .write(&[StoreChange::Put(StoreKey::Committed, second)])
        .unwrap();
    let held_now = stopped_instance_data(&store);
    assert_eq!(held_now.committed_revision(), Revision(2));
    assert_eq!(
        held_now.state_including_uncommitted().revision(),
        Revision(3)
    );
    // In restored quarantine data, only this node has the revisions after its forced quorum.
    let started =
        held_now.forced_quorum_transition(LOCAL_ID, INCARNATION, &forced_quorum(), Vec::new());
    let (changes, started) = started.unwrap().unwrap();
    store.write(&changes).unwrap();
    let cluster_generation = started.cluster_generation.unwrap();
    let next = cluster_generation.next(NodeId(1), INCARNATION);
    let (changes, stepped_down) = stopped_instance_data(&store)
        .step_down_transition(LOCAL_ID, Some(cluster_generation), next, Vec::new())
        .unwrap();
    store.write(&changes).unwrap();
    let back = stopped_instance_data(&store)
        .restore_quarantined(&stepped_down.quarantined_generations[0])
        .unwrap();
    assert_eq!(back.committed_revision(), forced_quorum().revision);
}

/// Covers two cases: the winning cluster generation sent no entry before it failed, or sent one applicable commit.
#[test]
fn forced_quorum_after_stepping_down_restores_the_quarantined_data() {
    let mut entry = Entry::<ControlGroup>::new_blank(log_id(3, 0));
    entry.payload = EntryPayload::Normal(set_config_command(3));
    let of_winner = StoreChange::Put(StoreKey::Entry(0), encode(&entry).unwrap());
    for sent in [vec![], vec![of_winner]] {
        let mut store = follower_store();
        let to = first_generation().next(NodeId(1), INCARNATION);
        let stepped_down = stopped_instance_data(&store).step_down_transition(
            LOCAL_ID,
            Some(first_generation()),
            to,
            Vec::new(),
        );
        store.write(&stepped_down.unwrap().0).unwrap();
        assert!(stopped_instance_data(&store).is_empty());
        store.write(&sent).unwrap();
        let quarantine = content_after_restart(&store).quarantined_generations;

        let back = stopped_instance_data(&store)
            .restore_quarantined(&quarantine[0])
            .unwrap();
        let survival = ForcedQuorum {
            cluster_generation: to.next(LOCAL_ID.node, INCARNATION),
            ..forced_quorum()
        };
        let refounded = back.forced_quorum_transition(LOCAL_ID, INCARNATION, &survival, quarantine);
        let (changes, recovered) = refounded.unwrap().unwrap();
        store.write(&changes).unwrap();

        let again = content_after_restart(&store);
        for found in [&recovered, &again] {
            assert_eq!(found.cluster_generation, Some(survival.cluster_generation));
            assert_eq!(found.committed_state().revision(), Revision(3));
            assert!(found.log.entries.is_empty());
            let (meta, state) = found.snapshot.as_ref().unwrap();
            assert_eq!(meta.last_log_id, found.log.purged);
            assert!(meta.last_log_id.is_some(), "it has begun");
            let last = state.forced_quorums().iter().last();
            assert_eq!(
                last.map(|last| last.cluster_generation),
                Some(survival.cluster_generation)
            );
        }
        let kept = "the quarantine is kept";
        assert_eq!(
            again.quarantined_generations, recovered.quarantined_generations,
            "{kept}"
        );
        assert_eq!(again.quarantined_generations.len(), 1, "{kept}");
    }
}

/// Checks that configurations dropped from the history stay in quarantine across generations, because an operator may
/// not have reviewed them yet.
#[test]
fn configurations_evicted_from_the_history_survive_repeated_generation_changes() {
    let mut store = follower_store();
    for index in 3..100 {
        let mut entry = Entry::<ControlGroup>::new_blank(log_id(3, index));
        entry.payload = EntryPayload::Normal(set_config_command(index));
        let put = StoreChange::Put(StoreKey::Entry(index), encode(&entry).unwrap());
        store.write(&[put]).unwrap();
    }
    let mut cluster_generation = first_generation();
    let mut quarantine = Vec::new();
    for round in 0..3 {
        let held_now = stopped_instance_data(&store);
        let held_now = match quarantine.last() {
            Some(last) => held_now.restore_quarantined(last).unwrap(),
            None => held_now,
        };
        let survival = ForcedQuorum {
            cluster_generation: cluster_generation.next(LOCAL_ID.node, INCARNATION),
            ..forced_quorum()
        };
        let started =
            held_now.forced_quorum_transition(LOCAL_ID, INCARNATION, &survival, Vec::new());
        store.write(&started.unwrap().unwrap().0).unwrap();

        cluster_generation = survival.cluster_generation.next(NodeId(1), INCARNATION);
        let stepped_down = stopped_instance_data(&store).step_down_transition(
            LOCAL_ID,
            Some(survival.cluster_generation),
            cluster_generation,
            Vec::new(),
        );
        store.write(&stepped_down.unwrap().0).unwrap();
        assert_eq!(store.log_entries().unwrap(), []);
        quarantine = content_after_restart(&store).quarantined_generations;
        let earlier = &quarantine[0].evicted_configs;
        let revisions: Vec<u64> = earlier.iter().map(|record| record.revision.0).collect();
        assert_eq!(revisions, (1..=36).collect::<Vec<_>>(), "{round}");
    }
}

/// Checks that a restored quarantine's configuration history, which is in no log, survives when new commits evict its
/// oldest records.
#[test]
fn restored_configurations_are_retained_after_eviction_from_the_history() {
    let mut store = follower_store();
    let append = |store: &mut MemoryStore, from: u64, bases: core::ops::Range<u64>| {
        for (index, base) in (from..).zip(bases) {
            let mut entry = Entry::<ControlGroup>::new_blank(log_id(3, index));
            entry.payload = EntryPayload::Normal(set_config_command(base));
            let put = StoreChange::Put(StoreKey::Entry(index), encode(&entry).unwrap());
            store.write(&[put]).unwrap();
        }
    };
    append(&mut store, 3, 3..100);
    let to = first_generation().next(NodeId(1), INCARNATION);
    let stepped_down = stopped_instance_data(&store).step_down_transition(
        LOCAL_ID,
        Some(first_generation()),
        to,
        Vec::new(),
    );
    store.write(&stepped_down.unwrap().0).unwrap();

    let quarantine = content_after_restart(&store).quarantined_generations;
    let back = stopped_instance_data(&store)
        .restore_quarantined(&quarantine[0])
        .unwrap();
    let started =
        back.forced_quorum_transition(LOCAL_ID, INCARNATION, &forced_quorum(), Vec::new());
    store.write(&started.unwrap().unwrap().0).unwrap();
    let next = content_after_restart(&store).last_index().unwrap() + 1;
    append(&mut store, next, 100..164);

    let stepped_down = stopped_instance_data(&store).step_down_transition(
        LOCAL_ID,
        Some(forced_quorum().cluster_generation),
        to,
        Vec::new(),
    );
    store.write(&stepped_down.unwrap().0).unwrap();
    let earlier = &content_after_restart(&store).quarantined_generations[0].evicted_configs;
    let revisions: Vec<u64> = earlier.iter().map(|record| record.revision.0).collect();
    assert_eq!(revisions, (1..=100).collect::<Vec<_>>());
}
