//! Delays entries to the witness until a node has them safely.
//!
//! A witness stores log positions without payload, yet refuses to vote for a shorter log. If only the leader and the
//! witness have an entry and the leader fails, no member can be elected. So the witness gets an entry:
//!
//! - after the other node has it, if that node is reachable and keeps up. A joining node counts
//!   from the entry that makes it a voter, because it cannot lead before that;
//! - otherwise after the leader has synced it, so that it survives a power loss. The leader's disk
//!   is then the only copy. A leader that is being removed must not do this: the remaining node
//!   would stay behind the witness permanently.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use runtime::watch;

use crate::group::{Group, LogPosition, log_position, voters_in_all_joint_configs};
use crate::store::{RaftHandle, SyncPositionWatcher};

/// Holds back log entries to the witness until a node has stored them. Each Raft instance has one.
#[derive(Clone, Debug)]
pub(crate) struct WitnessSendGate {
    progress: Arc<watch::Sender<ReplicationProgress>>,
    voters: Arc<OnceLock<VoterLookupCallbacks>>,
    /// The synced position of the local log; `None` if the log is in memory only.
    local_sync_position: Option<SyncPositionWatcher>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct ReplicationProgress {
    /// The last entry that the other node has acknowledged; `None` while that node is unreachable or too slow.
    peer_matched: Option<LogPosition>,
    /// The last entry that was released to the witness.
    sent_to_witness: LogPosition,
}

/// Callbacks that look up voters in the latest Raft membership, committed or not.
struct VoterLookupCallbacks {
    /// Returns the position of the latest membership entry, if the given Raft node ID is a voter in it.
    voter_since: Box<dyn Fn(u64) -> Option<LogPosition> + Send + Sync>,
    /// Returns whether the local member is a voter and is not being removed.
    local_remains_voter: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for VoterLookupCallbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Voters")
    }
}

impl WitnessSendGate {
    pub(crate) fn new(local_sync_position: Option<SyncPositionWatcher>) -> Self {
        Self {
            progress: Arc::new(watch::Sender::new(ReplicationProgress::default())),
            voters: Arc::default(),
            local_sync_position,
        }
    }

    /// Makes voter lookups use the metrics of `raft`, whose Raft node ID is `local_id`.
    pub(crate) fn track_voters_of<G: Group>(&self, raft: &RaftHandle<G>, local_id: u64) {
        let (metrics, own) = (raft.metrics(), raft.metrics());
        let since = move |id| {
            let metrics = metrics.borrow_watched();
            let newest = &metrics.membership_config;
            let votes = newest.membership().voter_ids().any(|voter| voter == id);
            votes.then(|| newest.log_id().as_ref().map_or((0, 0), log_position::<G>))
        };
        let stays = move || {
            let metrics = own.borrow_watched();
            voters_in_all_joint_configs::<G>(&metrics.membership_config).contains(&local_id)
        };
        self.set_voter_lookup_callbacks(since, stays);
    }

    fn set_voter_lookup_callbacks(
        &self,
        since: impl Fn(u64) -> Option<LogPosition> + Send + Sync + 'static,
        stays: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let _once = self.voters.set(VoterLookupCallbacks {
            voter_since: Box::new(since),
            local_remains_voter: Box::new(stays),
        });
    }

    /// Whether the member `id` could be elected with a log up to `at`: it is a voter, and that log includes the
    /// membership entry.
    fn is_electable_with_log_up_to(&self, id: u64, at: LogPosition) -> bool {
        let voters = self.voters.get();
        let since = voters.and_then(|voters| (voters.voter_since)(id));
        since.is_some_and(|since| at >= since)
    }

    /// Records that the other node, `id`, has acknowledged all entries up to `at`. If that node was unreachable or too
    /// slow, entries for the witness wait for it again only once it has every entry already sent to the witness.
    pub(super) fn record_peer_match_position(&self, id: u64, at: LogPosition) {
        if !self.is_electable_with_log_up_to(id, at) {
            return;
        }
        self.progress.send_if_modified(|progress| {
            let follows = progress.peer_matched.is_some() || at >= progress.sent_to_witness;
            let has_advanced = follows && progress.peer_matched < Some(at);
            if has_advanced {
                progress.peer_matched = Some(at);
            }
            has_advanced
        });
    }

    /// Records that the other node is unreachable, so that the witness stops waiting for it.
    pub(super) fn record_peer_unreachable(&self) {
        self.progress
            .send_if_modified(|progress| progress.peer_matched.take().is_some());
    }

    /// Waits until the entry `at` may be sent to the witness: up to `timeout` for the other node's acknowledgement, and
    /// failing that, without limit for the local sync. Cancel safe.
    pub(super) async fn wait_until_sendable(&mut self, at: LogPosition, timeout: Duration) {
        let (mut there, mut gone) = (self.progress.subscribe(), self.progress.subscribe());
        let synced = &mut self.local_sync_position;
        let voters = Arc::clone(&self.voters);
        let stays = || voters.get().is_none_or(|it| (it.local_remains_voter)());
        let alone = async {
            let away = gone.wait_for(|progress| progress.peer_matched.is_none());
            // The other node is unreachable or slow, so wait for the local disk instead.
            let _gone = tokio::time::timeout(timeout, away).await.is_ok();
            if let Some(synced) = synced {
                synced.wait_until_synced(at).await;
            }
            while !stays() {
                tokio::time::sleep(timeout).await;
            }
        };
        let held = async {
            let matched = there.wait_for(|progress| progress.peer_matched >= Some(at));
            matched.await.is_ok()
        };
        let in_time = tokio::select! {
            biased;
            held = held => held,
            () = alone => false,
        };
        self.progress.send_modify(|progress| {
            progress.sent_to_witness = progress.sent_to_witness.max(at);
            if !in_time {
                progress.peer_matched = None;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::store::SyncPositionPublisher;

    const PEER_ACK_TIMEOUT: Duration = Duration::from_millis(300);

    /// The Raft node ID of the other node, a voter since term 1, index 2.
    const PEER_ID: u64 = 2;

    fn gate_with_voting_peer(synced: Option<SyncPositionWatcher>) -> WitnessSendGate {
        let gate = WitnessSendGate::new(synced);
        gate.set_voter_lookup_callbacks(|id| (id == PEER_ID).then_some((1, 2)), || true);
        gate
    }

    async fn witness_delay(gate: &mut WitnessSendGate, at: LogPosition) -> Duration {
        let clock = runtime::Clock::start_at_fixed_unix_time(0);
        gate.wait_until_sendable(at, PEER_ACK_TIMEOUT).await;
        clock.now() - types::Instant::START
    }

    #[tokio::test(start_paused = true)]
    async fn entry_is_sent_to_the_witness_only_after_the_other_node_has_it() {
        let mut gate = gate_with_voting_peer(None);
        gate.record_peer_match_position(PEER_ID, (1, 4));
        let mut witness = gate.clone();
        let mut waiting = Box::pin(witness.wait_until_sendable((1, 5), PEER_ACK_TIMEOUT));
        assert!(waiting.as_mut().now_or_never().is_none());
        gate.record_peer_match_position(PEER_ID, (1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        assert_eq!(witness_delay(&mut gate, (1, 3)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn entries_to_the_witness_stop_waiting_for_an_unresponsive_node_until_it_catches_up() {
        let mut gate = gate_with_voting_peer(None);
        assert_eq!(
            witness_delay(&mut gate, (1, 4)).await,
            Duration::ZERO,
            "no other node is reachable"
        );
        gate.record_peer_match_position(PEER_ID, (1, 4));
        assert_eq!(witness_delay(&mut gate, (1, 5)).await, PEER_ACK_TIMEOUT);
        assert_eq!(witness_delay(&mut gate, (1, 9)).await, Duration::ZERO);
        gate.record_peer_match_position(PEER_ID, (1, 8));
        assert_eq!(
            witness_delay(&mut gate, (1, 10)).await,
            Duration::ZERO,
            "it is still behind"
        );
        gate.record_peer_match_position(PEER_ID, (1, 10));
        assert_eq!(witness_delay(&mut gate, (1, 11)).await, PEER_ACK_TIMEOUT);
        gate.record_peer_match_position(PEER_ID, (1, 11));
        gate.record_peer_unreachable();
        assert_eq!(witness_delay(&mut gate, (1, 12)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn leader_being_removed_never_sends_entries_to_the_witness_first() {
        let mut gate = WitnessSendGate::new(None);
        gate.set_voter_lookup_callbacks(|id| (id == PEER_ID).then_some((1, 2)), || false);
        let sendable = gate.wait_until_sendable((1, 5), PEER_ACK_TIMEOUT);
        assert!(
            tokio::time::timeout(10 * PEER_ACK_TIMEOUT, sendable)
                .await
                .is_err()
        );
        gate.record_peer_match_position(PEER_ID, (1, 5));
        assert_eq!(witness_delay(&mut gate, (1, 5)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn acknowledgement_of_a_learner_does_not_release_an_entry_to_the_witness() {
        let reporter = SyncPositionPublisher::from((1, 0));
        let mut gate = gate_with_voting_peer(Some(reporter.watch()));
        let waits = async |gate: &mut WitnessSendGate, at| {
            let sendable = tokio::time::timeout(
                10 * PEER_ACK_TIMEOUT,
                gate.wait_until_sendable(at, PEER_ACK_TIMEOUT),
            );
            sendable.await.is_err()
        };
        gate.record_peer_match_position(PEER_ID, (1, 1));
        assert!(waits(&mut gate, (1, 1)).await, "a learner at that entry");
        gate.record_peer_match_position(PEER_ID + 1, (1, 5));
        assert!(waits(&mut gate, (1, 5)).await, "no voter at all");
        gate.record_peer_match_position(PEER_ID, (1, 5));
        assert!(!waits(&mut gate, (1, 5)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn entry_is_released_to_the_witness_by_peer_acknowledgement_or_local_sync() {
        let reporter = SyncPositionPublisher::from((1, 4));
        let mut gate = gate_with_voting_peer(Some(reporter.watch()));
        let mut waiting = Box::pin(gate.wait_until_sendable((1, 5), PEER_ACK_TIMEOUT));
        assert!(
            waiting.as_mut().now_or_never().is_none(),
            "no node has the entry yet"
        );
        reporter.advance_to((1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        drop(waiting);
        gate.record_peer_match_position(PEER_ID, (1, 9));
        assert_eq!(
            witness_delay(&mut gate, (1, 9)).await,
            Duration::ZERO,
            "a full disk"
        );
    }
}
