//! Force-quorum and yield requests to the supervisor, and the status that it publishes.

use raft_state::yielding::{Answer, Question};
use raft_state::{ControlLineage, Standing, SurvivalReason};
use tokio::sync::oneshot;
use types::NodeId;

/// A request to continue as the sole voter.
pub(crate) struct ForceQuorum {
    pub(crate) reason: SurvivalReason,
    pub(crate) by: String,
    pub(crate) done: oneshot::Sender<Result<ControlLineage, ForceQuorumError>>,
}

/// Another member's request to step down in favour of this lineage.
pub(crate) struct YieldRequest {
    pub(crate) question: Question,
    pub(crate) answer: oneshot::Sender<Answer>,
}

/// The reason why quorum cannot be forced.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ForceQuorumError {
    /// There is a quorum: nothing is missing.
    #[error("cannot force quorum: the control group has a quorum already")]
    HasQuorum,
    /// This node hears a leader and has no vote yet, so it cannot know whether there is a quorum.
    #[error(
        "cannot force quorum: this node is still a learner; run the command on the node that \
         is a voter ('tandem show cluster')"
    )]
    NotTakenIn,
    /// This node has never taken part in agreement, so it has nothing to go on with.
    #[error("cannot force quorum: this node has not joined the cluster yet and has no data")]
    Empty,
    /// A witness holds no content.
    #[error("cannot force quorum: this member is a witness and has no data")]
    Witness,
    /// The group has ended here.
    #[error("the control group has stopped here: {0}")]
    Stopped(String),
}

/// This member's lineage and step-down state.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LineageView {
    /// The lineage that it takes part in; `None` before it has found one.
    pub lineage: Option<ControlLineage>,
    /// It has nothing, and looks for one to join or to begin.
    pub is_blank: bool,
    /// How it stands, while it leads.
    pub standing: Option<Standing>,
    /// Nothing can be committed, because this node may have to give way to another survivor.
    pub frozen: bool,
    /// Lineages that lost, of which something is still to be handed over.
    pub aside: usize,
    /// Bytes that it takes to hold again what was kept of the last one.
    pub aside_bytes: usize,
    /// There is no room for what is to be handed over: an operator must drop candidates.
    pub no_room: bool,
    /// The other member of a pair has come back with nothing, and its old vote is lost for good.
    pub bereft_of: Option<NodeId>,
}
