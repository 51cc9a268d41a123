//! One running openraft instance.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use raft_state::Incarnation;
use runtime::Clock;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard};
use types::NodeId;

use super::commit_stall::CommitStall;
use super::config::config_of;
use super::log_conflict::LogConflict;
use crate::group::{Group, LogId, MemberId, StoredMembership, Vote, voters_for_good};
use crate::network::{Clients, Leadership, Network};
use crate::peers::local::Local;
use crate::store::{Consensus, LogStore, Machine};

/// See [`LogConflict`].
const CONTRADICTED: &str = "the leader's log conflicts with entries committed here: one of the stores was restored from \
 a backup. This member rejects the leader, and commits stop until an operator chooses a side. \
 Next: run 'tandem request cluster force-quorum --force' on the node with the correct data. \
 If it is refused, retry after some seconds; stop the witness if it gives that node a quorum. \
 Configurations that only the other node has are kept as candidates";

/// A running instance.
#[derive(Clone)]
pub(crate) struct Running<G: Group> {
    pub(crate) raft: Consensus<G>,
    pub(crate) log: LogStore<G>,
    /// Whom the others know it as.
    pub(crate) id: MemberId,
    /// Foundation that it belongs to, as it travels with messages.
    pub(crate) generation: u64,
    /// Where proposals enter.
    pub(crate) gate: Gate,
    /// It began with a log or a snapshot. What the consensus says of itself comes a moment later, and in
    /// that moment nobody may take it for an empty one.
    pub(crate) began_with_content: bool,
    pub(crate) clock: Clock,
    /// Whether somebody leads with something else than what was agreed on here.
    pub(crate) contradiction: Arc<Mutex<LogConflict<Vote<G>>>>,
    pub(crate) standstill: Arc<Mutex<CommitStall>>,
}

/// Where proposals enter; whoever closes it waits until those that are under way have their answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate(Arc<RwLock<()>>);

impl Gate {
    /// Lets a proposal in; it is under way as long as what this returns is held.
    pub(crate) fn enter(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.0.try_read().ok()
    }

    /// Closes the gate as long as what this returns is held. Cancel safe.
    pub(crate) async fn close(self) -> OwnedRwLockWriteGuard<()> {
        self.0.write_owned().await
    }
}

impl<G: Group> Running<G> {
    /// Starts an instance that talks to the others as `clients` says, on what `machine` and `log` hold.
    pub(crate) async fn start(
        clients: Clients,
        machine: Machine<G>,
        log: LogStore<G>,
        began_with_content: bool,
    ) -> Result<Self, String> {
        let local = Arc::clone(&clients.local);
        let (id, generation, turn) = (clients.id, clients.generation, clients.turn.clone());
        let config = config_of(G::NAME, &local).map_err(|error| error.to_string())?;
        let leadership = Leadership::<G>::default();
        let network = Network {
            clients,
            leadership: leadership.clone(),
        };
        let raft =
            openraft::Raft::new(id.to_u64(), Arc::new(config), network, log.clone(), machine)
                .await
                .map_err(|error| error.to_string())?;
        leadership.follow(&raft);
        turn.follow(&raft, id.to_u64());
        raft.runtime_config().elect(!local.is_witness());
        Ok(Self {
            raft,
            log,
            id,
            generation,
            gate: Gate::default(),
            began_with_content,
            clock: local.clock,
            contradiction: Arc::default(),
            standstill: Arc::default(),
        })
    }

    /// The members that are agreed on.
    pub(crate) fn committed_membership(&self) -> StoredMembership<G> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.committed_membership_config.as_ref().clone()
    }

    /// The members that were proposed last.
    pub(crate) fn newest_membership(&self) -> StoredMembership<G> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.as_ref().clone()
    }

    /// Every life of `node` among the members that were proposed last.
    pub(crate) fn lives(&self, node: NodeId) -> Vec<Incarnation> {
        let newest = self.newest_membership();
        let ids = newest
            .nodes()
            .filter_map(|(id, ())| MemberId::from_u64(*id));
        let lives = ids.filter(|id| id.node == node).map(|id| id.incarnation);
        lives.collect()
    }

    /// Whose votes count, as is agreed on.
    pub(crate) fn voters(&self) -> impl Iterator<Item = MemberId> + use<G> {
        let voters = voters_for_good::<G>(&self.committed_membership());
        voters.into_iter().filter_map(MemberId::from_u64)
    }

    /// The life of `node` of which it is agreed on that its vote counts.
    pub(crate) fn voting_life(&self, node: NodeId) -> Option<Incarnation> {
        let voter = self.voters().find(|id| id.node == node);
        voter.map(|id| id.incarnation)
    }

    /// Whether it is agreed on that this instance's vote counts.
    pub(crate) fn is_voter(&self) -> bool {
        let membership = self.committed_membership();
        voters_for_good::<G>(&membership).contains(&self.id.to_u64())
    }

    /// Whether it is a voter and has applied everything that made it one.
    pub(crate) fn has_caught_up(&self) -> bool {
        let since = *self.committed_membership().log_id();
        let applied = self.raft.metrics().borrow_watched().last_applied;
        self.is_voter() && applied >= since
    }

    /// Whether something may have been agreed on with this instance's vote.
    pub(crate) fn may_have_voted(&self) -> bool {
        let newest = self.newest_membership();
        let mut voters = newest.membership().voter_ids();
        voters.any(|id| id == self.id.to_u64())
    }

    /// Whether this instance's vote is enough.
    pub(crate) fn has_quorum_alone(&self) -> bool {
        let newest = self.newest_membership();
        let voters = newest.membership().voter_ids();
        let others = voters.filter_map(MemberId::from_u64);
        let others = others
            .map(|id| id.node)
            .filter(|node| *node != self.id.node);
        self.may_have_voted() && self.has_quorum_without(&others.collect())
    }

    /// Whether those who vote could still decide something if nobody of `gone` took part any more.
    pub(crate) fn has_quorum_without(&self, gone: &BTreeSet<NodeId>) -> bool {
        let newest = self.newest_membership();
        let mut configs = newest.membership().get_joint_config().iter();
        let is_gone = |id: &u64| MemberId::from_u64(*id).is_some_and(|id| gone.contains(&id.node));
        configs.all(|voters| {
            let left = voters.iter().filter(|id| !is_gone(id)).count();
            left > voters.len() / 2
        })
    }

    /// Whether anybody is a member at all, agreed on or not.
    pub(crate) fn is_formed(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.began_with_content || metrics.membership_config.voter_ids().next().is_some()
    }

    /// Who leads as far as this instance knows, itself included.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        let metrics = self.raft.metrics();
        let leader = metrics.borrow_watched().current_leader;
        leader.and_then(MemberId::from_u64)
    }

    /// Up to where the log is part of the state.
    pub(crate) fn applied(&self) -> Option<u64> {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        applied.as_ref().map(LogId::<G>::index)
    }

    /// Drops the entries that the last snapshot holds, or, when they are gone, begins the next one.
    ///
    /// Never both: entries that are being sent are dropped later, and a snapshot that comes between makes the consensus
    /// library plan to drop fewer than it was told to, which it asserts against.
    pub(crate) async fn shorten_log(&self) {
        let to_drop = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.snapshot.filter(|last| metrics.purged < Some(*last))
        };
        let trigger = self.raft.trigger();
        // Both fail only in an instance that has ended, whose log goes with it.
        let _has_ended = match to_drop {
            Some(last) => trigger.purge_log(last.index()).await,
            None => trigger.snapshot().await,
        };
    }

    /// Tells the log what another node is known to have on its disk as well, while this instance leads. Where there is no
    /// other node, the next one begins with everything that was agreed on so far.
    pub(crate) fn note_shared(&self, local: &Local) {
        let nodes: BTreeSet<_> = local.other_nodes().collect();
        let shared = if nodes.is_empty() {
            self.applied()
        } else {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let matched = metrics.replication.iter().flatten();
            let theirs = matched.filter(|(id, _)| {
                MemberId::from_u64(**id).is_some_and(|member| nodes.contains(&member.node))
            });
            let shared = theirs.filter_map(|(_, matched)| *matched).max();
            shared.as_ref().map(LogId::<G>::index)
        };
        if let Some(index) = shared {
            self.log.is_shared(index);
        }
    }

    /// Whether the log of every node, this one's included, ends with what the present leader has put there: then nothing is
    /// left in it that an earlier leader did, and that the group has gone on without.
    pub(crate) fn is_followed_by_nodes(&self, local: &Local) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_its = |at: &LogId<G>| at.leader_id == metrics.vote.leader_id;
        if metrics.state != ServerState::Leader {
            // There are two nodes, and the other one leads.
            return metrics.current_leader.is_some()
                && self.log.last().as_ref().is_some_and(is_its);
        }
        let known = metrics.replication.iter().flatten();
        let following: BTreeSet<_> = known
            .filter(|(_, matched)| matched.as_ref().is_some_and(is_its))
            .filter_map(|(id, _)| MemberId::from_u64(*id))
            .map(|member| member.node)
            .collect();
        local.other_nodes().all(|node| following.contains(&node))
    }

    /// Up to where this instance has on its disk what is `committed`, while it leads. What it has led to be agreed on may be
    /// on the others' alone.
    pub(crate) fn holds(&self, committed: u64) -> Option<u64> {
        let term = self.raft.metrics().borrow_watched().current_term;
        let (of, index) = self.log.held();
        (self.raft.is_leader() && of == term).then_some(index.min(committed))
    }

    /// Whether whoever leads with this `vote` leads still, as far as this instance knows.
    pub(crate) fn is_led_with(&self, vote: &Vote<G>) -> bool {
        *vote >= self.raft.metrics().borrow_watched().vote
    }

    /// A leader has something else at `index` than what was agreed on here. It is refused, as any bad message is;
    /// an operator has to know, too.
    pub(crate) fn contradicted(&self, vote: Vote<G>, index: u64) {
        if self.contradiction.lock().note(vote, self.clock.now()) {
            tracing::error!(group = %G::NAME, index, "{CONTRADICTED}");
        }
    }

    /// Waits until it ends, and says why. Cancel safe.
    pub(crate) async fn ended(&self) -> String {
        let mut metrics = self.raft.metrics();
        loop {
            if let Some(reason) = self.fatal() {
                return reason;
            }
            if metrics.changed().await.is_err() {
                return "it was stopped".to_owned();
            }
        }
    }

    /// Waits until it is agreed on that this instance's vote counts, or it ends. Cancel safe.
    pub(crate) async fn becomes_voter(&self) {
        let mut metrics = self.raft.metrics();
        while !self.is_voter() && self.fatal().is_none() {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until this instance leads, or it ends. Cancel safe.
    pub(crate) async fn becomes_leader(&self) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_watched().state != ServerState::Leader && self.fatal().is_none() {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Why it has ended, if it has.
    pub(crate) fn fatal(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        // What the library was about to do, in its own words, says nothing to anybody else.
        let fatal = state.err()?;
        let cause = std::error::Error::source(&fatal).map(ToString::to_string);
        Some(cause.unwrap_or_else(|| fatal.to_string()))
    }
}
