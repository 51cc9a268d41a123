//! On a full disk, writes wait in order and eventually complete or fail.

#![expect(
    clippy::disallowed_methods,
    reason = "waiting writers are spawned tasks that end with the test"
)]

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::{Clock, Subsystem, watch};
use tokio::task::JoinHandle;

use super::{STORE_KINDS, put_dummy_entry, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::keyspace::{DiskSpace, KvStore, StoreChange, StoreKey};
use crate::store::{DiskStore, Journal, MemoryStore, StorageHealth};

/// The timeout for any wait in the full-disk tests. The clock is paused, so it takes no real time.
const WAIT_TIMEOUT: Duration = Duration::from_hours(1);

/// The simulated disk's condition and the calls made to the store.
#[derive(Debug, Default)]
struct DiskState {
    is_full: bool,
    is_broken: bool,
    writes: u32,
    syncs: u32,
    /// The bytes in use on the simulated disk, which has 50 available unless it is full.
    used_bytes: u64,
    rebuilds: u32,
    /// Whether the next rebuild of the store frees disk space.
    rebuild_frees_space: bool,
}

/// Wraps a store and injects the disk faults that the test sets.
struct FaultyStore<S> {
    store: S,
    disk_state: Arc<Mutex<DiskState>>,
}

impl<S: KvStore> KvStore for FaultyStore<S> {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let mut disk_state = self.disk_state.lock();
        disk_state.writes += 1;
        if disk_state.is_broken {
            return Err(self.store.damaged_error("it fell down".to_owned()));
        }
        if disk_state.is_full {
            return Err(StoreError::NoSpace {
                path: "(test)".into(),
                free_bytes: 3,
                needed_bytes: 7,
            });
        }
        self.store.write(changes)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.disk_state.lock().syncs += 1;
        self.store.sync()
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(key)
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        self.store.log_entries()
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        self.store.damaged_error(reason)
    }

    fn disk_space(&self) -> Result<DiskSpace, StoreError> {
        let disk = self.disk_state.lock();
        let free_bytes = if disk.is_full {
            3
        } else {
            50 - disk.used_bytes
        };
        Ok(DiskSpace {
            free_bytes,
            total_bytes: 100,
            min_free_bytes: 5,
        })
    }

    fn compact_if_needed(&mut self) -> Result<bool, StoreError> {
        let mut disk_state = self.disk_state.lock();
        disk_state.rebuilds += 1;
        if std::mem::take(&mut disk_state.rebuild_frees_space) {
            disk_state.is_full = false;
        }
        Ok(true)
    }
}

/// Awaits `future` with a timeout. Periodic ticks never stop, so a hung test would otherwise run forever.
async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    let came = tokio::time::timeout(WAIT_TIMEOUT, future).await;
    came.expect("the future completes within an hour of simulated time")
}

/// Test fixture: a journal on a store with injectable disk faults.
struct JournalFixture {
    journal: Journal,
    storage_health: watch::Receiver<StorageHealth>,
    disk_state: Arc<Mutex<DiskState>>,
    subsystem: Subsystem,
}

impl JournalFixture {
    fn new(store: impl KvStore) -> Self {
        let disk_state = Arc::<Mutex<DiskState>>::default();
        let exposed = FaultyStore {
            store,
            disk_state: Arc::clone(&disk_state),
        };
        let mut subsystem = Subsystem::default();
        let (journal, storage_health) =
            Journal::spawn_on_task(exposed, Clock::start(), &mut subsystem);
        Self {
            journal,
            storage_health,
            disk_state,
            subsystem,
        }
    }

    fn set_disk_full(&self, full: bool) {
        self.disk_state.lock().is_full = full;
    }

    /// Submits a write from a new task, which returns the write's result.
    async fn submit(&self, changes: Vec<StoreChange>) -> JoinHandle<Result<(), String>> {
        let journal = self.journal.clone();
        let written = tokio::spawn(async move {
            let written = journal.write(changes).await;
            written.map_err(|error| error.to_string())
        });
        // Let the task queue its write before the caller continues.
        tokio::task::yield_now().await;
        written
    }

    async fn wait_for_health(&mut self, what: impl FnMut(&StorageHealth) -> bool) -> StorageHealth {
        with_timeout(self.storage_health.wait_for(what))
            .await
            .unwrap()
            .as_ref()
            .clone()
    }
}

#[tokio::test(start_paused = true)]
async fn writes_wait_in_order_until_disk_space_is_freed() {
    let memory = MemoryStore::default();
    let mut rig = JournalFixture::new(memory.clone());
    rig.set_disk_full(true);
    let clock = Clock::start();
    let first = rig
        .submit(vec![
            put_dummy_entry(1),
            StoreChange::Put(StoreKey::Vote, vec![1]),
        ])
        .await;
    let full = rig
        .wait_for_health(|health| health.blocked_write.is_some())
        .await;
    let later = rig
        .submit(vec![
            StoreChange::Delete(StoreKey::Entry(1)),
            StoreChange::Put(StoreKey::Vote, vec![2]),
        ])
        .await;

    let waits = full.blocked_write.unwrap();
    assert_eq!(waits.needed_bytes, 7);
    assert_eq!(full.disk_space.unwrap().free_bytes, 3);
    assert!(waits.error.starts_with("no room for the store (test)"));
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert!(!first.is_finished() && !later.is_finished());
    assert_eq!(memory.get(StoreKey::Vote).unwrap(), None);
    // Retries do not reset the start time of the wait.
    assert_eq!(
        rig.storage_health
            .get()
            .blocked_write
            .as_ref()
            .unwrap()
            .since,
        waits.since
    );

    rig.set_disk_full(false);
    let made_room = clock.now();
    with_timeout(first).await.unwrap().unwrap();
    assert!(clock.now() - made_room <= Duration::from_secs(1));
    with_timeout(later).await.unwrap().unwrap();
    assert_eq!(memory.get(StoreKey::Vote).unwrap(), Some(vec![2]));
    assert_eq!(memory.log_entries().unwrap(), []);
    let room = rig
        .wait_for_health(|health| health.blocked_write.is_none())
        .await
        .disk_space;
    assert_eq!(room.unwrap().free_percent(), 50);
}

#[tokio::test(start_paused = true)]
async fn each_engine_resumes_writing_after_disk_space_is_freed() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let open = |kind: StoreKind| DiskStore::open(&path, kind).unwrap();
        let rig = JournalFixture::new(open(kind));
        rig.journal.write(vec![put_dummy_entry(0)]).await.unwrap();
        rig.set_disk_full(true);
        let waiting = rig.submit(vec![put_dummy_entry(1)]).await;
        tokio::time::sleep(Duration::from_mins(1)).await;
        assert!(!waiting.is_finished(), "{kind:?}");
        rig.set_disk_full(false);
        with_timeout(waiting).await.unwrap().unwrap();
        drop(rig.journal);
        rig.subsystem.stop(WAIT_TIMEOUT).await;
        assert_eq!(open(kind).log_entries().unwrap().len(), 2, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn full_disk_triggers_exactly_one_immediate_store_compaction() {
    let rig = JournalFixture::new(MemoryStore::default());
    rig.disk_state.lock().rebuild_frees_space = true;
    rig.set_disk_full(true);
    let clock = Clock::start();
    with_timeout(rig.journal.write(vec![put_dummy_entry(0)]))
        .await
        .unwrap();
    assert_eq!(clock.now(), types::Instant::START);
    assert_eq!(rig.disk_state.lock().rebuilds, 1);

    rig.set_disk_full(true);
    let waiting = rig.submit(vec![put_dummy_entry(1)]).await;
    tokio::time::sleep(Duration::from_mins(1)).await;
    assert_eq!(rig.disk_state.lock().rebuilds, 2);
    // The write is retried about once per second.
    assert!((60..=64).contains(&rig.disk_state.lock().writes));
    waiting.abort();
}

#[tokio::test(start_paused = true)]
async fn waiting_write_fails_with_no_space_on_shutdown() {
    let rig = JournalFixture::new(MemoryStore::default());
    rig.set_disk_full(true);
    let waiting = rig.submit(vec![put_dummy_entry(0)]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let JournalFixture {
        journal, subsystem, ..
    } = rig;
    let stopping = tokio::spawn(subsystem.stop(WAIT_TIMEOUT));
    let reported = with_timeout(waiting).await.unwrap().unwrap_err();
    assert!(
        reported.starts_with("no room for the store (test)"),
        "{reported}"
    );
    // A later write must not overtake the failed one.
    let later = with_timeout(journal.write(vec![put_dummy_entry(1)]))
        .await
        .unwrap_err();
    assert!(later.to_string().starts_with("no room for the store"));
    drop(journal);
    with_timeout(stopping).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn waiting_write_fails_with_no_space_when_the_journal_is_dropped() {
    let mut rig = JournalFixture::new(MemoryStore::default());
    rig.set_disk_full(true);
    let (reported, answer) = tokio::sync::oneshot::channel();
    let done = Box::new(move |result| reported.send(result).unwrap());
    rig.journal.submit(vec![put_dummy_entry(0)], done).await;
    rig.wait_for_health(|health| health.blocked_write.is_some())
        .await;
    rig.journal = Journal::Discard;
    let reported = with_timeout(answer).await.unwrap().unwrap_err().to_string();
    assert!(
        reported.starts_with("no room for the store (test)"),
        "{reported}"
    );
}

#[tokio::test(start_paused = true)]
async fn store_damage_while_waiting_for_space_is_permanent() {
    let mut rig = JournalFixture::new(MemoryStore::default());
    rig.set_disk_full(true);
    let waiting = rig.submit(vec![put_dummy_entry(0)]).await;
    rig.wait_for_health(|health| health.blocked_write.is_some())
        .await;
    rig.disk_state.lock().is_broken = true;
    let reported = with_timeout(waiting).await.unwrap().unwrap_err();
    assert!(reported.ends_with("it fell down"), "{reported}");
    *rig.disk_state.lock() = DiskState::default();
    let reported = with_timeout(rig.journal.write(vec![put_dummy_entry(1)]))
        .await
        .unwrap_err();
    assert!(reported.to_string().ends_with("it fell down"), "{reported}");
    assert_eq!(rig.disk_state.lock().writes, 0);
}

#[tokio::test(start_paused = true)]
async fn store_compaction_check_runs_when_idle_after_deletions_and_is_rate_limited() {
    let rig = JournalFixture::new(MemoryStore::default());
    let rebuilds = || rig.disk_state.lock().rebuilds;
    rig.journal.write(vec![put_dummy_entry(0)]).await.unwrap();
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert_eq!(rebuilds(), 0, "nothing has been removed");

    // With a write every 500 ms, the store is never idle.
    for _ in 0..600 {
        let gone = vec![StoreChange::Delete(StoreKey::Entry(0))];
        rig.journal.write(gone).await.unwrap();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert_eq!(rebuilds(), 0);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(rebuilds(), 1);

    let gone = vec![StoreChange::Delete(StoreKey::Entry(0))];
    rig.journal.write(gone).await.unwrap();
    tokio::time::sleep(Duration::from_secs(170)).await;
    assert_eq!(rebuilds(), 1, "too soon");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(rebuilds(), 2);
    tokio::time::sleep(Duration::from_hours(1)).await;
    assert_eq!(rebuilds(), 2, "nothing has been removed since");
}

/// Checks that a write that no caller awaits, such as the commit index, is still synced on a nearly full disk.
#[tokio::test(start_paused = true)]
async fn an_unawaited_write_is_synced_on_a_nearly_full_disk() {
    let rig = JournalFixture::new(MemoryStore::default());
    rig.disk_state.lock().used_bytes = 44;
    rig.journal
        .write_unsynced(vec![put_dummy_entry(0)])
        .await
        .unwrap();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(rig.disk_state.lock().syncs, 1);
}
