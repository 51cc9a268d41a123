//! The storage loop: performs the control group's writes in order, with one flush per batch.
//!
//! Disk calls block, so the loop has its own thread; in the simulator it is a task. It receives
//! ticks instead of using a timer, and the end of the ticks signals shutdown.
//!
//! ```text
//!   jobs ──► batch of some hundred ──► write ──► flush ──► each job's `done`
//!   (1024)                             │  ▲
//!                            disk full ▼  │ tick: retry
//!                                      wait ── shutdown, or no senders ──► fail all jobs
//! ```
//!
//! # Full or unwritable disk
//!
//! A write that the disk refuses is retried every second, and later writes wait
//! behind it. The effects on Raft are:
//!
//! - An unsynced entry is not acknowledged. A leader does not count itself, but keeps sending
//!   entries and heartbeats, and commits and applies what the others acknowledge. A follower does
//!   not reply: it receives the same entries again, applies the committed ones and falls behind
//!   after about a dozen. If the others are not a majority, nothing commits under any leader.
//! - A vote is granted only once it is synced, and openraft handles no requests meanwhile. An
//!   election therefore blocks this member until there is space; the others can complete it if they
//!   are a majority.
//! - openraft also blocks when the queue is full. A leader's heartbeats then stop, and within an
//!   election timeout the others elect a new leader; they hold every committed entry. Transferring
//!   leadership earlier would need this member's vote and block it sooner.
//!
//! In each case the member resumes automatically when the disk accepts writes.

use std::io;
use std::time::Duration;

use runtime::{Clock, Shutdown};
use tokio::sync::{mpsc, watch};
use types::Instant;

use super::{Job, JobBox};
use crate::error::StoreError;
use crate::store::health::{NoRoom, StorageHealth};
use crate::store::keyspace::{Change, KvStore};

/// Jobs that share one flush. A flush takes milliseconds, so that more hardly ever wait.
const GROUP: usize = 256;
/// Between two tries to write to a full disk.
const TICK: Duration = Duration::from_secs(1);
/// Between two looks at how much room there is, while nothing is wrong.
const LOOK: Duration = Duration::from_secs(5);
/// Between two looks at whether the store should be built anew: everything waits while it is.
const TIDY: Duration = Duration::from_mins(3);

/// Sends ticks until the shutdown.
pub(super) async fn tick(ticks: mpsc::Sender<()>, mut shutdown: Shutdown) {
    loop {
        // Cancel safe: both only wait.
        tokio::select! {
            biased;
            () = shutdown.requested() => return,
            () = tokio::time::sleep(TICK) => {
                // The last one may not have been taken yet, or the loop may be gone.
                let _missed = ticks.try_send(());
            }
        }
    }
}

/// The one that owns the store.
pub(super) struct Writer<S> {
    store: S,
    queue: mpsc::Receiver<Box<JobBox>>,
    ticks: mpsc::Receiver<()>,
    clock: Clock,
    health: watch::Sender<StorageHealth>,
    /// Set by the first permanent failure, and never cleared: after it nobody knows what
    /// the disk holds.
    broken: Option<String>,
    looked_at: Instant,
    /// Entries were removed since the store was last looked at for waste.
    untidy: bool,
    tidied_at: Instant,
    /// Something was written since the last tick.
    busy: bool,
    /// Something was written that nobody waits for, and is not on the disk yet.
    unsynced: bool,
}

impl<S: KvStore> Writer<S> {
    pub(super) fn new(
        store: S,
        queue: mpsc::Receiver<Box<JobBox>>,
        ticks: mpsc::Receiver<()>,
        clock: Clock,
        health: watch::Sender<StorageHealth>,
    ) -> Self {
        let now = clock.now();
        Self {
            store,
            queue,
            ticks,
            clock,
            health,
            broken: None,
            looked_at: now,
            untidy: false,
            // A store was built anew when it was opened, if it had to be.
            tidied_at: now,
            busy: false,
            unsynced: false,
        }
    }

    /// Writes until nobody is left who could want it.
    pub(super) async fn run(mut self) {
        self.await_writable().await;
        self.look();
        loop {
            // Cancel safe: a job or a tick is taken when its branch wins. Ticks come first, because the
            // queue may never be empty.
            tokio::select! {
                biased;
                Some(()) = self.ticks.recv() => {
                    self.await_writable().await;
                    self.settle().await;
                    self.ticked();
                }
                job = self.queue.recv() => match job {
                    Some(first) => {
                        self.serve(first.0).await;
                        self.settle().await;
                    }
                    None => return,
                },
            }
        }
    }

    /// Keeps `first` and whatever else is waiting.
    async fn serve(&mut self, first: Job) {
        let mut jobs = vec![first];
        while jobs.len() < GROUP
            && let Ok(next) = self.queue.try_recv()
        {
            jobs.push(next.0);
        }
        self.writes_since(Some(self.clock.now()));
        let outcome = match &self.broken {
            Some(text) => Err(text.clone()),
            None => self.keep(&mut jobs).await.map_err(|error| {
                let text = describe(&error);
                tracing::error!(error = %text, "the store failed and accepts no more writes");
                self.broken = Some(text.clone());
                text
            }),
        };
        self.writes_since(None);
        for job in jobs {
            if let Some(done) = job.done {
                done(outcome.clone().map_err(io::Error::other));
            }
        }
    }

    /// Brings what nobody waits for to the disk as soon as nobody does: up to where entries are agreed on is such a
    /// thing, and a node that is alone after a power cut runs no more than it knows to be.
    async fn settle(&mut self) {
        if !self.unsynced || !self.queue.is_empty() || self.broken.is_some() {
            return;
        }
        // On a full disk the sync could fail, which would close the engine. The limit is that of log entries, so that
        // a restarted node knows each entry to be committed that it has applied.
        let room = self.store.headroom();
        if room.is_ok_and(|room| room.free < room.needed) {
            return;
        }
        self.unsynced = false;
        self.writes_since(Some(self.clock.now()));
        let synced = self.sync().await;
        self.writes_since(None);
        if let Err(error) = synced {
            // Nobody knows what the disk holds after this.
            let text = describe(&error);
            tracing::error!(error = %text, "the store failed and accepts no more writes");
            self.broken = Some(text);
        }
    }

    async fn keep(&mut self, jobs: &mut [Job]) -> Result<(), StoreError> {
        let changes: Vec<Change> = jobs
            .iter_mut()
            .flat_map(|job| std::mem::take(&mut job.changes))
            .collect();
        self.retry(|store| store.write(&changes)).await?;
        self.busy = true;
        self.untidy |= changes
            .iter()
            .any(|change| matches!(change, Change::Delete(_)));
        self.unsynced = true;
        if jobs.iter().any(|job| job.done.is_some()) {
            self.sync().await?;
            self.unsynced = false;
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<(), StoreError> {
        let begun = self.clock.now();
        self.store.before_sync().await;
        let synced = self.retry(S::sync).await;
        self.health.send_if_modified(|health| {
            health.syncs.add(self.clock.now() - begun);
            false
        });
        synced
    }

    /// Repeats `call` until the disk accepts it. Fails on a permanent error, or when the member shuts down.
    async fn retry(
        &mut self,
        call: impl Fn(&mut S) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let fault = match call(&mut self.store) {
            Err(error) if is_transient(&error) => error,
            result => return result,
        };
        let since = self.clock.now();
        self.show_full(since, &fault);
        let is_full = matches!(fault, StoreError::NoSpace { .. });
        if is_full {
            tracing::error!(
                event = "storage-full", error = %fault,
                "the control group is waiting for disk space; forwarding continues"
            );
            self.tidy();
        } else {
            tracing::error!(
                event = "storage-unwritable", error = %fault,
                "the control group is waiting for a writable disk; forwarding continues"
            );
        }
        let result = loop {
            match call(&mut self.store) {
                Err(error) if is_transient(&error) => {
                    self.show_full(since, &error);
                    // A tick that lay there already only makes this try an early one.
                    if self.ticks.recv().await.is_none() || self.queue.is_closed() {
                        return Err(error);
                    }
                }
                result => break result,
            }
        };
        self.look();
        result?;
        let waited_s = (self.clock.now() - since).as_secs();
        if is_full {
            tracing::info!(
                event = "storage-has-room",
                waited_s,
                "disk space is available again; the control group resumes"
            );
        } else {
            tracing::info!(
                event = "storage-writable",
                waited_s,
                "the disk is writable again; the control group resumes"
            );
        }
        Ok(())
    }

    /// Waits while the disk is unwritable, so that an idle member reports the fault too.
    async fn await_writable(&mut self) {
        if self.broken.is_none()
            && let Err(error) = self.retry(S::check_writable).await
        {
            self.broken = Some(describe(&error));
        }
    }

    fn ticked(&mut self) {
        let now = self.clock.now();
        if now - self.looked_at >= LOOK {
            self.look();
        }
        let calm = !std::mem::take(&mut self.busy) && self.queue.is_empty();
        if self.untidy && calm && self.broken.is_none() && now - self.tidied_at >= TIDY {
            self.tidy();
        }
    }

    /// Gives back what nobody needs, if it has become too much. A failure that matters shows at the next
    /// write.
    fn tidy(&mut self) {
        self.untidy = false;
        self.tidied_at = self.clock.now();
        if let Err(error) = self.store.rebuild_if_wasteful() {
            tracing::warn!(error = %describe(&error), "cannot rebuild the store");
        }
    }

    /// Shows how much room there is.
    fn look(&mut self) {
        self.publish(None);
    }

    fn publish(&mut self, full: Option<NoRoom>) {
        self.looked_at = self.clock.now();
        let room = self
            .store
            .headroom()
            .inspect_err(|error| tracing::debug!(%error, "cannot determine free disk space"))
            .ok();
        self.health.send_modify(|health| {
            health.room = room;
            health.full = full;
        });
    }

    /// Nobody is woken for it: whoever wants to know looks.
    fn writes_since(&self, since: Option<Instant>) {
        self.health.send_if_modified(|health| {
            health.writing = since;
            false
        });
    }

    /// Shows that `error` holds everything up.
    fn show_full(&mut self, since: Instant, error: &StoreError) {
        let needed_bytes = match error {
            StoreError::NoSpace { needed_bytes, .. } => *needed_bytes,
            StoreError::Damaged { .. }
            | StoreError::Unwritable { .. }
            | StoreError::Unsupported(_)
            | StoreError::OtherKind { .. }
            | StoreError::InUse { .. }
            | StoreError::Io { .. } => 0,
        };
        let full = NoRoom {
            since,
            needed_bytes,
            error: error.to_string(),
        };
        self.publish(Some(full));
    }
}

/// Whether the call that failed with `error` may be repeated.
const fn is_transient(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::NoSpace { .. } | StoreError::Unwritable { .. }
    )
}

/// The error with its causes in one line: it crosses the consensus library as text.
fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    text
}
