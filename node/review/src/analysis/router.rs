//! The flows that the router itself receives: for its services, for ping and for its tunnels.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use forwarding::model::plan::{AddressKind, Interface, OwnAddress};
use ipnet::IpNet;
use session::policy::{Classification, RangeSet, match_values_of_protocol, transport_key};
use types::{FlowKey, Protocol};

use super::diagram::Node;
use super::fields::Field;
use super::reach::{ReachabilityBuilder, Region, RoutingOutcome};
use super::senders::EquivalentSenders;
use super::target::DeliveryTarget;

impl<'a> ReachabilityBuilder<'a, '_> {
    /// Divides the flows to one of the router's addresses among its services, ping, and closed ports. The regions test
    /// only the transport and the sender.
    pub(super) fn router_regions(&mut self, address: IpAddr, own: OwnAddress) -> Vec<Region> {
        let (mut all, mut rest, mut closed) = (Vec::new(), Node::ALL, Vec::new());
        let services = self.local_services.get(&address).cloned();
        for service in services.unwrap_or_default() {
            let offered = self.caches.offered.entry(Arc::as_ptr(&service.interfaces));
            let offered = *offered.or_insert_with(|| {
                let keys = self.conditions.interfaces.of_set([&*service.interfaces]);
                self.diagrams.flows_with(Field::Ingress, &keys)
            });
            let ports = &service.protocols_and_ports;
            let ports = self.diagrams.flows_with(Field::Transport, ports);
            let mut claimed = self.diagrams.restrict(rest, ports);
            let flows = self.diagrams.restrict(claimed, offered);
            if service.allows_port_reuse_on_other_interfaces {
                claimed = flows;
            }
            closed.push(self.diagrams.without(claimed, flows));
            rest = self.diagrams.without(rest, claimed);
            let (default, mixed_access) = self.allowed_by(&service.access);
            let mut outcome = RoutingOutcome::for_router(Some(default));
            outcome.mixed_access = mixed_access;
            outcome.denials = self.host_service_denials(address, &service.access);
            all.push(Region { outcome, flows });
        }
        let (decider, home) = (
            self.input.decider(),
            self.input.topology.interface(own.port),
        );
        if own.kind == AddressKind::Local || home.is_some_and(|it| it.plan.vrrp_accept_mode) {
            let icmp = [Protocol::ICMP, Protocol::ICMPV6].map(match_values_of_protocol);
            let ping = self
                .diagrams
                .flows_with(Field::Transport, &icmp.into_iter().collect());
            let default = self.flows_from(|it| decider.check_default_local_access(it, own).is_ok());
            all.push(Region {
                outcome: RoutingOutcome::for_router(Some(default)),
                flows: self.diagrams.restrict(rest, ping),
            });
            rest = self.diagrams.without(rest, ping);
        }
        closed.push(rest);
        all.push(Region {
            outcome: RoutingOutcome::for_router(None),
            flows: self.diagrams.union(&closed),
        });
        all
    }

    /// The flows of all senders but those that `may_reach` refuses. It must refuse no interface of an inner network.
    fn flows_from(&mut self, may_reach: impl Fn(&Interface) -> bool) -> Node {
        let groups = self.senders.groups.iter();
        let refused = groups.filter(|group| {
            let first = self.senders.first_of(group);
            first.is_some_and(|it| !may_reach(it.interface))
        });
        let refused: Vec<_> = refused.map(|it| it.flows).collect();
        self.diagrams.try_spend(4 * self.senders.groups.len());
        let refused = self.diagrams.union(&refused);
        self.diagrams.without(Node::ALL, refused)
    }

    /// Adds those `flows` to a forwarded port of a router address that the router may receive itself instead (see
    /// `ForwardingDecider::is_port_forwarded`): the ones that the service or a firewall rule allows, if a route of
    /// `sender` could forward them unchanged. Returns whether the service's paths apply too.
    pub(super) fn add_flows_exempt_from_port_forward(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (selection, key): (Classification<'a>, &FlowKey),
        flows: Node,
    ) -> bool {
        let decider = self.input.decider();
        let own = self.input.topology.own_address(key.dst.ip);
        let own =
            own.filter(|_| decider.can_forward_untranslated(sender.interface, selection, key));
        let Some((own, selected)) = own.zip(selection.service) else {
            return true;
        };
        let mut parts = vec![self.allowed_by(&selected.service.access).0];
        let matches = self
            .firewall
            .first_matches(self.diagrams, flows, Node::NO_FLOWS);
        for delivery in self.possible_delivery_paths(selection, key) {
            let egress = delivery.egress.map(|it| it.hop.interface);
            let outcome = RoutingOutcome {
                named_service: self.named_service(&delivery),
                ..RoutingOutcome::undeliverable(DeliveryTarget::UNTRANSLATED)
            };
            let path = (&outcome, self.conditions.interfaces.of(egress));
            let rules = self
                .firewall
                .first_match_on_path(self.diagrams, &matches, path, flows);
            let denials = self.service_denials(key, &delivery);
            let held = self.denials.held_flows(self.diagrams, denials, rules);
            let held = self.diagrams.union(&held);
            let allowed = self.diagrams.permitted(rules, Node::NO_FLOWS);
            parts.push(self.diagrams.without(allowed, held));
        }
        let allowed = self.diagrams.union(&parts);
        let exempt = self.diagrams.restrict(flows, allowed);
        for region in self.router_regions(key.dst.ip, own) {
            self.add(region, exempt);
        }
        let routes = decider.policy().service_routes_for(key).into_iter();
        let mut routes = routes.flat_map(|it| it.for_tenant(sender.tenant));
        let has_target = routes.any(|it| it.target.is_some());
        if !has_target {
            let outcome = RoutingOutcome::undeliverable(DeliveryTarget::UNTRANSLATED);
            let refused = self.diagrams.without(flows, allowed);
            self.add(Region { outcome, flows }, refused);
        }
        has_target
    }

    pub(super) fn add_tunnel_flows(&mut self) {
        let (topology, decider) = (&self.input.topology, self.input.decider());
        let (mut received, mut allowed) = (Vec::new(), Vec::new());
        for tunnel in topology.tunnels().map(|it| it.plan) {
            let plans = topology.interfaces.iter().map(|it| &it.plan);
            let usable = plans.filter(|it| tunnel.may_use(it));
            let keys = usable.map(|it| self.conditions.interfaces.of(Some(it.giid)));
            let remotes = tunnel.remote_addresses().map_or(Node::ALL, |all| {
                let all = RangeSet::of_prefixes(all.iter().copied().map(IpNet::from));
                self.diagrams.flows_with(Field::Source, &all)
            });
            let keys = keys.map(|it| (it, it)).collect();
            let from = self.diagrams.select(Field::Ingress, &keys, remotes);
            let ports = tunnel.ports().map(transport_range).collect();
            let to_ports = self.diagrams.select(Field::Transport, &ports, from);
            let mut addresses = BTreeMap::<_, Vec<_>>::new();
            let own = topology.own_addresses();
            for address in own.filter(|it| topology.is_tunnel_address(tunnel, *it)) {
                let default = self
                    .flows_from(|it| decider.default_tunnel_access(tunnel, it, address).is_ok());
                let alike = addresses.entry((address.is_ipv4(), default)).or_default();
                alike.push(IpNet::from(address));
            }
            for ((is_ipv4, default), addresses) in addresses {
                let flows = self
                    .diagrams
                    .restrict(to_ports, self.senders.of_family(is_ipv4));
                let addresses = RangeSet::of_prefixes(addresses);
                let flows = self.diagrams.select(Field::Destination, &addresses, flows);
                received.push(flows);
                allowed.push(self.diagrams.restrict(flows, default));
            }
        }
        let outcome = RoutingOutcome::for_router(Some(self.diagrams.union(&allowed)));
        let flows = self.diagrams.union(&received);
        self.add(Region { outcome, flows }, Node::ALL);
    }
}

fn transport_range((protocol, port): (Protocol, u16)) -> (u128, u128) {
    if protocol.is_portless() {
        return match_values_of_protocol(protocol);
    }
    let key = transport_key(protocol, port);
    (key, key)
}
