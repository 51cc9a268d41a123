//! The set of handles that startup returns.

use crate::handle::{Control, StateGroup};
use crate::membership::admin::Membership;
use crate::network::peer_rpc::PeerRpc;

/// This member's handles to both Raft groups. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    /// The durable Raft group: configuration, members, roles and port blocks.
    pub control: Control,
    /// The in-memory Raft group: sessions, neighbours and learned routes.
    pub state: StateGroup,
    /// Membership administration; `None` if the cluster does not use TLS certificates.
    pub membership: Option<Membership>,
    /// Node-to-node RPCs outside Raft; `None` with a simulated transport.
    pub peer_rpc: Option<PeerRpc>,
}

impl Cluster {
    /// The cluster ID.
    pub fn id(&self) -> &str {
        &self.control.local.cluster_id
    }
}
