//! Proposes a command locally or forwards it to the leader, with retries.

use std::sync::Arc;
use std::time::Duration;

use runtime::Shutdown;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tracing::{Instrument as _, Span};
use types::Instant;

use super::instance::RaftInstance;
use super::propose::leader::propose_locally;
use super::slot::CurrentRaftInstance;
use crate::error::ProposeError;
use crate::group::{Group, MemberId};
use crate::network::{ClientFactory, ProposeReply, RpcOutcome, WitnessSendGate, forward_proposal};
use crate::peers::local::LocalState;
use crate::protocol::transport::SharedTransport;

pub(crate) mod leader;
mod retries;

use retries::{GenerationsWithUnansweredAttempt, RetryOutcomeFinality};

/// The limit on queued proposals, and on proposals in flight. When the queue is full, callers wait, which gives the API
/// backpressure.
const MAX_PENDING_PROPOSALS: usize = 64;
/// The delay between proposal attempts. An election takes a few hundred milliseconds.
const PROPOSAL_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The timeout of one proposal attempt. Retrying while an earlier attempt is in flight is safe, because each command
/// names the state that it is based on.
const PROPOSAL_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// The extra time of an attempt, two seconds per megabyte. Each attempt appends the command again, so retries would add
/// to the load of a disk or link that is still busy with the first.
const ATTEMPT_TIME_PER_CONFIG_BYTE: Duration = Duration::from_micros(2);

/// Submits commands to the leader of one Raft group, local or remote.
#[derive(Clone)]
pub(crate) struct Proposer<G: Group> {
    pub(crate) local: Arc<LocalState>,
    pub(crate) transport: SharedTransport,
    pub(crate) slot: Arc<CurrentRaftInstance<G>>,
}

impl<G: Group> Proposer<G> {
    pub(crate) fn new(local: &Arc<LocalState>, peers: &SharedTransport) -> Self {
        Self {
            local: Arc::clone(local),
            transport: peers.clone(),
            slot: Arc::default(),
        }
    }

    /// Proposes `command`, and retries until there is an outcome or the proposal timeout expires. Updates the Raft
    /// statistics.
    pub(crate) async fn propose(&self, command: &G::Command) -> Result<G::Outcome, ProposeError> {
        let started = self.local.clock.now();
        let attempts = async {
            if self.local.needs_migration()
                && let Some(migration) = G::migration_command()
            {
                self.propose_with_retries(&migration, started).await?;
            }
            self.propose_with_retries(command, started).await
        };
        let outcome = attempts.await;
        let took = self.local.clock.now() - started;
        let mut stats = self.local.stats.for_group(G::NAME);
        match outcome {
            Ok(_) => stats.record_proposal(G::command_size(command), took),
            Err(_) => stats.failed_proposals += 1,
        }
        outcome
    }

    async fn propose_with_retries(
        &self,
        command: &G::Command,
        started: Instant,
    ) -> Result<G::Outcome, ProposeError> {
        let (group, timeout) = (G::NAME, self.local.timing.propose_timeout);
        let mut attempts = GenerationsWithUnansweredAttempt::default();
        loop {
            let waited = self.local.clock.now() - started;
            let unanswered = ProposeError::Unknown { group, waited };
            let failure = match self.slot.stop_reason() {
                Some(reason) => Some(ProposeError::Stopped { group, reason }),
                None => (waited >= timeout).then_some(ProposeError::NoLeader { group, waited }),
            };
            if let Some(failure) = failure {
                let may_commit = attempts.has_any();
                return Err(if may_commit { unanswered } else { failure });
            }
            let Some((running, leader)) = self.instance_and_leader() else {
                tokio::time::sleep(PROPOSAL_RETRY_INTERVAL).await;
                continue;
            };
            let left = timeout.saturating_sub(waited);
            let generation = running.log_generation;
            match self.propose_once(&running, leader, command, left).await {
                ProposeReply::Done(outcome) => {
                    let certainty =
                        attempts.retry_outcome_finality::<G>(generation, command, &outcome);
                    let deadline = started + timeout;
                    let is_known = self
                        .outcome_holds_for_all_attempts(certainty, &running, deadline)
                        .await;
                    return is_known.then_some(outcome).ok_or(unanswered);
                }
                ProposeReply::NotLeader(_) => {}
                #[cfg(feature = "mutants")]
                ProposeReply::Unknown
                    if crate::mutants::is_enabled(crate::mutants::Mutant::UnknownAsFailed) => {}
                ProposeReply::Unknown => {
                    attempts.0.insert(generation);
                }
                // A leader may have received an earlier attempt, so the outcome is still unknown.
                ProposeReply::Frozen if attempts.has_any() => {}
                ProposeReply::Frozen => return Err(ProposeError::Frozen { group }),
            }
            tokio::time::sleep(PROPOSAL_RETRY_INTERVAL).await;
        }
    }

    /// Whether the last attempt's outcome, rated as `certainty`, holds for all attempts of the proposal. May wait
    /// until `deadline`.
    ///
    /// The group's log is conclusive only once neither node holds uncommitted entries of an earlier leader. Otherwise a
    /// node that is isolated again and forces quorum could still commit the first attempt.
    async fn outcome_holds_for_all_attempts(
        &self,
        certainty: RetryOutcomeFinality,
        running: &RaftInstance<G>,
        deadline: Instant,
    ) -> bool {
        match certainty {
            RetryOutcomeFinality::Final => return true,
            RetryOutcomeFinality::FinalInThisLog => {}
            RetryOutcomeFinality::Inconclusive => return false,
        }
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::UncommittedTailIgnored) {
            return true;
        }
        let local = &self.local;
        while !running.all_nodes_follow_leader() {
            // Do not wait for a node that is down: a live follower is seen several times per election timeout.
            let timeout = local.timing.control.election_max * 2;
            let is_reachable = |node| local.last_seen_ago(node).is_some_and(|ago| ago < timeout);
            let may_follow = local.other_nodes().all(is_reachable);
            if !may_follow || local.clock.now() >= deadline || running.fatal_error().is_some() {
                return false;
            }
            tokio::time::sleep(PROPOSAL_RETRY_INTERVAL).await;
        }
        true
    }

    fn instance_and_leader(&self) -> Option<(RaftInstance<G>, MemberId)> {
        let running = self.slot.running_instance()?;
        let leader = running.leader()?;
        Some((running, leader))
    }

    async fn propose_once(
        &self,
        running: &RaftInstance<G>,
        leader: MemberId,
        command: &G::Command,
        time_left: Duration,
    ) -> ProposeReply<G::Outcome> {
        let bytes = G::config_text_bytes(command).unwrap_or_default();
        let extra = ATTEMPT_TIME_PER_CONFIG_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        let timeout = time_left.min(PROPOSAL_ATTEMPT_TIMEOUT + extra);
        let reply = if leader == running.id {
            let proposal = propose_locally(running, command.clone());
            let reply = tokio::time::timeout(timeout, proposal).await;
            reply.map_or(RpcOutcome::Unknown, RpcOutcome::Replied)
        } else {
            forward_proposal::<G>(&self.client_factory(running), leader, command, timeout).await
        };
        match reply {
            RpcOutcome::Replied(reply) => reply,
            // The command was not appended, as with any member that does not lead.
            RpcOutcome::Refused => ProposeReply::NotLeader(None),
            RpcOutcome::Unknown => ProposeReply::Unknown,
        }
    }

    /// A client factory that sends RPCs with the member ID and generation of `running`.
    pub(crate) fn client_factory(&self, running: &RaftInstance<G>) -> ClientFactory {
        ClientFactory {
            local: Arc::clone(&self.local),
            transport: self.transport.clone(),
            local_id: running.id,
            log_generation: running.log_generation,
            // These clients send no log entries, so they need no witness ordering.
            witness_send_gate: WitnessSendGate::new(None),
        }
    }
}

/// A queued Raft proposal: the command, the caller's tracing span and the channel for the outcome.
type Proposal<G> = (
    <G as Group>::Command,
    Span,
    oneshot::Sender<Result<<G as Group>::Outcome, ProposeError>>,
);

/// Passes proposals from other runtimes to the Raft runtime.
#[derive(Clone)]
pub(crate) struct ProposalQueue<G: Group>(mpsc::Sender<Proposal<G>>);

impl<G: Group> ProposalQueue<G> {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Proposal<G>>) {
        let (sender, receiver) = mpsc::channel(MAX_PENDING_PROPOSALS);
        (Self(sender), receiver)
    }

    pub(crate) async fn propose(&self, command: G::Command) -> Result<G::Outcome, ProposeError> {
        let stopped = || ProposeError::Stopped {
            group: G::NAME,
            reason: "this member is shutting down".to_owned(),
        };
        let (reply, outcome) = oneshot::channel();
        let proposal = (command, Span::current(), reply);
        self.0.send(proposal).await.map_err(|_| stopped())?;
        // The proposal was queued and got no reply, so it may have been appended.
        outcome.await.unwrap_or(Err(ProposeError::Unknown {
            group: G::NAME,
            waited: Duration::ZERO,
        }))
    }
}

pub(crate) async fn serve_proposals<G: Group>(
    proposer: Proposer<G>,
    mut proposals: mpsc::Receiver<Proposal<G>>,
    mut shutdown: Shutdown,
) {
    // Dropping the set aborts the proposals in flight, and their callers get an unknown outcome.
    let mut working = JoinSet::new();
    loop {
        // Cancel safe: a proposal is dequeued only when its branch is selected.
        tokio::select! {
            biased;
            () = shutdown.requested() => return,
            Some(_finished) = working.join_next() => {}
            proposal = proposals.recv(), if working.len() < MAX_PENDING_PROPOSALS => {
                let Some((command, span, reply)) = proposal else { return };
                let proposer = proposer.clone();
                working.spawn(async move {
                    let outcome = proposer.propose(&command).instrument(span).await;
                    let _caller_gone = reply.send(outcome);
                });
            }
        }
    }
}
