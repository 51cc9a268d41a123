//! The set of handles that startup returns.

use crate::handle::{Control, StateGroup};
use crate::membership::admin::Membership;
use crate::network::peer_rpc::PeerRpc;

/// Both groups of this member. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    /// What must survive everything.
    pub control: Control,
    /// What must survive a node.
    pub state: StateGroup,
    /// Who is a member, on a cluster whose members show certificates.
    pub membership: Option<Membership>,
    /// Questions beside agreement, where members have real connections.
    pub counsel: Option<PeerRpc>,
}

impl Cluster {
    /// The cluster's id.
    pub fn id(&self) -> &str {
        &self.control.local.cluster_id
    }
}
