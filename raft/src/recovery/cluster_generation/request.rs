//! Force-quorum and step-down requests to the control group's supervisor, and the status that it publishes.

use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, ForcedQuorumReason, GenerationRank};
use tokio::sync::oneshot;
use types::NodeId;

/// A request to force quorum, that is, to continue as the sole voter in a new cluster generation.
pub(crate) struct ForceQuorumRequest {
    pub(crate) reason: ForcedQuorumReason,
    pub(crate) requested_by: String,
    pub(crate) reply: oneshot::Sender<Result<ClusterGeneration, ForceQuorumError>>,
}

/// The other node's offer to give up its log for this node's after both forced quorum, with the reply channel.
pub(crate) struct StepDownOffer {
    pub(crate) request: StepDownRequest,
    pub(crate) reply: oneshot::Sender<StepDownReply>,
}

/// The reason why quorum cannot be forced.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ForceQuorumError {
    /// The control group already has a quorum.
    #[error("cannot force quorum: the control group has a quorum already")]
    HasQuorum,
    /// This node sees a leader but is not a voter yet, so it cannot tell whether there is a quorum.
    #[error(
        "cannot force quorum: this node is still a learner; run the command on the node that \
         is a voter ('tandem show cluster')"
    )]
    StillLearner,
    /// This node has never been in the control group, so it has no data to continue with.
    #[error("cannot force quorum: this node has not joined the cluster yet and has no data")]
    NoData,
    /// This member is a witness, which holds no data.
    #[error("cannot force quorum: this member is a witness and has no data")]
    IsWitness,
    /// The control group has stopped on this member, or its disk accepts no writes.
    #[error("the control group has stopped here: {0}")]
    Stopped(String),
}

/// The control group history (cluster generation) that this member follows, and its recovery from forced quorums.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ClusterGenerationStatus {
    /// The control group history that this member follows; `None` until it has selected one.
    pub cluster_generation: Option<ClusterGeneration>,
    /// Whether the store is empty and the member is still looking for a cluster generation to join or bootstrap.
    pub has_empty_store: bool,
    /// What decides whose log survives if both nodes forced quorum; `None` unless this node is the leader.
    pub split_brain_precedence: Option<GenerationRank>,
    /// Whether commits are refused because both nodes forced quorum, and this one may have to give up its log.
    pub is_frozen: bool,
    /// The number of control group logs that this node gave up, and whose data is not yet committed to the current log.
    pub discarded_log_count: usize,
    /// The disk space needed to restore the data of the control group log that this node gave up last.
    pub last_discarded_log_bytes: usize,
    /// Whether configurations from a log that this node gave up cannot be committed for an operator's review, because
    /// the list of such candidates is full. An operator must drop some.
    pub is_candidate_config_list_full: bool,
    /// The other voter of a two-member cluster, if it has restarted with an empty store. Its former vote is permanently
    /// lost.
    pub voter_with_empty_store: Option<NodeId>,
}
