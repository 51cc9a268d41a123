//! `Cluster`: the handles to both Raft groups, returned by startup.

use std::time::Duration;

use raft_state::Checksum;

use crate::consensus::status::GroupStatus;
use crate::handle::{ControlGroupHandle, StateGroupHandle};
use crate::membership::admin::MembershipAdminHandle;
use crate::network::peer_rpc::PeerRpc;

/// How often the Raft groups are polled for status changes, except while they are idle.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// This member's handles to both Raft groups. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    /// The durable Raft group: configuration, members, roles and port blocks.
    pub control: ControlGroupHandle,
    /// The in-memory Raft group: sessions, neighbours and learned routes.
    pub state: StateGroupHandle,
    /// Membership administration; `None` if the cluster does not use TLS certificates.
    pub membership: Option<MembershipAdminHandle>,
    /// Node-to-node RPCs outside Raft; `None` with a simulated transport.
    pub peer_rpc: Option<PeerRpc>,
}

impl Cluster {
    /// The cluster ID.
    pub fn id(&self) -> &str {
        &self.control.local.cluster_id
    }

    /// Records whether the failure detector reports the other node as alive; see [`ControlGroupHandle::set_peer_alive`].
    pub fn set_peer_alive(&self, is_alive: bool) {
        self.control.set_peer_alive(is_alive);
    }

    /// Wakes the subscribers of [`ControlGroupHandle::status_changes`]. Runs until it is dropped.
    pub(crate) async fn notify_status_subscribers(self) {
        let local = &self.control.local;
        let mut reported = None;
        loop {
            let groups = [self.control.status(), self.state.status()].map(without_volatile_fields);
            let others = local.other_members().filter(|id| local.is_reachable(*id));
            let current = Some((groups, others.collect::<Vec<_>>()));
            if current != reported {
                reported = current;
                local.status_change_notifier.send(());
            }
            local
                .idle_mode
                .sleep_between_polls(STATUS_POLL_INTERVAL)
                .await;
        }
    }
}

/// Clears the fields of `status` that change with time or with each entry.
fn without_volatile_fields(mut status: GroupStatus) -> GroupStatus {
    (
        status.last_log_index,
        status.commit_index,
        status.applied_index,
    ) = (0, 0, 0);
    status.state_checksum = Checksum::default();
    for member in &mut status.members {
        (member.last_seen_ago, member.last_append_ack_ago) = (None, None);
        (member.match_index, member.rtt_too_long_for_elections) = (None, None);
        member.clock_skew = Duration::ZERO;
    }
    status
}
