//! The ordered queue of writes from the log and the state machine to the storage loop.

mod writer;

use std::io;

use runtime::{Clock, Subsystem, watch};
use tokio::sync::{mpsc, oneshot};

use super::health::StorageHealth;
use super::keyspace::{KvStore, StoreChange};
use writer::{StoreWriter, send_ticks};

/// The capacity of the write queue. When it is full, openraft blocks, which is the intended backpressure from a slow
/// disk.
const MAX_QUEUED_WRITES: usize = 1024;

/// The callback that runs when a write job has been synced or has failed.
pub(crate) type WriteCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

pub(crate) struct WriteJob {
    changes: Vec<StoreChange>,
    /// The completion callback; `None` if no caller waits, so that no immediate sync is needed.
    on_done: Option<WriteCallback>,
}

/// The destination of the log's and the state machine's durable writes.
#[derive(Clone, Debug)]
pub(crate) enum Journal {
    /// Writes are discarded, because the group is in memory only.
    Discard,
    /// Writes are queued for the storage loop.
    Queue(mpsc::Sender<WriteJob>),
}

/// The write queue of a store, and the receiver of that store's health.
pub(crate) type JournalWithHealth = (Journal, watch::Receiver<StorageHealth>);

impl Journal {
    /// Starts the thread that writes to `store`. It ends when the last [`Journal`] is dropped.
    pub(crate) fn spawn_on_thread(
        store: impl KvStore,
        clock: Clock,
        subsystem: &mut Subsystem,
    ) -> Result<JournalWithHealth, io::Error> {
        let (writer, opened) = new_writer_and_journal(store, clock, subsystem);
        subsystem.spawn_thread("raft-store", move |_shutdown| {
            futures::executor::block_on(writer.run());
        })?;
        Ok(opened)
    }

    /// Runs the storage loop as an async task, for a store whose calls never block.
    pub(crate) fn spawn_on_task(
        store: impl KvStore,
        clock: Clock,
        subsystem: &mut Subsystem,
    ) -> JournalWithHealth {
        let (writer, opened) = new_writer_and_journal(store, clock, subsystem);
        subsystem.spawn("raft-store", writer.run());
        opened
    }

    /// Whether writes are discarded, so that callers can skip encoding them.
    pub(crate) const fn discards_writes(&self) -> bool {
        matches!(self, Self::Discard)
    }

    /// Queues `changes`, and calls `done` once they are synced or have failed.
    pub(crate) async fn submit(&self, changes: Vec<StoreChange>, done: WriteCallback) {
        let Self::Queue(jobs) = self else {
            return done(Ok(()));
        };
        let on_done = Some(done);
        if let Err(refused) = jobs.send(WriteJob { changes, on_done }).await
            && let Some(done) = refused.0.on_done
        {
            done(Err(writer_stopped_error()));
        }
    }

    /// Writes `changes`, and waits until they are synced.
    pub(crate) async fn write(&self, changes: Vec<StoreChange>) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        let done = Box::new(move |result: io::Result<()>| {
            // The receiver is gone if the Raft instance was stopped.
            let _caller_gone = done.send(result);
        });
        self.submit(changes, done).await;
        written.await.map_err(|_| writer_stopped_error())?
    }

    /// Queues `changes` without waiting for a sync, which follows once the queue is idle. Use it only for data that a
    /// crash may lose.
    pub(crate) async fn write_unsynced(&self, changes: Vec<StoreChange>) -> io::Result<()> {
        let Self::Queue(jobs) = self else {
            return Ok(());
        };
        let on_done = None;
        let sent = jobs.send(WriteJob { changes, on_done }).await;
        sent.map_err(|_| writer_stopped_error())
    }
}

fn writer_stopped_error() -> io::Error {
    io::Error::other("the storage loop has ended")
}

fn new_writer_and_journal<S: KvStore>(
    store: S,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> (StoreWriter<S>, JournalWithHealth) {
    let (jobs, queue) = mpsc::channel(MAX_QUEUED_WRITES);
    // A capacity of one: missed ticks need not accumulate.
    let (ticker, ticks) = mpsc::channel(1);
    let (health, seen) = watch::channel(StorageHealth::default());
    subsystem.spawn("raft-store ticks", send_ticks(ticker, subsystem.shutdown()));
    let writer = StoreWriter::new(store, queue, ticks, clock, health);
    (writer, (Journal::Queue(jobs), seen))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;
    use crate::error::StoreError;
    use crate::store::keyspace::StoreKey;

    /// A fake store that counts the changes written since the last sync.
    #[derive(Clone, Default)]
    struct UnsyncedChangeCountingStore(Arc<AtomicUsize>);

    impl KvStore for UnsyncedChangeCountingStore {
        fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
            self.0.fetch_add(changes.len(), Ordering::Relaxed);
            Ok(())
        }

        fn sync(&mut self) -> Result<(), StoreError> {
            self.0.store(0, Ordering::Relaxed);
            Ok(())
        }

        fn get(&self, _key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
            Ok(None)
        }

        fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
            Ok(Vec::new())
        }

        fn damaged_error(&self, reason: String) -> StoreError {
            StoreError::Damaged {
                path: "(memory)".into(),
                reason,
            }
        }
    }

    /// Checks that an unsynced write, such as the commit index, reaches the disk without waiting for the next entry.
    /// After a power loss, an isolated node applies only entries recorded as committed.
    #[tokio::test(start_paused = true)]
    async fn unsynced_writes_are_synced_once_the_queue_is_idle() {
        let store = UnsyncedChangeCountingStore::default();
        let mut subsystem = Subsystem::default();
        let clock = Clock::start_at_fixed_unix_time(0);
        let (journal, _health) = Journal::spawn_on_task(store.clone(), clock, &mut subsystem);
        let hint = || vec![StoreChange::Put(StoreKey::Committed, vec![1])];
        journal.write_unsynced(hint()).await.unwrap();
        journal.write_unsynced(hint()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(store.0.load(Ordering::Relaxed), 0);
    }
}
