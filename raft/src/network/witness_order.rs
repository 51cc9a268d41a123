//! Delays entries to the witness until a node has them safely.
//!
//! A witness stores log positions without payload, yet refuses to vote for a shorter log. If only
//! the leader and the witness have an entry and the leader fails, no member can be elected. So the
//! witness gets an entry:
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

use crate::group::{Group, LogPosition, position, stable_voters};
use crate::store::{RaftHandle, SyncPosition};

/// Decides when an entry may go to the witness; one per running instance.
#[derive(Clone, Debug)]
pub(crate) struct WitnessOrder {
    progress: Arc<watch::Sender<ReplicationProgress>>,
    voters: Arc<OnceLock<VoterQueries>>,
    /// The synced position of the local log; `None` if the log is in memory only.
    synced: Option<SyncPosition>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct ReplicationProgress {
    /// The last entry that the other node has acknowledged; `None` while that node is unreachable or too slow.
    peer_matched: Option<LogPosition>,
    /// The last entry that was released to the witness.
    sent_to_witness: LogPosition,
}

/// Queries on the latest Raft membership, committed or not.
struct VoterQueries {
    /// Returns the position of the latest membership entry, if the given Raft node ID is a voter in it.
    since: Box<dyn Fn(u64) -> Option<LogPosition> + Send + Sync>,
    /// Returns whether the local member is a voter and is not being removed.
    stays: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for VoterQueries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Voters")
    }
}

impl WitnessOrder {
    pub(crate) fn new(synced: Option<SyncPosition>) -> Self {
        Self {
            progress: Arc::new(watch::Sender::new(ReplicationProgress::default())),
            voters: Arc::default(),
            synced,
        }
    }

    /// Takes the voters from the metrics of `raft`, whose Raft node ID is `local_id`.
    pub(crate) fn follow<G: Group>(&self, raft: &RaftHandle<G>, local_id: u64) {
        let (metrics, own) = (raft.metrics(), raft.metrics());
        let since = move |id| {
            let metrics = metrics.borrow_watched();
            let newest = &metrics.membership_config;
            let votes = newest.membership().voter_ids().any(|voter| voter == id);
            votes.then(|| newest.log_id().as_ref().map_or((0, 0), position::<G>))
        };
        let stays = move || {
            let metrics = own.borrow_watched();
            stable_voters::<G>(&metrics.membership_config).contains(&local_id)
        };
        self.follow_voters(since, stays);
    }

    fn follow_voters(
        &self,
        since: impl Fn(u64) -> Option<LogPosition> + Send + Sync + 'static,
        stays: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let _once = self.voters.set(VoterQueries {
            since: Box::new(since),
            stays: Box::new(stays),
        });
    }

    /// Whether the member `id` could be elected with a log up to `at`: it is a voter, and that log includes the
    /// membership entry.
    fn could_lead(&self, id: u64, at: LogPosition) -> bool {
        let voters = self.voters.get();
        let since = voters.and_then(|voters| (voters.since)(id));
        since.is_some_and(|since| at >= since)
    }

    /// Records that the other node, `id`, has acknowledged all entries up to `at`. After an absence, the witness waits
    /// for that node again only once it has caught up with the witness.
    pub(super) fn record_peer_matched(&self, id: u64, at: LogPosition) {
        if !self.could_lead(id, at) {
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
        let synced = &mut self.synced;
        let voters = Arc::clone(&self.voters);
        let stays = || voters.get().is_none_or(|voters| (voters.stays)());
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
    use crate::store::SyncReporter;

    const TIMEOUT: Duration = Duration::from_millis(300);

    /// The Raft node ID of the other node, a voter since term 1, index 2.
    const NODE: u64 = 2;

    fn order(synced: Option<SyncPosition>) -> WitnessOrder {
        let turn = WitnessOrder::new(synced);
        turn.follow_voters(|id| (id == NODE).then_some((1, 2)), || true);
        turn
    }

    async fn witness_delay(turn: &mut WitnessOrder, at: LogPosition) -> Duration {
        let clock = runtime::Clock::start_at(0);
        turn.wait_until_sendable(at, TIMEOUT).await;
        clock.now() - types::Instant::START
    }

    #[tokio::test(start_paused = true)]
    async fn entry_is_sent_to_the_witness_only_after_the_other_node_has_it() {
        let mut turn = order(None);
        turn.record_peer_matched(NODE, (1, 4));
        let mut witness = turn.clone();
        let mut waiting = Box::pin(witness.wait_until_sendable((1, 5), TIMEOUT));
        assert!(waiting.as_mut().now_or_never().is_none());
        turn.record_peer_matched(NODE, (1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        assert_eq!(witness_delay(&mut turn, (1, 3)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_node_delays_the_witness_once_and_again_only_after_catching_up() {
        let mut turn = order(None);
        assert_eq!(
            witness_delay(&mut turn, (1, 4)).await,
            Duration::ZERO,
            "no other node is reachable"
        );
        turn.record_peer_matched(NODE, (1, 4));
        assert_eq!(witness_delay(&mut turn, (1, 5)).await, TIMEOUT);
        assert_eq!(witness_delay(&mut turn, (1, 9)).await, Duration::ZERO);
        turn.record_peer_matched(NODE, (1, 8));
        assert_eq!(
            witness_delay(&mut turn, (1, 10)).await,
            Duration::ZERO,
            "it is still behind"
        );
        turn.record_peer_matched(NODE, (1, 10));
        assert_eq!(witness_delay(&mut turn, (1, 11)).await, TIMEOUT);
        turn.record_peer_matched(NODE, (1, 11));
        turn.record_peer_unreachable();
        assert_eq!(witness_delay(&mut turn, (1, 12)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn leader_being_removed_never_sends_entries_to_the_witness_first() {
        let mut turn = WitnessOrder::new(None);
        turn.follow_voters(|id| (id == NODE).then_some((1, 2)), || false);
        let sendable = turn.wait_until_sendable((1, 5), TIMEOUT);
        assert!(tokio::time::timeout(10 * TIMEOUT, sendable).await.is_err());
        turn.record_peer_matched(NODE, (1, 5));
        assert_eq!(witness_delay(&mut turn, (1, 5)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn acknowledgement_of_a_learner_does_not_release_an_entry_to_the_witness() {
        let reporter = SyncReporter::from((1, 0));
        let mut turn = order(Some(reporter.watch()));
        let waits = async |turn: &mut WitnessOrder, at| {
            let sendable =
                tokio::time::timeout(10 * TIMEOUT, turn.wait_until_sendable(at, TIMEOUT));
            sendable.await.is_err()
        };
        turn.record_peer_matched(NODE, (1, 1));
        assert!(waits(&mut turn, (1, 1)).await, "a learner at that entry");
        turn.record_peer_matched(NODE + 1, (1, 5));
        assert!(waits(&mut turn, (1, 5)).await, "no voter at all");
        turn.record_peer_matched(NODE, (1, 5));
        assert!(!waits(&mut turn, (1, 5)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn entry_is_released_to_the_witness_by_peer_acknowledgement_or_local_sync() {
        let reporter = SyncReporter::from((1, 4));
        let mut turn = order(Some(reporter.watch()));
        let mut waiting = Box::pin(turn.wait_until_sendable((1, 5), TIMEOUT));
        assert!(
            waiting.as_mut().now_or_never().is_none(),
            "no node has the entry yet"
        );
        reporter.advance_to((1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        drop(waiting);
        turn.record_peer_matched(NODE, (1, 9));
        assert_eq!(
            witness_delay(&mut turn, (1, 9)).await,
            Duration::ZERO,
            "a full disk"
        );
    }
}
