//! Runs openraft's storage test suite on every store.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use runtime::{Clock, Subsystem};

use super::temp_dir_preferring_tmpfs;
use crate::group::{ControlGroup, Group, InMemoryStateGroup, TypeConfig};
use crate::plan::StoreKind;
use crate::store::keyspace::KvStore;
use crate::store::{
    AppliedState, DiskStore, Journal, LogStore, MemoryStore, StateMachine, StateObserver,
    StoreContent,
};

/// An observer that does nothing.
pub(super) struct NullObserver;

impl<G: Group> StateObserver<G> for NullObserver {
    fn on_applied(&self, _: u64, _: &G::State, _: &G::Command, _: &G::Outcome) {}
    fn on_state_replaced(&self, _: u64, _: &G::State) {}
}

fn durable_storage<G: Group>(store: impl KvStore) -> (Subsystem, LogStore<G>, StateMachine<G>) {
    let mut subsystem = Subsystem::default();
    let mut recovered = StoreContent::read(&store).unwrap();
    let snapshot = recovered.snapshot.take();
    let (journal, _) = Journal::spawn_on_thread(store, Clock::start(), &mut subsystem).unwrap();
    let machine = StateMachine::new(
        snapshot,
        Arc::default(),
        Arc::new(NullObserver),
        journal.clone(),
    );
    (
        subsystem,
        LogStore::new_durable(recovered, journal),
        machine,
    )
}

struct DiskStoreBuilder(StoreKind);

impl
    StoreBuilder<
        TypeConfig<ControlGroup>,
        LogStore<ControlGroup>,
        StateMachine<ControlGroup>,
        StoreLifetimeGuard,
    > for DiskStoreBuilder
{
    async fn build(
        &self,
    ) -> Result<
        (
            StoreLifetimeGuard,
            LogStore<ControlGroup>,
            StateMachine<ControlGroup>,
        ),
        StorageError<TypeConfig<ControlGroup>>,
    > {
        let directory = temp_dir_preferring_tmpfs();
        let (subsystem, log, machine) =
            durable_storage(DiskStore::open(directory.path(), self.0).unwrap());
        Ok((StoreLifetimeGuard(subsystem, Some(directory)), log, machine))
    }
}

struct StoreLifetimeGuard(
    #[expect(dead_code, reason = "lives as long as the store")] Subsystem,
    #[expect(dead_code, reason = "lives as long as the store")] Option<tempfile::TempDir>,
);

struct MemoryStoreBuilder;

impl
    StoreBuilder<
        TypeConfig<ControlGroup>,
        LogStore<ControlGroup>,
        StateMachine<ControlGroup>,
        StoreLifetimeGuard,
    > for MemoryStoreBuilder
{
    async fn build(
        &self,
    ) -> Result<
        (
            StoreLifetimeGuard,
            LogStore<ControlGroup>,
            StateMachine<ControlGroup>,
        ),
        StorageError<TypeConfig<ControlGroup>>,
    > {
        let (subsystem, log, machine) = durable_storage(MemoryStore::default());
        Ok((StoreLifetimeGuard(subsystem, None), log, machine))
    }
}

/// Builds the state group's log, which is in memory only and has no store.
struct VolatileLogBuilder;

impl
    StoreBuilder<
        TypeConfig<InMemoryStateGroup>,
        LogStore<InMemoryStateGroup>,
        StateMachine<InMemoryStateGroup>,
        (),
    > for VolatileLogBuilder
{
    async fn build(
        &self,
    ) -> Result<
        (
            (),
            LogStore<InMemoryStateGroup>,
            StateMachine<InMemoryStateGroup>,
        ),
        StorageError<TypeConfig<InMemoryStateGroup>>,
    > {
        let applied = Arc::<AppliedState<InMemoryStateGroup>>::default();
        let machine = StateMachine::new(None, applied, Arc::new(NullObserver), Journal::Discard);
        Ok(((), LogStore::in_memory(), machine))
    }
}

// openraft's suite sleeps for about 15 s in total and uses almost no CPU.
#[tokio::test]
async fn sled_log_passes_the_openraft_storage_suite() {
    Suite::test_all(DiskStoreBuilder(StoreKind::Sled))
        .await
        .unwrap();
}

#[tokio::test]
async fn redb_log_passes_the_openraft_storage_suite() {
    Suite::test_all(DiskStoreBuilder(StoreKind::Redb))
        .await
        .unwrap();
}

#[tokio::test]
async fn memory_store_passes_the_openraft_storage_suite() {
    Suite::test_all(MemoryStoreBuilder).await.unwrap();
}

#[tokio::test]
async fn volatile_log_passes_the_openraft_storage_suite() {
    Suite::test_all(VolatileLogBuilder).await.unwrap();
}
