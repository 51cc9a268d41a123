//! The event loop that runs for the duration of one cluster generation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::async_runtime::WatchReceiver;
use proto::raft::HelloReply;
use raft_state::step_down::{Action, Event, StepDownMachine, StepDownRequest};
use raft_state::{ClusterGeneration, ControlState};
use runtime::watch;
use tokio::sync::{OwnedRwLockWriteGuard, oneshot};
use types::{Instant, MembershipVersion, NodeId};

use super::instance::ControlInstance;
use super::quarantine::{
    DiscardedLogTransferOutcome, propose_data_of_discarded_logs,
    wait_for_room_in_candidate_configs, wait_until_caught_up,
};
use super::request::{
    ClusterGenerationStatus, ForceQuorumError, ForceQuorumRequest, StepDownOffer,
};
use super::supervisor::{ControlGroupSupervisor, SupervisorInputs};
use crate::consensus::health::Health;
use crate::consensus::instance::RaftInstance;
use crate::group::{ControlGroup, MemberId};
use crate::network::send_step_down_request;
use crate::peers::local::OutdatedStoreOrIncarnation;
use crate::recovery::bootstrap::join_or_bootstrap;
use crate::store::QuarantinedGeneration;

mod hello_replies;

pub(super) use hello_replies::reported_generations;

/// How often the control group's commit index is polled, except while the Raft groups are idle.
const COMMIT_INDEX_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait for all members listed in `node.toml`, before that list is overridden by an older one from the log.
const WAIT_FOR_LISTED_MEMBERS_TIMEOUT: Duration = Duration::from_mins(1);

/// The reason why this member ends its control group instance and leaves that log (its cluster generation).
pub(super) enum GenerationEnd {
    /// This node forces quorum and continues as the sole voter.
    ForceQuorum(ForceQuorumRequest),
    /// This member gives up its log and joins the given, winning one. Its own data is set aside (quarantined).
    StepDown(ClusterGeneration),
    /// This member has no data of the cluster generation that it was joining, and joins the given generation instead.
    SwitchGeneration(ClusterGeneration),
    Failed(String),
    /// The store or the running incarnation is outdated: other members know a later incarnation of this member.
    Outdated(OutdatedStoreOrIncarnation),
}

/// An event that wakes the event loop of a cluster generation: the result of one of its pending futures.
enum Wakeup {
    Joined,
    Tick,
    HelloReplies(Vec<HelloReply>, watch::Receiver<Vec<HelloReply>>),
    ProposalsDrained(OwnedRwLockWriteGuard<()>),
    StepDownEvent(Event),
    HandedOver(DiscardedLogTransferOutcome),
    /// Retry committing the configurations of a given-up log, because the operator's review list may have space again.
    RetryHandover,
}

type PendingWakeups<'a> = FuturesUnordered<BoxFuture<'a, Wakeup>>;

/// The control group's event loop for one cluster generation, that is, until a forced quorum replaces its log.
pub(super) struct ClusterGenerationTask<'a> {
    supervisor: &'a ControlGroupSupervisor,
    running: RaftInstance<ControlGroup>,
    cluster_generation: ClusterGeneration,
    step_down_machine: StepDownMachine,
    /// The data kept from control group logs that this member gave up, which must still be committed to the current
    /// log.
    quarantine: Vec<QuarantinedGeneration>,
    /// The lock guard that blocks new proposals while commits are frozen before a possible step-down.
    gate_guard: Option<OwnedRwLockWriteGuard<()>>,
    /// The ID and reply channel of the other node's step-down offer that is being handled.
    pending_offer: Option<(u64, oneshot::Sender<raft_state::step_down::StepDownReply>)>,
    candidates_full: bool,
    /// The other voter of a two-member cluster, if it has restarted with an empty store.
    lost_voter: Option<NodeId>,
    started_at: Instant,
    /// The members seen in this cluster generation since the task started.
    seen_members: BTreeSet<MemberId>,
    /// Data of given-up logs that a newer build wrote and this one cannot decode. It stays on disk for that build.
    unreadable_quarantine: Vec<QuarantinedGeneration>,
}

impl<'a> ClusterGenerationTask<'a> {
    pub(super) fn new(
        supervisor: &'a ControlGroupSupervisor,
        instance: &ControlInstance,
        quarantine: Vec<QuarantinedGeneration>,
    ) -> Self {
        let local = &supervisor.control.local;
        let (name, generation) = (local.member.name.clone(), instance.cluster_generation);
        // Higher than every request ID of this node's earlier incarnations and earlier cluster generations.
        let first_request_id = (u64::from(local.incarnation.0) << 32)
            | (generation.generation & u64::from(u16::MAX)) << 16;
        Self {
            supervisor,
            running: instance.raft_instance.clone(),
            cluster_generation: instance.cluster_generation,
            step_down_machine: StepDownMachine::new(name, generation, first_request_id),
            quarantine,
            gate_guard: None,
            pending_offer: None,
            candidates_full: false,
            lost_voter: None,
            started_at: local.clock.now(),
            seen_members: BTreeSet::new(),
            unreadable_quarantine: Vec::new(),
        }
    }

    pub(super) fn into_data_of_discarded_logs(mut self) -> Vec<QuarantinedGeneration> {
        self.unreadable_quarantine.append(&mut self.quarantine);
        self.unreadable_quarantine
    }

    /// Runs until this member must leave the cluster generation, and returns the reason.
    pub(super) async fn run(&mut self, channels: &mut SupervisorInputs) -> GenerationEnd {
        let running = self.running.clone();
        let mut work = PendingWakeups::new();
        let (control, has_quarantine) = (&self.supervisor.control, !self.quarantine.is_empty());
        let flags = (self.is_bootstrap_node(), has_quarantine);
        let joining = join_or_bootstrap(control, self.running.clone(), flags);
        work.push(Box::pin(async move {
            joining.await;
            Wakeup::Joined
        }));
        work.push(self.next_tick());
        work.push(Self::next_hello_replies(channels.hello_replies.clone()));
        loop {
            self.publish_status();
            // Cancel safe: each branch consumes its event only when it is selected.
            let end = tokio::select! {
                biased;
                reason = running.wait_until_stopped() => Some(GenerationEnd::Failed(reason)),
                // A store initialized by this incarnation holds nothing from an earlier one, so it cannot be outdated.
                what = control.local.wait_until_outdated() => {
                    let is_obsolete = what == OutdatedStoreOrIncarnation::Store && self.store_created_by_this_process();
                    if is_obsolete {
                        control.local.clear_store_outdated_flag();
                    }
                    (!is_obsolete).then_some(GenerationEnd::Outdated(what))
                }
                Some(request) = channels.force_quorum_requests.recv() => self.handle_force_quorum(request),
                Some(incoming) = channels.step_down_offers.recv() => self.on_step_down_offer(incoming, &work),
                Some(wakeup) = work.next() => self.on_wakeup(wakeup, &work),
            };
            if let Some(end) = end {
                return end;
            }
        }
    }

    /// Whether this process initialized the store of the running Raft instance.
    fn store_created_by_this_process(&self) -> bool {
        self.running.id.incarnation == self.supervisor.control.local.incarnation
    }

    /// Whether this node may initialize the group: only in the first cluster generation, and only as its bootstrap
    /// node.
    fn is_bootstrap_node(&self) -> bool {
        self.cluster_generation == ClusterGeneration::first(self.supervisor.control.local.member.id)
    }

    fn next_tick(&self) -> BoxFuture<'a, Wakeup> {
        let quiet = &self.supervisor.control.local.idle_mode;
        Box::pin(async move {
            quiet.sleep_between_polls(COMMIT_INDEX_POLL_INTERVAL).await;
            Wakeup::Tick
        })
    }

    fn next_hello_replies<'w>(
        mut replies: watch::Receiver<Vec<HelloReply>>,
    ) -> BoxFuture<'w, Wakeup> {
        Box::pin(async move {
            if replies.changed().await.is_err() {
                return std::future::pending().await;
            }
            let latest = replies.get_and_mark_seen().to_vec();
            Wakeup::HelloReplies(latest, replies)
        })
    }

    /// Publishes the generation status for operators and for hello replies.
    fn publish_status(&self) {
        let newest = self.quarantine.last();
        let view = ClusterGenerationStatus {
            cluster_generation: Some(self.cluster_generation),
            has_empty_store: false,
            split_brain_precedence: self.step_down_machine.generation_rank(),
            is_frozen: self.step_down_machine.are_proposals_blocked(),
            discarded_log_count: self.quarantine.len(),
            last_discarded_log_bytes: newest
                .map_or(0, QuarantinedGeneration::disk_bytes_needed_to_restore),
            is_candidate_config_list_full: self.candidates_full,
            voter_with_empty_store: self.lost_voter,
        };
        self.supervisor.status.send_if_changed(view);
    }

    fn handle_force_quorum(&self, request: ForceQuorumRequest) -> Option<GenerationEnd> {
        let local = &self.supervisor.control.local;
        let timeout = local.timing.control.election_max * 2;
        let slot = &self.supervisor.control.slot;
        let health = slot.health(local.clock.now(), timeout);
        let refused = if local.is_witness() {
            ForceQuorumError::IsWitness
        } else if !self.has_data_to_force_quorum() {
            ForceQuorumError::NoData
        } else if health == Health::Ok
            && !self.step_down_machine.are_proposals_blocked()
            && !local.has_peer_lost_newer_generation(self.cluster_generation)
        {
            if self.running.is_voter() {
                ForceQuorumError::HasQuorum
            } else {
                ForceQuorumError::StillLearner
            }
        } else {
            return Some(GenerationEnd::ForceQuorum(request));
        };
        let _caller_gone = request.reply.send(Err(refused));
        None
    }

    /// Whether this node has data to force quorum with: an initialized log, or the data that it quarantined when it
    /// stepped down.
    fn has_data_to_force_quorum(&self) -> bool {
        let newest = self.quarantine.last();
        let kept = newest.and_then(QuarantinedGeneration::decode_state);
        self.running.is_initialized() || kept.is_some()
    }

    fn on_step_down_offer(
        &mut self,
        incoming: StepDownOffer,
        work: &PendingWakeups<'a>,
    ) -> Option<GenerationEnd> {
        self.pending_offer = Some((incoming.request.request_id, incoming.reply));
        let end = self.handle_event(Event::RequestReceived(incoming.request), work);
        self.pending_offer = None;
        end
    }

    fn on_wakeup(&mut self, wakeup: Wakeup, work: &PendingWakeups<'a>) -> Option<GenerationEnd> {
        match wakeup {
            Wakeup::Joined | Wakeup::RetryHandover => {
                self.start_proposing_discarded_logs(work);
                None
            }
            Wakeup::Tick => {
                work.push(self.next_tick());
                self.running.record_index_stored_by_peer();
                let committed = self.leader_commit_index();
                committed.inspect(|committed| self.reset_member_list_if_ahead_of_log(*committed));
                self.handle_event(Event::CommitIndex(committed), work)
                    .or_else(|| self.handle_event(Event::Tick, work))
            }
            Wakeup::HelloReplies(replies, receiver) => {
                work.push(Self::next_hello_replies(receiver));
                self.handle_hello_replies(&replies, work)
            }
            // The freeze ended before the proposals in flight had completed.
            Wakeup::ProposalsDrained(_) if !self.step_down_machine.are_proposals_blocked() => None,
            Wakeup::ProposalsDrained(guard) => {
                self.gate_guard = Some(guard);
                match self.leader_commit_index() {
                    Some(committed) => {
                        self.handle_event(Event::ProposalsDrained { committed }, work)
                    }
                    // This member is no longer the leader, so it has no final commit index to report.
                    None => self.handle_event(Event::PeerStoreEmpty, work),
                }
            }
            Wakeup::StepDownEvent(event) => self.handle_event(event, work),
            Wakeup::HandedOver(DiscardedLogTransferOutcome::Complete(unreadable)) => {
                self.candidates_full = false;
                self.quarantine.clear();
                let stored = self.supervisor.store_data_of_discarded_logs(&unreadable);
                self.unreadable_quarantine = unreadable;
                work.push(Box::pin(async move {
                    stored.await;
                    std::future::pending().await
                }));
                None
            }
            Wakeup::HandedOver(DiscardedLogTransferOutcome::CandidatesFull(left)) => {
                self.candidates_full = true;
                self.quarantine = left;
                let stored = self
                    .supervisor
                    .store_data_of_discarded_logs(&self.quarantine);
                let states = self.supervisor.publisher.state_sender.subscribe();
                work.push(Box::pin(async move {
                    stored.await;
                    wait_for_room_in_candidate_configs(states).await;
                    Wakeup::RetryHandover
                }));
                None
            }
        }
    }

    fn start_proposing_discarded_logs(&self, work: &PendingWakeups<'a>) {
        if self.quarantine.is_empty() {
            return;
        }
        let (running, control) = (self.running.clone(), &self.supervisor.control);
        let quarantine = self.quarantine.clone();
        let committed = self.supervisor.publisher.state_sender.subscribe();
        work.push(Box::pin(async move {
            wait_until_caught_up(&running).await;
            let winner: Arc<ControlState> = committed.get();
            Wakeup::HandedOver(propose_data_of_discarded_logs(control, quarantine, &winner).await)
        }));
    }

    /// The commit index, if this member is the leader and has applied an entry of its own term. Only then can the value
    /// never decrease.
    fn leader_commit_index(&self) -> Option<u64> {
        if !self.running.raft.is_leader() {
            return None;
        }
        let metrics = self.running.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied?;
        (applied.committed_leader_id().term == metrics.current_term).then(|| applied.index())
    }

    /// Replaces the member list of `node.toml` with the one in the log, if the version in `node.toml` is beyond the
    /// leader's commit index, `committed`. That happens when all members were restored from an earlier backup.
    ///
    /// During the task's first minute, this is done only once every listed member has been seen.
    fn reset_member_list_if_ahead_of_log(&self, committed: u64) {
        let local = &self.supervisor.control.local;
        let mut others = local.other_members();
        let all_seen = others.all(|node| local.last_seen_ago(node).is_some());
        if !all_seen && local.clock.now() - self.started_at < WAIT_FOR_LISTED_MEMBERS_TIMEOUT {
            return;
        }
        let roster = &local.member_list;
        let generation = self.cluster_generation.generation;
        let applied = self.running.applied_index().unwrap_or_default();
        let at = |index| MembershipVersion { generation, index };
        let last = at(committed.max(applied));
        let seed_version = roster.initial_version_if_unchanged();
        let Some(reported) = seed_version.filter(|reported| *reported > last) else {
            return;
        };
        tracing::warn!(
            %reported,
            %last,
            "ignoring the member list in node.toml: it is newer than the restored cluster \
             state"
        );
        roster.reset_version_to_generation_start(generation);
        let state = self.supervisor.publisher.state_sender.get();
        roster.update(state.members(), at(applied));
    }

    /// Passes `event` to the step-down state machine, and performs the resulting actions.
    fn handle_event(&mut self, event: Event, work: &PendingWakeups<'a>) -> Option<GenerationEnd> {
        let now = self.supervisor.control.local.clock.now();
        let mut end = None;
        for action in self.step_down_machine.handle(event, now) {
            match action {
                Action::StopProposals => {
                    tracing::warn!(
                        "another node also forced quorum and takes precedence; commits are \
                         frozen on this node"
                    );
                    let gate = self.running.proposal_gate.clone();
                    work.push(Box::pin(async move {
                        Wakeup::ProposalsDrained(gate.close().await)
                    }));
                }
                Action::ResumeProposals => {
                    tracing::info!("configurations can be committed again");
                    self.gate_guard = None;
                }
                Action::SendRequest(request) => self.start_step_down_request(request, work),
                Action::SendReply { request_id, reply } => {
                    let offer = self.pending_offer.take_if(|(id, _)| *id == request_id);
                    if let Some((_, sender)) = offer {
                        // The requester may have stopped waiting; it retries.
                        let _caller_gone = sender.send(reply);
                    }
                }
                Action::StepDown { to } => end = Some(GenerationEnd::StepDown(to)),
            }
        }
        end
    }

    fn start_step_down_request(&self, request: StepDownRequest, work: &PendingWakeups<'a>) {
        let clients = self.supervisor.control.client_factory(&self.running);
        let local = &self.supervisor.control.local;
        let Some(rival) = local.other_nodes().next() else {
            return;
        };
        work.push(Box::pin(async move {
            let request_id = request.request_id;
            match send_step_down_request(&clients, rival, &request).await {
                Some(reply) => Wakeup::StepDownEvent(Event::ReplyReceived { request_id, reply }),
                // The state machine retries by itself.
                None => std::future::pending().await,
            }
        }));
    }
}
