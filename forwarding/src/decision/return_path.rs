//! Finds the path of replies, which is also the check against spoofed sources and relaying.

use std::net::IpAddr;

use session::table::Hops;
use types::{DropReason, FlowKey, Hop};

use super::{ForwardingDecider, ingress_of};
use crate::model::plan::Interface;

impl ForwardingDecider<'_> {
    /// The next hop of the flow `key` to `destination`, through an interface for which `is_allowed` is true.
    pub fn route(
        self,
        destination: IpAddr,
        key: &FlowKey,
        is_allowed: impl Fn(types::Giid) -> bool,
    ) -> Option<Hop> {
        if let Some(route) = self.tunnel_route(destination) {
            return self.next_hop_behind_tunnel(route, (destination, key), is_allowed);
        }
        self.routing
            .next_hop(&self.topology.plan.fib, destination, key, is_allowed)
    }

    /// The next hop of replies that should leave by `interface`: its route to the source, its gateway, or an equivalent interface.
    pub fn reply_hop(self, interface: &Interface, key: &FlowKey) -> Result<Hop, DropReason> {
        self.strict_rpf_hop(interface, key)
            .or_else(|reason| {
                self.ingress_gateway_for_replies(interface, key)
                    .ok_or(reason)
            })
            .or_else(|_| self.relaxed_rpf_hop(interface, key))
    }

    /// The gateway of `interface`, unless the source belongs to an internal or a blackholed network.
    fn ingress_gateway_for_replies(self, interface: &Interface, key: &FlowKey) -> Option<Hop> {
        let (plan, source) = (&self.topology.plan, key.src.ip);
        self.check_source_uses_its_tunnel(interface, source).ok()?;
        let gateways = &plan.policy.nat().interface(interface.plan.giid)?.gateways;
        let is_of_family = |it: &&IpAddr| it.is_ipv4() == source.is_ipv4();
        let neighbor = *gateways.iter().find(is_of_family)?;
        self.is_outside_internal_networks(source).then_some(Hop {
            interface: interface.plan.giid,
            neighbor,
        })
    }

    /// Whether `address` has no route, only a default route, or a route through an uplink.
    pub fn is_outside_internal_networks(self, address: IpAddr) -> bool {
        self.lookup_route(address).is_none_or(|route| {
            let mut hops = route.path.target().hops().iter();
            route.prefix.prefix_len() == 0 || hops.any(|hop| self.is_uplink(hop.interface))
        })
    }

    /// Whether `interface` is one of several uplinks of a service.
    pub(super) fn is_multi_wan(self, interface: types::Giid) -> bool {
        let rules = self.policy().nat().interface(interface);
        rules.is_some_and(|it| it.is_multi_wan) && !self.is_tunnel(interface)
    }

    /// Whether `interface` has source NAT or is an IPv6 client.
    fn faces_provider(self, interface: types::Giid) -> bool {
        let found = self.topology.by_giid(interface);
        found.is_some_and(|it| it.plan.is_ipv6_client || self.topology.has_source_nat(it))
    }

    /// Whether `interface` is an uplink, or a tunnel with source NAT.
    pub(super) fn leads_outside(self, interface: types::Giid) -> bool {
        self.is_multi_wan(interface) || self.faces_provider(interface)
    }

    /// Whether `interface` has source NAT, is an IPv6 client or is one of several uplinks. A tunnel is never an uplink.
    pub fn is_uplink(self, interface: types::Giid) -> bool {
        self.leads_outside(interface) && !self.is_tunnel(interface)
    }

    /// The route back to the source through the ingress interface: the strict reverse path check of RFC 3704.
    pub fn strict_rpf_hop(self, interface: &Interface, key: &FlowKey) -> Result<Hop, DropReason> {
        let hop = self.route(key.src.ip, key, |giid| giid == interface.plan.giid);
        hop.or_else(|| self.return_hop_on_backup_tunnel(interface, key))
            .ok_or(DropReason::MartianSource)
    }

    /// The route back to the source, through the ingress interface or an equivalent one.
    pub fn relaxed_rpf_hop(self, interface: &Interface, key: &FlowKey) -> Result<Hop, DropReason> {
        self.strict_rpf_hop(interface, key).or_else(|reason| {
            self.check_source_uses_its_tunnel(interface, key.src.ip)?;
            let is_equivalent = |giid| {
                let other = self.topology.by_giid(giid);
                other.is_some_and(|it| self.have_same_tenant_and_nat(interface, it, key.src.ip))
                    && !self.are_tunnel_and_uplink(interface.plan.giid, giid)
            };
            let hop = self.route(key.src.ip, key, is_equivalent);
            // A host of a connected subnet cannot be behind another interface.
            hop.filter(|hop| hop.neighbor != key.src.ip).ok_or(reason)
        })
    }

    /// Whether `source` gets the same tenant and NAT on the interface `one` as on `other`, so that it gains no access
    /// by arriving on either.
    fn have_same_tenant_and_nat(self, one: &Interface, other: &Interface, source: IpAddr) -> bool {
        let policy = &self.topology.plan.policy;
        let tenant = policy.tenant(&ingress_of(one), source);
        let is_internet = || {
            let route = self.lookup_route(source);
            route.is_some_and(|it| it.prefix.prefix_len() == 0)
        };
        self.topology.has_source_nat(one) == self.topology.has_source_nat(other)
            && tenant == policy.tenant(&ingress_of(other), source)
            && (tenant.is_some() || is_internet())
    }

    /// Whether the flow would enter on an uplink and leave on an uplink, using the router as a relay. A public service
    /// alone must not allow that.
    pub(super) fn is_uplink_to_uplink_flow(
        self,
        interface: &Interface,
        key: &FlowKey,
        tenant: Option<&types::Name>,
        Hops { forward, reverse }: Hops,
    ) -> bool {
        let ingress = interface.plan.giid;
        if reverse.interface != ingress {
            let egress = self.topology.by_giid(forward.interface);
            return [ingress, reverse.interface].contains(&forward.interface)
                || self.topology.has_source_nat(interface)
                    && egress.is_some_and(|it| self.topology.has_source_nat(it));
        }
        if self.is_multi_wan(ingress) && self.is_uplink(forward.interface) && tenant.is_none() {
            return true;
        }
        if forward.interface != ingress {
            return false;
        }
        // Only a default route leads to the unspecified address.
        let mut to_source = forward;
        to_source.neighbor = key.src.ip;
        let unspecified = to_source.without_neighbor().neighbor;
        let has_default = self.route(unspecified, key, |it| it == ingress).is_some();
        let is_local_tenant = tenant.is_some() && reverse.neighbor == key.src.ip;
        self.topology.has_source_nat(interface) || has_default && !is_local_tenant
    }
}
