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
//! A write that the disk refuses is retried every second, and later writes wait behind it. The effects on Raft are:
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

use runtime::{Clock, Shutdown, watch};
use tokio::sync::mpsc;
use types::Instant;

use super::WriteJob;
use crate::error::StoreError;
use crate::store::health::{BlockedWrite, StorageHealth};
use crate::store::keyspace::{KvStore, StoreChange};

/// The maximum number of jobs that share one sync. A sync takes milliseconds, so more are rarely queued.
const MAX_JOBS_PER_SYNC: usize = 256;
/// The tick interval of the storage loop, which is also the retry interval for a full or unwritable disk.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which free disk space is measured while the disk is healthy.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum interval between checks whether to compact the store. Compaction blocks all writes.
const MIN_COMPACTION_CHECK_INTERVAL: Duration = Duration::from_mins(3);

pub(super) async fn send_ticks(ticks: mpsc::Sender<()>, mut shutdown: Shutdown) {
    loop {
        // Cancel safe: both only wait.
        tokio::select! {
            biased;
            () = shutdown.requested() => return,
            () = tokio::time::sleep(TICK_INTERVAL) => {
                // Sending fails if the previous tick is still queued, or the loop has ended.
                let _missed = ticks.try_send(());
            }
        }
    }
}

/// The storage loop, which owns the store and performs all queued writes.
pub(super) struct StoreWriter<S> {
    store: S,
    queue: mpsc::Receiver<WriteJob>,
    ticks: mpsc::Receiver<()>,
    clock: Clock,
    health: watch::Sender<StorageHealth>,
    /// The first permanent store failure. It is never cleared, because the disk's content is unknown afterwards.
    permanent_failure: Option<String>,
    space_checked_at: Instant,
    /// Whether records were deleted since the last compaction check.
    has_deletions: bool,
    compacted_at: Instant,
    wrote_since_tick: bool,
    has_unsynced_writes: bool,
}

impl<S: KvStore> StoreWriter<S> {
    pub(super) fn new(
        store: S,
        queue: mpsc::Receiver<WriteJob>,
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
            permanent_failure: None,
            space_checked_at: now,
            has_deletions: false,
            // Opening the store has already compacted it if necessary.
            compacted_at: now,
            wrote_since_tick: false,
            has_unsynced_writes: false,
        }
    }

    /// Performs writes until every journal has been dropped.
    pub(super) async fn run(mut self) {
        self.wait_until_disk_is_writable().await;
        self.publish_disk_space();
        loop {
            // Cancel safe: a job or tick is dequeued only when its branch is selected. Ticks come first, because the
            // queue may never be empty.
            tokio::select! {
                biased;
                Some(()) = self.ticks.recv() => {
                    self.wait_until_disk_is_writable().await;
                    self.sync_if_idle().await;
                    self.handle_tick();
                }
                job = self.queue.recv() => match job {
                    Some(first) => {
                        self.process_jobs(first).await;
                        self.sync_if_idle().await;
                    }
                    None => return,
                },
            }
        }
    }

    /// Writes `first` and the other queued jobs as one batch, and runs their callbacks.
    async fn process_jobs(&mut self, first: WriteJob) {
        let mut jobs = vec![first];
        while jobs.len() < MAX_JOBS_PER_SYNC
            && let Ok(next) = self.queue.try_recv()
        {
            jobs.push(next);
        }
        self.set_current_write_started_at(Some(self.clock.now()));
        let outcome = if let Some(text) = &self.permanent_failure {
            Err(text.clone())
        } else {
            let written = self.write_jobs(&mut jobs).await;
            written.map_err(|error| self.record_permanent_failure(&error))
        };
        self.set_current_write_started_at(None);
        for done in jobs.into_iter().filter_map(|job| job.on_done) {
            done(outcome.clone().map_err(io::Error::other));
        }
    }

    /// Syncs the writes that no caller waits for, once the queue is empty. The commit index is written that way, and
    /// must reach the disk: after a power loss, an isolated node applies entries only up to the stored index.
    async fn sync_if_idle(&mut self) {
        if !self.has_unsynced_writes || !self.queue.is_empty() || self.permanent_failure.is_some() {
            return;
        }
        // On a full disk the sync could fail, which would close the engine. Use the same space limit as for log
        // entries, so that a restarted node knows every entry that it applied to be committed.
        let headroom = self.store.disk_space();
        if headroom.is_ok_and(|headroom| headroom.free_bytes < headroom.min_free_bytes) {
            return;
        }
        self.has_unsynced_writes = false;
        self.set_current_write_started_at(Some(self.clock.now()));
        let synced = self.sync().await;
        self.set_current_write_started_at(None);
        if let Err(error) = synced {
            // The disk's content is unknown after a failed sync.
            self.record_permanent_failure(&error);
        }
    }

    /// Refuses all later writes because of `error`, and returns its description.
    fn record_permanent_failure(&mut self, error: &StoreError) -> String {
        let text = format_error_chain(error);
        tracing::error!(error = %text, "the store failed and accepts no more writes");
        self.permanent_failure = Some(text.clone());
        text
    }

    async fn write_jobs(&mut self, jobs: &mut [WriteJob]) -> Result<(), StoreError> {
        let changes: Vec<StoreChange> = jobs
            .iter_mut()
            .flat_map(|job| std::mem::take(&mut job.changes))
            .collect();
        self.retry_on_transient_error(|store| store.write(&changes))
            .await?;
        self.wrote_since_tick = true;
        let is_deletion = |change: &StoreChange| matches!(change, StoreChange::Delete(_));
        self.has_deletions |= changes.iter().any(is_deletion);
        self.has_unsynced_writes = true;
        if jobs.iter().any(|job| job.on_done.is_some()) {
            self.sync().await?;
            self.has_unsynced_writes = false;
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<(), StoreError> {
        let started = self.clock.now();
        self.store.simulate_sync_latency().await;
        let synced = self.retry_on_transient_error(S::sync).await;
        self.health.send_if_modified(|health| {
            health.sync_durations.add(self.clock.now() - started);
            false
        });
        synced
    }

    /// Repeats `call` until the disk accepts it. Fails on a permanent error, or when the member shuts down.
    async fn retry_on_transient_error(
        &mut self,
        call: impl Fn(&mut S) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let fault = match call(&mut self.store) {
            Err(error) if is_transient(&error) => error,
            result => return result,
        };
        let since = self.clock.now();
        self.publish_blocked_write(since, &fault);
        let is_full = matches!(fault, StoreError::NoSpace { .. });
        if is_full {
            tracing::error!(
                event = "storage-full", error = %fault,
                "the control group is waiting for disk space; forwarding continues"
            );
            self.compact();
        } else {
            tracing::error!(
                event = "storage-unwritable", error = %fault,
                "the control group is waiting for a writable disk; forwarding continues"
            );
        }
        let result = loop {
            match call(&mut self.store) {
                Err(error) if is_transient(&error) => {
                    self.publish_blocked_write(since, &error);
                    // A tick that was already queued only makes this retry an early one.
                    if self.ticks.recv().await.is_none() || self.queue.is_closed() {
                        return Err(error);
                    }
                }
                result => break result,
            }
        };
        self.publish_disk_space();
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
    async fn wait_until_disk_is_writable(&mut self) {
        if self.permanent_failure.is_none()
            && let Err(error) = self.retry_on_transient_error(S::check_writable).await
        {
            self.permanent_failure = Some(format_error_chain(&error));
        }
    }

    fn handle_tick(&mut self) {
        let now = self.clock.now();
        if now - self.space_checked_at >= SPACE_CHECK_INTERVAL {
            self.publish_disk_space();
        }
        let is_idle = !std::mem::take(&mut self.wrote_since_tick) && self.queue.is_empty();
        if self.has_deletions
            && is_idle
            && self.permanent_failure.is_none()
            && now - self.compacted_at >= MIN_COMPACTION_CHECK_INTERVAL
        {
            self.compact();
        }
    }

    /// Rebuilds the store if deleted records take too much space. A serious failure shows at the next write.
    fn compact(&mut self) {
        self.has_deletions = false;
        self.compacted_at = self.clock.now();
        if let Err(error) = self.store.compact_if_needed() {
            tracing::warn!(error = %format_error_chain(&error), "cannot rebuild the store");
        }
    }

    /// Publishes the free disk space, and clears any blocked-write report.
    fn publish_disk_space(&mut self) {
        self.publish_health(None);
    }

    fn publish_health(&mut self, blocked: Option<BlockedWrite>) {
        self.space_checked_at = self.clock.now();
        let log = |error: &StoreError| tracing::debug!(%error, "cannot determine free disk space");
        let headroom = self.store.disk_space().inspect_err(log).ok();
        self.health.send_modify(|health| {
            health.disk_space = headroom;
            health.blocked_write = blocked;
        });
    }

    /// Sets the start time of the write in progress, without waking subscribers, which poll it.
    fn set_current_write_started_at(&self, since: Option<Instant>) {
        self.health.send_if_modified(|health| {
            health.current_write_started_at = since;
            false
        });
    }

    /// Publishes that `error` has blocked all writes from `since` on.
    fn publish_blocked_write(&mut self, since: Instant, error: &StoreError) {
        let needed_bytes = if let StoreError::NoSpace { needed_bytes, .. } = error {
            *needed_bytes
        } else {
            0
        };
        let blocked = BlockedWrite {
            since,
            needed_bytes,
            error: error.to_string(),
        };
        self.publish_health(Some(blocked));
    }
}

/// Whether `error` is a full or unwritable disk, so that the failed store call may be repeated.
const fn is_transient(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::NoSpace { .. } | StoreError::Unwritable { .. }
    )
}

/// Formats `error` and its sources as one line, because openraft passes it on as text.
fn format_error_chain(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", format_error_chain(source)),
        None => error.to_string(),
    }
}
