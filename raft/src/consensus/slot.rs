//! Holds the current Raft instance of a group, and its health.
//!
//! The state group's instance changes with each generation, and a disk failure can stop an instance
//! permanently. Other modules look up the current one here.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use runtime::watch;
use types::Instant;

use super::health::Health;
use crate::group::{Group, LogId};
use crate::peers::local::LocalState;

use super::instance::RaftInstance;

/// The fault text that a witness reports to the nodes when its Raft log conflicts with the leader's. The witness logs
/// an error with the details.
const WITNESS_LOG_CONFLICT_FAULT_TEXT: &str = "it has log entries that the leader lacks, because a store was restored from a backup; if \
 both nodes follow that leader, remove it and let it join again";

/// Holds the current Raft instance of one group, and the time of the last contact with its leader.
#[derive(Default)]
pub(crate) struct CurrentRaftInstance<G: Group> {
    current: watch::Sender<Option<RaftInstance<G>>>,
    stop_reason: watch::Sender<Option<String>>,
    /// The time of the last message from a leader, in nanoseconds of the node's clock; 0 for never.
    leader_last_seen: AtomicU64,
    /// The commit index that the leader last sent; 0 for none.
    leader_commit: AtomicU64,
    /// Serializes Raft membership changes.
    pub(crate) membership_change_lock: tokio::sync::Mutex<()>,
}

impl<G: Group> CurrentRaftInstance<G> {
    pub(crate) fn running_instance(&self) -> Option<RaftInstance<G>> {
        self.current.cloned()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Option<RaftInstance<G>>> {
        self.current.subscribe()
    }

    /// Replaces or clears the current instance, and resets the recorded leader contact and commit index.
    pub(crate) fn set_instance(&self, running: Option<RaftInstance<G>>) {
        self.leader_last_seen.store(0, Ordering::Relaxed);
        self.leader_commit.store(0, Ordering::Relaxed);
        if let Some(previous) = self.running_instance() {
            previous.local.idle_mode.reset(G::NAME);
        }
        self.current.send(running);
    }

    /// Marks the group as permanently stopped on this member, with a `reason` for the operator.
    pub(crate) fn stop(&self, reason: String) {
        self.stop_reason.send(Some(reason));
        self.set_instance(None);
    }

    pub(crate) fn stop_reason(&self) -> Option<String> {
        self.stop_reason.cloned()
    }

    pub(crate) fn record_leader_contact(&self, now: Instant) {
        let nanos = now.as_nanos().max(1);
        self.leader_last_seen.store(nanos, Ordering::Relaxed);
    }

    /// Whether a message from a leader arrived at or after `at`.
    pub(crate) fn has_leader_contact_since(&self, at: Instant) -> bool {
        self.leader_last_seen.load(Ordering::Relaxed) >= at.as_nanos()
    }

    /// Records the leader's commit index. If that entry is not yet on the local disk, the leader has a quorum without
    /// this member. The message then counts as leader contact at once, because the reply may have to wait for the disk.
    pub(crate) fn record_leader_commit(
        &self,
        running: &RaftInstance<G>,
        committed: &LogId<G>,
        now: Instant,
    ) {
        self.leader_commit
            .store(committed.index(), Ordering::Relaxed);
        if !running.log.is_synced(committed) {
            self.record_leader_contact(now);
        }
    }

    /// On a witness, the fault message if its log persistently conflicts with the leader's.
    pub(crate) fn witness_log_conflict_message(&self, local: &LocalState) -> Option<String> {
        let running = self.running_instance().filter(|_| local.is_witness())?;
        let vote = running.raft.metrics().borrow_watched().vote;
        let is_persistent = running.has_log_conflict(&vote, local.clock.now());
        is_persistent.then(|| WITNESS_LOG_CONFLICT_FAULT_TEXT.to_owned())
    }

    /// The highest log index known to exist: the local last index or the leader's commit index. With a blocked disk, a
    /// member may learn of new entries only from the latter.
    pub(crate) fn highest_known_log_index(&self, local_last: Option<u64>) -> u64 {
        let leader_commit = self.leader_commit.load(Ordering::Relaxed);
        leader_commit.max(local_last.unwrap_or_default())
    }

    /// The group's health. It is `Ok` if commits advance and, within `timeout`, a leader was seen, a quorum
    /// acknowledged this member as the leader, or the group was in quiet (idle) mode.
    pub(crate) fn health(&self, now: Instant, timeout: Duration) -> Health {
        if let Some(reason) = self.stop_reason() {
            return Health::Stopped(reason);
        }
        let Some(running) = self.running_instance() else {
            return Health::Starting;
        };
        if let Some(reason) = running.fatal_error() {
            return Health::Stopped(reason);
        }
        let is_recent = |at: Instant| now.saturating_since(at) < timeout;
        let quiet_until = running
            .local
            .idle_mode
            .idle_period(G::NAME)
            .assume_leader_contact_until;
        let was_quiet = quiet_until.is_some_and(is_recent);
        let metrics = running.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (last, applied) = (metrics.last_log_index, metrics.last_applied);
        let applied = applied.as_ref().map(LogId::<G>::index);
        // A reachable leader may still have lost its quorum.
        let stuck = running.commit_stall.lock().is_stalled(last, applied, now);
        let has_contact = if metrics.state == ServerState::Leader {
            let alone = metrics.membership_config.voter_ids().count() <= 1;
            let acked_at = metrics.last_quorum_acked.as_ref();
            alone || was_quiet || acked_at.is_some_and(|at| at.elapsed() < timeout)
        } else {
            let last_seen = self.leader_last_seen.load(Ordering::Relaxed);
            let saw_leader = last_seen != 0 && is_recent(Instant::from_nanos(last_seen));
            !running.has_log_conflict(&metrics.vote, now) && (was_quiet || saw_leader)
        };
        if has_contact && !stuck {
            Health::Ok
        } else {
            Health::NoQuorum
        }
    }
}
