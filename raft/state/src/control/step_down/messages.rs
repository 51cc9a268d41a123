//! The messages, events and actions of the step-down state machine.

use serde::{Deserialize, Serialize};

use crate::control::cluster_generation::{ClusterGeneration, GenerationRank};

/// A node's offer to step down, which the peer accepts if its own rank is higher.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct StepDownRequest {
    /// The ID of this offer to step down. It stays the same across retries, and is never reused for another offer.
    pub request_id: u64,
    /// The sender's rank (generation, commit index, name), which cannot change because it has stopped committing.
    pub rank: GenerationRank,
}

/// The peer's reply to a [`StepDownRequest`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum StepDownReply {
    /// The peer ranks higher and will not step down for the requester, which must step down.
    Accepted,
    /// The requester ranks higher than the peer, so it does not step down and resumes committing.
    Refused,
    /// The peer cannot decide: it does not currently lead its group, or there is no conflict.
    RetryLater,
}

/// An input to the step-down state machine.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The commit index while this node leads its group, or `None` while it does not.
    CommitIndex(Option<u64>),
    /// This node has joined or started another cluster generation.
    GenerationChanged(ClusterGeneration),
    /// The peer reported its cluster generation and commit index, which decide which side steps down.
    PeerRank(GenerationRank),
    /// The peer reported that it has an empty store and belongs to no cluster generation.
    PeerStoreEmpty,
    /// New proposals are refused and none is in flight, so the commit index is final.
    ProposalsDrained {
        /// The final commit index.
        committed: u64,
    },
    /// The peer sent a step-down request.
    RequestReceived(StepDownRequest),
    /// The peer replied to this node's step-down request.
    ReplyReceived {
        /// The ID of the request that the reply is for.
        request_id: u64,
        /// The peer's reply.
        reply: StepDownReply,
    },
    /// A timer tick, which resends an unanswered request when it is due.
    Tick,
}

/// An action that the step-down state machine requires of its caller.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Refuse new proposals, and report [`Event::ProposalsDrained`] once none is in flight.
    StopProposals,
    /// Accept proposals again.
    ResumeProposals,
    /// Send a step-down request to the peer.
    SendRequest(StepDownRequest),
    /// Reply to the peer's step-down request.
    SendReply {
        /// The ID of the peer's request.
        request_id: u64,
        /// The reply to send.
        reply: StepDownReply,
    },
    /// Stop the local control group, quarantine its data, and join the peer's cluster generation.
    StepDown {
        /// The cluster generation to join.
        to: ClusterGeneration,
    },
}
