//! The state machine that decides which side steps down when two cluster generations meet.
//!
//! ```text
//!              peer has a higher generation ──────────────────────────► StepDown
//!   Accepting ── equal generation, peer has higher rank ───► Draining
//!     ▲                                                        │ no proposals in flight
//!     │◄────────── own rank is now higher ─────────────────────┤
//!     │                                                        ▼
//!     └◄── peer rejects: this node wins ────────────────── Frozen ── accepted ──► StepDown
//! ```
//!
//! A node that expects to lose freezes its rank and then requests to step down. The peer accepts only if its own rank
//! is higher. Ranks never decrease, so an acceptance stays valid, and if both nodes send a request, exactly one is
//! accepted. A node never steps down while its rank can grow, and a lost reply never unfreezes it: only the peer, a
//! higher generation or an operator does.
//!
//! Safety depends only on the ranks given to this machine, even if the group runs on briefly. The caller must:
//!
//! - report a rank only while it leads the group, so that it never decreases, even across restarts;
//! - never reuse a request ID;
//! - never reply for the old cluster generation after [`Action::StepDown`].

mod messages;

use core::time::Duration;

use types::{Instant, Name};

use super::cluster_generation::{ClusterGeneration, GenerationRank};

pub use messages::{Action, Event, StepDownReply, StepDownRequest};

/// The interval at which an unanswered offer to give up this node's Raft log is resent.
const REQUEST_RESEND_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, Eq, PartialEq)]
enum StepDownPhase {
    AcceptingProposals,
    DrainingProposals {
        winner: GenerationRank,
    },
    Frozen {
        winner: GenerationRank,
        request_id: u64,
        retry_at: Instant,
    },
    SteppedDown,
}

/// One node's side of the protocol that decides which node gives up its Raft log after both have forced quorum.
#[derive(Clone, Debug)]
pub struct StepDownMachine {
    name: Name,
    cluster_generation: ClusterGeneration,
    /// The commit index that this node reports to the peer for ranking; `None` unless it leads. It does not change
    /// while a step-down request is pending.
    commit_index: Option<u64>,
    phase: StepDownPhase,
    next_request_id: u64,
}

impl StepDownMachine {
    /// Creates the machine for node `name` in `cluster_generation`. `first_request_id` must exceed every request ID of
    /// the node's earlier incarnations.
    pub const fn new(
        name: Name,
        cluster_generation: ClusterGeneration,
        first_request_id: u64,
    ) -> Self {
        Self {
            name,
            cluster_generation,
            commit_index: None,
            phase: StepDownPhase::AcceptingProposals,
            next_request_id: first_request_id,
        }
    }

    /// Whether proposals are refused because this node may have to give up its Raft log for the peer's.
    pub const fn are_proposals_blocked(&self) -> bool {
        !matches!(self.phase, StepDownPhase::AcceptingProposals)
    }

    /// This node's rank against a competing cluster generation (generation, commit index, name); `None` unless it leads
    /// and has a commit index.
    pub fn generation_rank(&self) -> Option<GenerationRank> {
        self.commit_index.map(|commit_index| GenerationRank {
            cluster_generation: self.cluster_generation,
            commit_index,
            name: self.name.clone(),
        })
    }

    /// The time at which the next [`Event::Tick`] is due, if a request is outstanding.
    pub const fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            StepDownPhase::Frozen { retry_at, .. } => Some(retry_at),
            StepDownPhase::AcceptingProposals
            | StepDownPhase::DrainingProposals { .. }
            | StepDownPhase::SteppedDown => None,
        }
    }

    /// Processes `event`, and returns the actions for the caller to perform.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        if self.phase == StepDownPhase::SteppedDown {
            return match event {
                Event::GenerationChanged(generation) => self.on_generation_changed(generation),
                Event::RequestReceived(request) => vec![retry_later_reply(request.request_id)],
                Event::CommitIndex(_)
                | Event::PeerRank(_)
                | Event::PeerStoreEmpty
                | Event::ProposalsDrained { .. }
                | Event::ReplyReceived { .. }
                | Event::Tick => Vec::new(),
            };
        }
        match event {
            Event::CommitIndex(committed) => self.on_commit_index(committed),
            Event::GenerationChanged(generation) => self.on_generation_changed(generation),
            Event::PeerRank(peer_rank) => self.on_peer_rank(peer_rank),
            Event::PeerStoreEmpty => self.resume_proposals(),
            Event::ProposalsDrained { committed } => self.on_proposals_drained(committed, now),
            Event::RequestReceived(request) => self.on_request(request),
            Event::ReplyReceived { request_id, reply } => self.on_reply(request_id, reply),
            Event::Tick => self.tick(now),
        }
    }

    fn on_commit_index(&mut self, committed: Option<u64>) -> Vec<Action> {
        match self.phase {
            StepDownPhase::AcceptingProposals | StepDownPhase::DrainingProposals { .. } => {
                self.commit_index = committed;
            }
            // The peer may be acting on the commit index that it was sent.
            StepDownPhase::Frozen { .. } | StepDownPhase::SteppedDown => {}
        }
        Vec::new()
    }

    fn on_generation_changed(&mut self, cluster_generation: ClusterGeneration) -> Vec<Action> {
        self.cluster_generation = cluster_generation;
        self.commit_index = None;
        self.resume_proposals()
    }

    /// Accepts proposals again. This is always safe: replies that are still in flight carry the ID of a step-down
    /// request that has ended, and are ignored.
    fn resume_proposals(&mut self) -> Vec<Action> {
        let was_frozen = self.are_proposals_blocked();
        self.phase = StepDownPhase::AcceptingProposals;
        let action = was_frozen.then_some(Action::ResumeProposals);
        action.into_iter().collect()
    }

    fn on_peer_rank(&mut self, peer_rank: GenerationRank) -> Vec<Action> {
        let (own, peer) = (self.cluster_generation, peer_rank.cluster_generation);
        if peer.generation > own.generation {
            return self.step_down(peer);
        }
        let conflict = peer.generation == own.generation && peer != own;
        if conflict
            && self.phase == StepDownPhase::AcceptingProposals
            && self
                .generation_rank()
                .is_some_and(|local| local < peer_rank)
        {
            self.phase = StepDownPhase::DrainingProposals { winner: peer_rank };
            return vec![Action::StopProposals];
        }
        Vec::new()
    }

    fn on_proposals_drained(&mut self, committed: u64, now: Instant) -> Vec<Action> {
        let StepDownPhase::DrainingProposals { winner } = &self.phase else {
            return Vec::new();
        };
        let winner = winner.clone();
        self.commit_index = Some(committed);
        if self.generation_rank().is_none_or(|local| local > winner) {
            // The proposals in flight have raised this node's rank above the peer's.
            self.phase = StepDownPhase::AcceptingProposals;
            return vec![Action::ResumeProposals];
        }
        let request_id = self.next_request_id;
        self.next_request_id += 1;
        self.phase = StepDownPhase::Frozen {
            winner,
            request_id,
            retry_at: now + REQUEST_RESEND_INTERVAL,
        };
        self.send_request(request_id)
    }

    fn tick(&mut self, now: Instant) -> Vec<Action> {
        let StepDownPhase::Frozen {
            request_id,
            retry_at,
            ..
        } = &mut self.phase
        else {
            return Vec::new();
        };
        if now < *retry_at {
            return Vec::new();
        }
        *retry_at = now + REQUEST_RESEND_INTERVAL;
        let request_id = *request_id;
        self.send_request(request_id)
    }

    fn send_request(&self, request_id: u64) -> Vec<Action> {
        let request = self
            .generation_rank()
            .map(|rank| StepDownRequest { request_id, rank });
        request.map(Action::SendRequest).into_iter().collect()
    }

    fn on_request(&mut self, request: StepDownRequest) -> Vec<Action> {
        let StepDownRequest { request_id, rank } = request;
        if rank.cluster_generation == self.cluster_generation {
            return vec![retry_later_reply(request_id)];
        }
        if rank.cluster_generation.generation > self.cluster_generation.generation {
            let reply = StepDownReply::Refused;
            let mut actions = vec![Action::SendReply { request_id, reply }];
            actions.extend(self.step_down(rank.cluster_generation));
            return actions;
        }
        let reply = match self.generation_rank() {
            None => StepDownReply::RetryLater,
            Some(local) if local > rank => StepDownReply::Accepted,
            Some(_) => StepDownReply::Refused,
        };
        let mut actions = vec![Action::SendReply { request_id, reply }];
        actions.extend(self.on_peer_rank(rank));
        actions
    }

    fn on_reply(&mut self, replied_id: u64, reply: StepDownReply) -> Vec<Action> {
        let StepDownPhase::Frozen {
            winner, request_id, ..
        } = &self.phase
        else {
            return Vec::new();
        };
        // A reply to an earlier request was based on another commit index.
        if *request_id != replied_id {
            return Vec::new();
        }
        match reply {
            StepDownReply::Accepted => self.step_down(winner.cluster_generation),
            StepDownReply::Refused => self.resume_proposals(),
            StepDownReply::RetryLater => Vec::new(),
        }
    }

    fn step_down(&mut self, to: ClusterGeneration) -> Vec<Action> {
        self.phase = StepDownPhase::SteppedDown;
        vec![Action::StepDown { to }]
    }
}

const fn retry_later_reply(request_id: u64) -> Action {
    let reply = StepDownReply::RetryLater;
    Action::SendReply { request_id, reply }
}

#[cfg(test)]
mod tests;
