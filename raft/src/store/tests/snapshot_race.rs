//! A snapshot that is being built must not replace a newer one from the leader.

use std::sync::Arc;

use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::vote::RaftLeaderIdExt;
use raft_state::ControlState;
use runtime::{Clock, Subsystem};

use super::consensus::NullObserver;
use crate::group::{ControlGroup, SnapshotMeta, StoredMembership};
use crate::store::{Journal, LogStore, MemoryStore, StateMachine, StoreContent};

fn snapshot_meta_at(index: u64) -> SnapshotMeta<ControlGroup> {
    let leader = LeaderId::<u64, u64>::new_committed(1, 1);
    SnapshotMeta::<ControlGroup> {
        last_log_id: Some(openraft::LogId::new(leader, index)),
        last_membership: StoredMembership::<ControlGroup>::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn late_snapshot_build_does_not_replace_a_newer_installed_snapshot() {
    for overlapping in [false, true] {
        let (store, mut subsystem) = (MemoryStore::default(), Subsystem::default());
        let read = || StoreContent::<ControlGroup>::read(&store).unwrap();
        let (journal, _) = Journal::spawn_on_task(store.clone(), Clock::start(), &mut subsystem);
        let mut log = LogStore::new_durable(read(), journal.clone());
        let (older, newer) = (
            Some((snapshot_meta_at(5), ControlState::default())),
            snapshot_meta_at(9),
        );
        let mut machine = StateMachine::<ControlGroup>::new(
            older,
            Arc::default(),
            Arc::new(NullObserver),
            journal,
        );

        let mut builder = machine.get_snapshot_builder().await;
        let install = machine.install_snapshot(&newer, ControlState::default());
        if overlapping {
            // The build starts while the installation waits for the disk.
            futures::try_join!(install, builder.build_snapshot()).unwrap();
        } else {
            install.await.unwrap();
            builder.build_snapshot().await.unwrap();
        }
        log.purge(newer.last_log_id.unwrap()).await.unwrap();

        assert_eq!(read().snapshot.unwrap().0, newer);
        let current = machine.get_current_snapshot().await.unwrap().unwrap();
        assert_eq!(current.meta, newer);
    }
}
