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
use tokio::sync::watch;

use crate::group::{Group, Position, position, voters_for_good};
use crate::store::{Consensus, SyncPosition};

/// Decides when an entry may go to the witness; one per running instance.
#[derive(Clone, Debug)]
pub(crate) struct WitnessOrder {
    reach: Arc<watch::Sender<Reach>>,
    voters: Arc<OnceLock<Voters>>,
    /// How far this instance's own log is on the disk, if it is on one.
    kept: Option<SyncPosition>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Reach {
    /// The last entry that the other node holds; `None` while it is away or too slow.
    held: Option<Position>,
    /// The last entry that the witness was told of.
    told: Position,
}

/// What the newest members say, agreed on or not.
struct Voters {
    /// With which entry the member of this number became a voter, if it is one.
    since: Box<dyn Fn(u64) -> Option<Position> + Send + Sync>,
    /// Whether this member is a voter, and stays one.
    stays: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Voters")
    }
}

impl WitnessOrder {
    pub(crate) fn new(kept: Option<SyncPosition>) -> Self {
        Self {
            reach: Arc::new(watch::Sender::new(Reach::default())),
            voters: Arc::default(),
            kept,
        }
    }

    /// Learns from the instance itself, which is the member `me`, who its voters are.
    pub(crate) fn follow<G: Group>(&self, raft: &Consensus<G>, me: u64) {
        let (metrics, own) = (raft.metrics(), raft.metrics());
        let since = move |id| {
            let metrics = metrics.borrow_watched();
            let newest = &metrics.membership_config;
            let votes = newest.membership().voter_ids().any(|voter| voter == id);
            votes.then(|| newest.log_id().as_ref().map_or((0, 0), position::<G>))
        };
        let stays = move || {
            let metrics = own.borrow_watched();
            voters_for_good::<G>(&metrics.membership_config).contains(&me)
        };
        self.follow_voters(since, stays);
    }

    fn follow_voters(
        &self,
        since: impl Fn(u64) -> Option<Position> + Send + Sync + 'static,
        stays: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        let _once = self.voters.set(Voters {
            since: Box::new(since),
            stays: Box::new(stays),
        });
    }

    /// Whether who holds everything up to `at` could lead with it.
    fn could_lead(&self, id: u64, at: Position) -> bool {
        let voters = self.voters.get();
        let since = voters.and_then(|voters| (voters.since)(id));
        since.is_some_and(|since| at >= since)
    }

    /// The other node, the member `id`, holds everything up to `at`. One that was away is waited for
    /// again when it has caught up with the witness.
    pub(super) fn holds(&self, id: u64, at: Position) {
        if !self.could_lead(id, at) {
            return;
        }
        self.reach.send_if_modified(|reach| {
            let follows = reach.held.is_some() || at >= reach.told;
            let news = follows && reach.held < Some(at);
            if news {
                reach.held = Some(at);
            }
            news
        });
    }

    /// The other node is not there.
    pub(super) fn away(&self) {
        self.reach
            .send_if_modified(|reach| reach.held.take().is_some());
    }

    /// Waits until the witness may hear of `at`: for the other node up to `patience`, for this member's
    /// disk as long as it takes. Cancel safe.
    pub(super) async fn of_witness(&mut self, at: Position, patience: Duration) {
        let (mut there, mut gone) = (self.reach.subscribe(), self.reach.subscribe());
        let kept = &mut self.kept;
        let voters = Arc::clone(&self.voters);
        let stays = || voters.get().is_none_or(|voters| (voters.stays)());
        let alone = async {
            let away = gone.wait_for(|reach| reach.held.is_none());
            // Whether it has gone or is only late: the disk decides.
            let _gone = tokio::time::timeout(patience, away).await.is_ok();
            if let Some(kept) = kept {
                kept.until(at).await;
            }
            while !stays() {
                tokio::time::sleep(patience).await;
            }
        };
        let held = async { there.wait_for(|reach| reach.held >= Some(at)).await.is_ok() };
        let in_time = tokio::select! {
            biased;
            held = held => held,
            () = alone => false,
        };
        self.reach.send_modify(|reach| {
            reach.told = reach.told.max(at);
            if !in_time {
                reach.held = None;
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

    /// The other node, a voter since the entry (1, 2).
    const NODE: u64 = 2;

    fn turn(kept: Option<SyncPosition>) -> WitnessOrder {
        let turn = WitnessOrder::new(kept);
        turn.follow_voters(|id| (id == NODE).then_some((1, 2)), || true);
        turn
    }

    async fn took(turn: &mut WitnessOrder, at: Position) -> Duration {
        let clock = runtime::Clock::start_at(0);
        turn.of_witness(at, TIMEOUT).await;
        clock.now() - types::Instant::START
    }

    #[tokio::test(start_paused = true)]
    async fn the_witness_waits_for_a_node_that_keeps_up() {
        let mut turn = turn(None);
        turn.holds(NODE, (1, 4));
        let mut witness = turn.clone();
        let mut waiting = Box::pin(witness.of_witness((1, 5), TIMEOUT));
        assert!(waiting.as_mut().now_or_never().is_none());
        turn.holds(NODE, (1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        assert_eq!(took(&mut turn, (1, 3)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_falls_silent_is_waited_for_once_and_again_when_it_has_caught_up() {
        let mut turn = turn(None);
        assert_eq!(
            took(&mut turn, (1, 4)).await,
            Duration::ZERO,
            "nobody is there"
        );
        turn.holds(NODE, (1, 4));
        assert_eq!(took(&mut turn, (1, 5)).await, TIMEOUT);
        assert_eq!(took(&mut turn, (1, 9)).await, Duration::ZERO);
        turn.holds(NODE, (1, 8));
        assert_eq!(
            took(&mut turn, (1, 10)).await,
            Duration::ZERO,
            "it is still behind"
        );
        turn.holds(NODE, (1, 10));
        assert_eq!(took(&mut turn, (1, 11)).await, TIMEOUT);
        turn.holds(NODE, (1, 11));
        turn.away();
        assert_eq!(took(&mut turn, (1, 12)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_being_removed_does_not_go_on_with_the_witness() {
        let mut turn = WitnessOrder::new(None);
        turn.follow_voters(|id| (id == NODE).then_some((1, 2)), || false);
        let told = turn.of_witness((1, 5), TIMEOUT);
        assert!(tokio::time::timeout(10 * TIMEOUT, told).await.is_err());
        turn.holds(NODE, (1, 5));
        assert_eq!(took(&mut turn, (1, 5)).await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn who_could_not_lead_with_an_entry_does_not_count_as_having_it() {
        let keeping = SyncReporter::from((1, 0));
        let mut turn = turn(Some(keeping.watch()));
        let waits = async |turn: &mut WitnessOrder, at| {
            let told = tokio::time::timeout(10 * TIMEOUT, turn.of_witness(at, TIMEOUT));
            told.await.is_err()
        };
        turn.holds(NODE, (1, 1));
        assert!(waits(&mut turn, (1, 1)).await, "a learner at that entry");
        turn.holds(NODE + 1, (1, 5));
        assert!(waits(&mut turn, (1, 5)).await, "no voter at all");
        turn.holds(NODE, (1, 5));
        assert!(!waits(&mut turn, (1, 5)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn either_the_other_node_has_it_or_the_leaders_disk() {
        let keeping = SyncReporter::from((1, 4));
        let mut turn = turn(Some(keeping.watch()));
        let mut waiting = Box::pin(turn.of_witness((1, 5), TIMEOUT));
        assert!(
            waiting.as_mut().now_or_never().is_none(),
            "nobody would have it"
        );
        keeping.reached((1, 5));
        assert!(waiting.as_mut().now_or_never().is_some());
        drop(waiting);
        turn.holds(NODE, (1, 9));
        assert_eq!(took(&mut turn, (1, 9)).await, Duration::ZERO, "a full disk");
    }
}
