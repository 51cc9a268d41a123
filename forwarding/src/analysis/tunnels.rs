//! Finds the flows that reach the ports of tunnels.

use ipnet::IpNet;
use session::policy::{RangeSet, match_values_of_protocol, transport_key};
use types::Protocol;

use super::classes::EquivalentSenders;
use super::diagram::Node;
use super::reach::{ReachabilityBuilder, RoutingOutcome};

impl ReachabilityBuilder<'_, '_> {
    /// The flows of `sender` that tunnels receive. They take precedence over redirects, port forwards and services.
    pub(super) fn tunnel_flows(
        &mut self,
        sender: &EquivalentSenders<'_>,
    ) -> Option<(RoutingOutcome, Node)> {
        let (topology, decider) = (&self.input.topology, self.input.decider());
        let source_ports = RangeSet::from((1, u16::MAX.into()));
        let (mut received, mut allowed) = (Vec::new(), Vec::new());
        let tunnels = topology.tunnels().map(|it| it.plan);
        for tunnel in tunnels.filter(|it| it.may_use(&sender.interface.plan)) {
            let transports: RangeSet = tunnel.ports().map(transport_range).collect();
            let remotes = tunnel.remote_addresses().map_or_else(RangeSet::all, |all| {
                RangeSet::of_prefixes(all.iter().copied().map(IpNet::from))
            });
            let sources = sender.sources.intersection(&remotes);
            let addresses = topology.own_addresses().filter(|it| {
                it.is_ipv4() == sender.sample_address.is_ipv4()
                    && topology.is_tunnel_address(tunnel, *it)
            });
            for address in addresses.filter(|_| !sources.is_empty()) {
                let destination = RangeSet::of_prefixes([IpNet::from(address)]);
                let sets = [&destination, &transports, &sources, &source_ports];
                let flows = self
                    .diagrams
                    .diagram_for_field_sets(sets.map(Some), Node::ALL);
                received.push(flows);
                if decider
                    .default_tunnel_access(tunnel, sender.interface, address)
                    .is_ok()
                {
                    allowed.push(flows);
                }
            }
        }
        (!received.is_empty()).then(|| {
            let outcome =
                RoutingOutcome::for_router(Some(self.diagrams.combine_by_first_match(&allowed)));
            (outcome, self.diagrams.combine_by_first_match(&received))
        })
    }
}

fn transport_range((protocol, port): (Protocol, u16)) -> (u128, u128) {
    if protocol.is_portless() {
        return match_values_of_protocol(protocol);
    }
    let key = transport_key(protocol, port);
    (key, key)
}
