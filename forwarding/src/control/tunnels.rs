//! Answers the node's questions about the devices and uplinks of tunnels.

use std::net::IpAddr;

use types::Giid;

use crate::control::handle::Handle;
use crate::decision::ForwardingDecider;
use crate::model::plan::Interface;

impl Handle {
    /// The address from which the tunnel with the inner interface `giid` should now reach `remote`, in either role. An
    /// unspecified `remote` stands for the Internet.
    ///
    /// The result changes only with [`Self::topology_changes`] and [`Self::routing_changes`].
    pub fn tunnel_source_address(&self, giid: Giid, remote: IpAddr) -> Option<IpAddr> {
        let (live, routing) = (self.0.running_plan.load(), self.0.shared.routing.load());
        let tunnel = live.topology.tunnels().find(|it| it.plan.inner == giid)?;
        let decider = ForwardingDecider::offline(&live.topology, &routing);
        Some(decider.preferred_tunnel_path(tunnel.plan, remote)?.source)
    }

    /// Whether the data plane receives on both current devices of the tunnel with the inner interface `giid`.
    /// [`Self::topology_changes`] announces that it has opened them.
    pub fn are_tunnel_ports_open(&self, giid: Giid) -> bool {
        let live = self.0.running_plan.load();
        let is_open = |Interface { plan, .. }: &Interface| {
            let devices = live.device(plan).zip(self.0.devices.lookup(plan));
            devices.is_some_and(|(opened, current)| opened.ifindex == current.ifindex)
        };
        let tunnel = live.topology.tunnels().find(|it| it.plan.inner == giid);
        tunnel.is_some_and(|it| is_open(it.link))
            && live.topology.by_giid(giid).is_some_and(is_open)
    }

    /// Whether the data plane has yet to open a device of any tunnel.
    pub fn awaits_tunnel_devices(&self) -> bool {
        let live = self.0.running_plan.load();
        let mut tunnels = live.topology.tunnels();
        !tunnels.all(|it| self.are_tunnel_ports_open(it.plan.inner))
    }
}
