//! The set of handles that startup returns.

use std::time::Duration;

use raft_state::Checksum;

use crate::consensus::status::GroupStatus;
use crate::handle::{Control, StateGroup};
use crate::membership::admin::Membership;
use crate::network::peer_rpc::PeerRpc;

/// The interval at which the groups are checked for status changes, unless they are quiet.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);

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

    /// See [`Control::set_peer_alive`].
    pub fn set_peer_alive(&self, is_alive: bool) {
        self.control.set_peer_alive(is_alive);
    }

    /// Wakes the subscribers of [`Control::status_changes`]. Runs until it is dropped.
    pub(crate) async fn report_status_changes(self) {
        let local = &self.control.local;
        let mut reported = None;
        loop {
            let groups = [self.control.status(), self.state.status()].map(without_progress);
            let others = local.others().filter(|other| local.is_reachable(*other));
            let current = Some((groups, others.collect::<Vec<_>>()));
            if current != reported {
                reported = current;
                local.status_changes.send(());
            }
            local.quiet.pause(STATUS_INTERVAL).await;
        }
    }
}

/// Clears the fields of `status` that change with time or with each entry.
fn without_progress(mut status: GroupStatus) -> GroupStatus {
    (status.last_log, status.committed, status.applied) = (0, 0, 0);
    status.checksum = Checksum::default();
    for member in &mut status.members {
        (member.last_seen_ago, member.acknowledged_ago) = (None, None);
        (member.matched, member.excessive_rtt) = (None, None);
        member.clock_skew = Duration::ZERO;
    }
    status
}
