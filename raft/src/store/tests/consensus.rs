//! Runs openraft's storage test suite on every store.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use runtime::{Clock, Subsystem};

use super::fast_temp_dir;
use crate::group::{ControlGroup, Group, MemoryGroup, Types};
use crate::plan::StoreKind;
use crate::store::keyspace::KvStore;
use crate::store::{
    AppliedState, DiskStore, Journal, LogStore, MemoryStore, Observer, StateMachine, StoreContent,
};

/// An observer that does nothing.
pub(super) struct NullObserver;

impl<G: Group> Observer<G> for NullObserver {
    fn applied(&self, _: u64, _: &G::State, _: &G::Command, _: &G::Outcome) {}
    fn replaced(&self, _: u64, _: &G::State) {}
}

fn durable_storage<G: Group>(store: impl KvStore) -> (Subsystem, LogStore<G>, StateMachine<G>) {
    let mut subsystem = Subsystem::default();
    let mut recovered = StoreContent::read(&store).unwrap();
    let snapshot = recovered.snapshot.take();
    let (journal, _) = Journal::on_thread(store, Clock::start(), &mut subsystem).unwrap();
    let machine = StateMachine::new(
        snapshot,
        Arc::default(),
        Arc::new(NullObserver),
        journal.clone(),
    );
    (subsystem, LogStore::durable(recovered, journal), machine)
}

struct Disk(StoreKind);

impl StoreBuilder<Types<ControlGroup>, LogStore<ControlGroup>, StateMachine<ControlGroup>, Guard>
    for Disk
{
    async fn build(
        &self,
    ) -> Result<
        (Guard, LogStore<ControlGroup>, StateMachine<ControlGroup>),
        StorageError<Types<ControlGroup>>,
    > {
        let directory = fast_temp_dir();
        let (subsystem, log, machine) =
            durable_storage(DiskStore::open(directory.path(), self.0).unwrap());
        Ok((Guard(subsystem, Some(directory)), log, machine))
    }
}

struct Guard(
    #[expect(dead_code, reason = "lives as long as the store")] Subsystem,
    #[expect(dead_code, reason = "lives as long as the store")] Option<tempfile::TempDir>,
);

struct Memory;

impl StoreBuilder<Types<ControlGroup>, LogStore<ControlGroup>, StateMachine<ControlGroup>, Guard>
    for Memory
{
    async fn build(
        &self,
    ) -> Result<
        (Guard, LogStore<ControlGroup>, StateMachine<ControlGroup>),
        StorageError<Types<ControlGroup>>,
    > {
        let (subsystem, log, machine) = durable_storage(MemoryStore::default());
        Ok((Guard(subsystem, None), log, machine))
    }
}

/// Builds the state group's log, which is in memory only and has no store.
struct Unbacked;

impl StoreBuilder<Types<MemoryGroup>, LogStore<MemoryGroup>, StateMachine<MemoryGroup>, ()>
    for Unbacked
{
    async fn build(
        &self,
    ) -> Result<
        ((), LogStore<MemoryGroup>, StateMachine<MemoryGroup>),
        StorageError<Types<MemoryGroup>>,
    > {
        let applied = Arc::<AppliedState<MemoryGroup>>::default();
        let machine = StateMachine::new(None, applied, Arc::new(NullObserver), Journal::None);
        Ok(((), LogStore::in_memory(), machine))
    }
}

// openraft's suite sleeps for about 15 s in total and uses almost no CPU.
#[tokio::test]
async fn sled_log_passes_the_openraft_storage_suite() {
    Suite::test_all(Disk(StoreKind::Sled)).await.unwrap();
}

#[tokio::test]
async fn redb_log_passes_the_openraft_storage_suite() {
    Suite::test_all(Disk(StoreKind::Redb)).await.unwrap();
}

#[tokio::test]
async fn memory_store_passes_the_openraft_storage_suite() {
    Suite::test_all(Memory).await.unwrap();
}

#[tokio::test]
async fn volatile_log_passes_the_openraft_storage_suite() {
    Suite::test_all(Unbacked).await.unwrap();
}
