//! Proposes a command locally or forwards it to the leader, with retries.

use std::sync::Arc;
use std::time::Duration;

use runtime::Shutdown;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tracing::{Instrument as _, Span};
use types::Instant;

use super::instance::Running;
use super::propose::leader::propose_here;
use super::slot::InstanceSlot;
use crate::error::ProposeError;
use crate::group::{Group, MemberId};
use crate::network::{Clients, ProposeReply, RpcOutcome, WitnessOrder, propose_to};
use crate::peers::local::Local;
use crate::protocol::transport::Peers;

pub(crate) mod leader;
mod retries;

use retries::{Conclusion, UnansweredAttempts};

/// Proposals that may wait; beyond, whoever proposes waits, which is what an operator's API wants.
const QUEUE: usize = 64;
/// Between two tries: an election takes some hundred milliseconds.
const RETRY: Duration = Duration::from_millis(10);
/// For one try. Trying again while the first is under way is harmless: commands say what they are
/// based on.
const ATTEMPT: Duration = Duration::from_secs(1);

/// Proposes to one group.
pub(crate) struct Proposer<G: Group> {
    pub(crate) local: Arc<Local>,
    pub(crate) peers: Peers,
    pub(crate) seat: Arc<InstanceSlot<G>>,
}

impl<G: Group> Clone for Proposer<G> {
    fn clone(&self) -> Self {
        Self {
            local: Arc::clone(&self.local),
            peers: self.peers.clone(),
            seat: Arc::clone(&self.seat),
        }
    }
}

enum Attempt<O> {
    Done(O),
    /// Nothing was proposed.
    Nothing,
    /// It was proposed and may be agreed on.
    Unknown,
    /// Nothing may be proposed.
    Frozen,
}

impl<G: Group> Proposer<G> {
    pub(crate) fn new(local: &Arc<Local>, peers: &Peers) -> Self {
        Self {
            local: Arc::clone(local),
            peers: peers.clone(),
            seat: Arc::default(),
        }
    }

    /// Tries until there is an outcome, at most for the plan's time.
    pub(crate) async fn propose(&self, command: &G::Command) -> Result<G::Outcome, ProposeError> {
        let begun = self.local.clock.now();
        let outcome = self.insist(command, begun).await;
        let took = self.local.clock.now() - begun;
        let mut effort = self.local.efforts.of(G::NAME);
        match outcome {
            Ok(_) => effort.proposed(G::size(command), took),
            Err(_) => effort.failed_proposals += 1,
        }
        outcome
    }

    async fn insist(
        &self,
        command: &G::Command,
        begun: Instant,
    ) -> Result<G::Outcome, ProposeError> {
        let patience = self.local.timing.propose;
        let mut doubt = UnansweredAttempts::default();
        loop {
            let waited = self.local.clock.now() - begun;
            let unanswered = ProposeError::Unknown {
                group: G::NAME,
                waited,
            };
            if let Some(reason) = self.seat.stopped() {
                return Err(if doubt.exists() {
                    unanswered
                } else {
                    ProposeError::Stopped {
                        group: G::NAME,
                        reason,
                    }
                });
            }
            if waited >= patience {
                return Err(if doubt.exists() {
                    unanswered
                } else {
                    ProposeError::NoLeader {
                        group: G::NAME,
                        waited,
                    }
                });
            }
            let Some((running, leader)) = self.leader() else {
                tokio::time::sleep(RETRY).await;
                continue;
            };
            let left = patience.saturating_sub(waited);
            let generation = running.generation;
            match self.attempt((&running, leader), command, left).await {
                Attempt::Done(outcome) => {
                    let told = doubt.about::<G>(generation, command, &outcome);
                    let is_known = self.is_known(told, &running, begun + patience).await;
                    return if is_known {
                        Ok(outcome)
                    } else {
                        Err(unanswered)
                    };
                }
                Attempt::Nothing => {}
                #[cfg(feature = "mutants")]
                Attempt::Unknown if crate::mutants::is(crate::mutants::Mutant::UnknownAsFailed) => {
                }
                Attempt::Unknown => {
                    doubt.0.insert(generation);
                }
                // An earlier attempt may have been heard: then the outcome is unknown all the same.
                Attempt::Frozen if doubt.exists() => {}
                Attempt::Frozen => return Err(ProposeError::Frozen { group: G::NAME }),
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Whether what was `told` settles what became of all tries, `until` then.
    ///
    /// What the group's log says does so once neither node has anything in its own that an earlier leader put there and the
    /// group went on without: else a node that is cut off once more, and goes on alone, may do so with the first try.
    async fn is_known(&self, told: Conclusion, running: &Running<G>, until: Instant) -> bool {
        match told {
            Conclusion::All => return true,
            Conclusion::WhatThisLogHas => {}
            Conclusion::Nothing => return false,
        }
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::TailsForgotten) {
            return true;
        }
        let local = &self.local;
        while !running.is_followed_by_nodes(local) {
            // Nobody waits for a node that is off: one that follows is heard several times in an election.
            let patience = local.timing.control.election_max * 2;
            let is_heard = |node| local.heard_ago(node).is_some_and(|ago| ago < patience);
            let may_follow = local.other_nodes().all(is_heard);
            if !may_follow || local.clock.now() >= until || running.fatal().is_some() {
                return false;
            }
            tokio::time::sleep(RETRY).await;
        }
        true
    }

    /// Who decides, as far as this member knows.
    fn leader(&self) -> Option<(Running<G>, MemberId)> {
        let running = self.seat.running()?;
        let leader = running.leader()?;
        Some((running, leader))
    }

    async fn attempt(
        &self,
        (running, leader): (&Running<G>, MemberId),
        command: &G::Command,
        left: Duration,
    ) -> Attempt<G::Outcome> {
        let patience = left.min(ATTEMPT);
        let reply = if leader == running.id {
            tokio::time::timeout(
                patience,
                propose_here(&self.local, running, command.clone()),
            )
            .await
            .map_or(RpcOutcome::Unknown, RpcOutcome::Answer)
        } else {
            propose_to::<G>(&self.clients(running), leader, command, patience).await
        };
        match reply {
            RpcOutcome::Answer(ProposeReply::Done(outcome)) => Attempt::Done(outcome),
            RpcOutcome::Answer(ProposeReply::NotLeader(_)) | RpcOutcome::Refused => {
                Attempt::Nothing
            }
            RpcOutcome::Answer(ProposeReply::Unknown) | RpcOutcome::Unknown => Attempt::Unknown,
            RpcOutcome::Answer(ProposeReply::Frozen) => Attempt::Frozen,
        }
    }

    /// Connections in the name of `running`.
    pub(crate) fn clients(&self, running: &Running<G>) -> Clients {
        Clients {
            local: Arc::clone(&self.local),
            peers: self.peers.clone(),
            id: running.id,
            generation: running.generation,
            // Whoever proposes, asks or joins sends no entries.
            turn: WitnessOrder::new(None),
        }
    }
}

/// A command, its proposer's span and the channel for its outcome.
type Proposal<G> = (
    <G as Group>::Command,
    Span,
    oneshot::Sender<Result<<G as Group>::Outcome, ProposeError>>,
);

/// Passes proposals from other runtimes to the Raft runtime.
pub(crate) struct ProposalQueue<G: Group>(mpsc::Sender<Proposal<G>>);

impl<G: Group> Clone for ProposalQueue<G> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<G: Group> ProposalQueue<G> {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Proposal<G>>) {
        let (sender, receiver) = mpsc::channel(QUEUE);
        (Self(sender), receiver)
    }

    pub(crate) async fn propose(&self, command: G::Command) -> Result<G::Outcome, ProposeError> {
        let stopped = || ProposeError::Stopped {
            group: G::NAME,
            reason: "this member is shutting down".to_owned(),
        };
        let (answer, outcome) = oneshot::channel();
        self.0
            .send((command, Span::current(), answer))
            .await
            .map_err(|_| stopped())?;
        // Taken and not answered: it may have been proposed.
        outcome.await.unwrap_or(Err(ProposeError::Unknown {
            group: G::NAME,
            waited: Duration::ZERO,
        }))
    }
}

/// Serves a [`ProposalQueue`] until the end.
pub(crate) async fn serve_proposals<G: Group>(
    proposer: Proposer<G>,
    mut tickets: mpsc::Receiver<Proposal<G>>,
    mut shutdown: Shutdown,
) {
    // Aborts what is under way when it is dropped; those who wait learn that this member goes.
    let mut working = JoinSet::new();
    loop {
        // Cancel safe: each branch only waits; a ticket is taken when its branch wins.
        tokio::select! {
            biased;
            () = shutdown.requested() => return,
            Some(_finished) = working.join_next() => {}
            ticket = tickets.recv(), if working.len() < QUEUE => {
                let Some((command, span, answer)) = ticket else { return };
                let proposer = proposer.clone();
                working.spawn(async move {
                    let outcome = proposer.propose(&command).instrument(span).await;
                    // Whoever asked may have gone.
                    let _unheard = answer.send(outcome);
                });
            }
        }
    }
}
