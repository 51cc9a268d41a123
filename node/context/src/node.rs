//! The handles that the node and all features share.

use std::sync::Arc;

use config::bootstrap::Bootstrap;
use plan::Operational;
use raft::Cluster;
use runtime::{Clock, watch};
use types::Giid;

use crate::format;
use crate::identity::NodeIdentity;
use crate::inputs::WatchedInputs;
use crate::peer::PeerClient;
use crate::peer::client::is_reachable;
use crate::roles::GroupRoles;
use crate::running::RunningConfig;

/// The node without its features. Clones share their state.
#[derive(Clone)]
pub struct NodeContext {
    /// The settings of `node.toml`.
    pub bootstrap: Arc<Bootstrap>,
    pub identity: NodeIdentity,
    pub clock: Clock,
    pub cluster: Cluster,
    pub data_plane: forwarding::Handle,
    pub roles: GroupRoles,
    pub running_config: watch::Receiver<RunningConfig>,
    pub peer: PeerClient,
}

impl NodeContext {
    /// The change notifications of the VRRP roles, the control group's status and the member list, which wake an actor.
    pub fn role_and_raft_changes(&self) -> WatchedInputs {
        let control = &self.cluster.control;
        let inputs = WatchedInputs::default().with(self.roles.subscribe_to_changes());
        inputs
            .with(control.status_changes())
            .with(control.watch_members())
    }

    pub fn valid_config(&self) -> Arc<Operational> {
        Arc::clone(&self.running_config.get().valid)
    }

    /// The configured name of an interface, or its global ID if the running plan lacks it.
    pub fn interface_name(&self, giid: Giid) -> String {
        format::interface_display_name(&self.data_plane, giid)
    }

    pub fn unix_nanos_text(&self, at: types::Instant) -> String {
        self.clock.unix_nanos(at).to_string()
    }

    pub fn unix_ms(&self, at: types::Instant) -> u64 {
        self.clock.unix_nanos(at) / 1_000_000
    }

    pub fn peer_clock_ahead_us(&self) -> Option<i64> {
        let group = self.roles.first_group_status()?;
        crate::peer::clock_offset::peer_clock_ahead_us(&group, &self.cluster.state, self.clock)
    }

    /// Whether the cluster member `name` has replied recently.
    pub fn is_member_reachable(&self, name: &str) -> bool {
        is_reachable(&self.cluster, name)
    }

    /// Whether `interface` has a link, on this node or through its peer.
    pub fn has_link(&self, interface: Giid) -> bool {
        let link = self.data_plane.interfaces().link_state(interface);
        let uses_peer_link = || {
            let mut all = self.data_plane.interfaces().list().into_iter();
            all.any(|it| it.giid == interface && it.role == forwarding::InterfaceRole::ViaPeer)
        };
        link.is_some_and(|it| it.oper_up) || uses_peer_link()
    }
}
