//! The messages, events and actions of the step-down state machine.

use serde::{Deserialize, Serialize};

use crate::control::cluster_generation::{ClusterGeneration, GenerationRank};

/// A node's offer to give up its Raft log after both nodes forced quorum. The peer accepts if its own log ranks higher.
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
    /// The peer's Raft log wins, so the requester must give up its own.
    Accepted,
    /// The requester's Raft log wins, so it keeps the log and resumes committing.
    Refused,
    /// The peer cannot decide: it does not currently lead its group, or there is no conflict.
    RetryLater,
}

/// An input to the state machine that decides which node gives up its Raft log after both have forced quorum.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The commit index while this node leads its group, or `None` while it does not.
    CommitIndex(Option<u64>),
    /// This node has moved to another control group log (cluster generation), by joining it or by forcing quorum.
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
    /// The peer offered to give up its Raft log for this node's.
    RequestReceived(StepDownRequest),
    /// The peer replied to this node's offer to give up its Raft log.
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
    /// Send the peer an offer to give up this node's Raft log.
    SendRequest(StepDownRequest),
    /// Reply to the peer's offer to give up its Raft log.
    SendReply {
        /// The ID of the peer's request.
        request_id: u64,
        /// The reply to send.
        reply: StepDownReply,
    },
    /// Stop the local control group, set its data aside for review, and join the peer's Raft log.
    StepDown {
        /// The peer's control group log, which this node joins.
        to: ClusterGeneration,
    },
}
