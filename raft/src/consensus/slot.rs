//! Holds the current Raft instance of a group, and its health.
//!
//! The state group's instance changes with each generation, and a disk failure can stop an instance
//! permanently. Other modules look up the current one here.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use tokio::sync::watch;
use types::Instant;

use super::health::Health;
use crate::group::{Group, LogId};
use crate::peers::local::Local;

use super::instance::Running;

/// Of a witness, for the nodes; its own log says more.
const LEFT_BEHIND: &str = "it has log entries that the leader lacks, because a store was restored from a backup; if \
 both nodes follow that leader, remove it and let it join again";

/// Holds the current instance of one group.
pub(crate) struct InstanceSlot<G: Group> {
    current: watch::Sender<Option<Running<G>>>,
    stopped: watch::Sender<Option<String>>,
    /// When a leader was last heard, in nanoseconds of the node's clock; 0 for never.
    leader_heard: AtomicU64,
    /// Index up to which the leader said that all is agreed on; 0 for none.
    agreed: AtomicU64,
    /// One change of the membership at a time.
    pub(crate) admission: tokio::sync::Mutex<()>,
}

impl<G: Group> Default for InstanceSlot<G> {
    fn default() -> Self {
        Self {
            current: watch::Sender::new(None),
            stopped: watch::Sender::new(None),
            leader_heard: AtomicU64::new(0),
            agreed: AtomicU64::new(0),
            admission: tokio::sync::Mutex::new(()),
        }
    }
}

impl<G: Group> InstanceSlot<G> {
    /// The instance that runs now.
    pub(crate) fn running(&self) -> Option<Running<G>> {
        self.current.borrow().clone()
    }

    /// From now on `running` is the one; or nobody is.
    pub(crate) fn set(&self, running: Option<Running<G>>) {
        self.leader_heard.store(0, Ordering::Relaxed);
        self.agreed.store(0, Ordering::Relaxed);
        self.current.send_replace(running);
    }

    /// The group has ended here, for a reason that an operator must read.
    pub(crate) fn stop(&self, reason: String) {
        self.stopped.send_replace(Some(reason));
        self.set(None);
    }

    /// Why the group has ended here, if it has.
    pub(crate) fn stopped(&self) -> Option<String> {
        self.stopped.borrow().clone()
    }

    /// A leader has just been heard.
    pub(crate) fn heard_leader(&self, now: Instant) {
        self.leader_heard
            .store(now.as_nanos().max(1), Ordering::Relaxed);
    }

    /// Whether one was heard at that time or later.
    pub(crate) fn has_heard_leader_since(&self, at: Instant) -> bool {
        self.leader_heard.load(Ordering::Relaxed) >= at.as_nanos()
    }

    /// The leader of `running` has `agreed` on so much. If that is more than is on the disk here, it has a quorum without
    /// this member, whose answers may have to wait for that disk: so it counts as heard before it is answered.
    pub(crate) fn heard_agreed(&self, running: &Running<G>, agreed: &LogId<G>, now: Instant) {
        self.agreed.store(agreed.index(), Ordering::Relaxed);
        if !running.log.is_kept(agreed) {
            self.heard_leader(now);
        }
    }

    /// Why this member does not follow whoever leads, if that lasts and it is a witness.
    pub(crate) fn left_behind(&self, local: &Local) -> Option<String> {
        let running = self.running().filter(|_| local.is_witness())?;
        let vote = running.raft.metrics().borrow_watched().vote;
        let contradiction = running.contradiction.lock();
        let lasts = contradiction.lasts(&vote, local.clock.now());
        lasts.then(|| LEFT_BEHIND.to_owned())
    }

    /// Index of the last entry that is known to exist: here, or by the leader's word. A disk that takes nothing may keep
    /// a member from hearing of it in any other way.
    pub(crate) fn last_log(&self, here: Option<u64>) -> u64 {
        let agreed = self.agreed.load(Ordering::Relaxed);
        agreed.max(here.unwrap_or_default())
    }

    /// Whether a leader with a quorum was heard within `patience`, or leads here.
    pub(crate) fn health(&self, now: Instant, patience: Duration) -> Health {
        if let Some(reason) = self.stopped() {
            return Health::Stopped(reason);
        }
        let Some(running) = self.running() else {
            return Health::Starting;
        };
        if let Some(reason) = running.fatal() {
            return Health::Stopped(reason);
        }
        let metrics = running.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (last, applied) = (metrics.last_log_index, metrics.last_applied);
        let applied = applied.as_ref().map(LogId::<G>::index);
        // A leader may be heard well, and whose votes it needs be gone.
        let stuck = running.standstill.lock().lasts(last, applied, now);
        if metrics.state == ServerState::Leader {
            let alone = metrics.membership_config.voter_ids().count() <= 1;
            let acknowledged = metrics
                .last_quorum_acked
                .as_ref()
                .is_some_and(|at| at.elapsed() < patience);
            return if (alone || acknowledged) && !stuck {
                Health::Ok
            } else {
                Health::NoQuorum
            };
        }
        let heard = self.leader_heard.load(Ordering::Relaxed);
        if stuck || running.contradiction.lock().lasts(&metrics.vote, now) {
            Health::NoQuorum
        } else if heard != 0 && now.saturating_since(Instant::from_nanos(heard)) < patience {
            Health::Ok
        } else {
            Health::NoQuorum
        }
    }
}
