//! Tells the site's inner networks from the Internet, for the services that cover all destinations.

use std::net::IpAddr;

use fib::Origin;
use ipnet::IpNet;
use session::ServiceRouting;
use types::{FlowKey, Giid, Name};

use super::{ForwardingDecider, ServiceAndEgress};
use crate::model::site_networks::{is_internet_wide, prefix_containing};

impl ForwardingDecider<'_> {
    /// Whether an Internet service that follows the FIB or a tunnel would deliver the flow `key` to another inner network.
    /// The networks of the sender's own tenant are not separate.
    pub(super) fn enters_other_inner_network(
        self,
        delivery: &ServiceAndEgress<'_>,
        key: &FlowKey,
    ) -> bool {
        let (Some(matched), Some(egress)) = (delivery.classification.service, delivery.egress)
        else {
            return false;
        };
        let (exit, tenant) = (egress.hop.interface, delivery.classification.tenant);
        let tenant_of_exit = || self.topology.by_giid(exit)?.plan.tenant.as_ref();
        is_internet_wide(prefix_containing(key.dst.ip, matched.prefix_len))
            && (matches!(matched.route, ServiceRouting::Fib)
                || self.is_tunnel(exit) && self.is_routed_through(key.dst.ip, exit))
            && self.is_inner_destination(tenant, exit, key.dst.ip)
            && (tenant.is_none() || tenant != tenant_of_exit())
            && !self.is_routed_through(key.src.ip, exit)
    }

    /// Whether `delivery` leads to the Internet: not to a port forward, a peer's site or an inner network.
    pub fn is_for_internet(self, delivery: &ServiceAndEgress<'_>) -> bool {
        let (tenant, matched) = (
            delivery.classification.tenant,
            delivery.classification.service,
        );
        let is_for_site = matched.is_some_and(|it| {
            it.is_port_forward() || it.prefix_len > 0 && delivery.goes_to_svr_peer()
        });
        !is_for_site
            && delivery.egress.is_none_or(|it| {
                !self.is_inner_destination(tenant, it.hop.interface, it.destination.ip)
            })
    }

    /// Whether `address`, which `exit` leads to, is in an inner network. Without any uplink, only tenants show where
    /// the site ends.
    fn is_inner_destination(self, sender: Option<&Name>, exit: Giid, address: IpAddr) -> bool {
        let Some(interface) = self.topology.by_giid(exit).map(|it| &it.plan) else {
            return false;
        };
        let (has_uplink, tenant) = (self.topology.has_uplink, interface.tenant.as_ref());
        let joins_tenants = || sender.zip(tenant).is_some_and(|(from, to)| from != to);
        if self.is_uplink(exit) || !has_uplink && !joins_tenants() {
            return false;
        }
        let route = self.lookup_route(address);
        let Some(route) = route.filter(|it| !is_internet_wide(it.prefix)) else {
            return false;
        };
        let is_configured = matches!(route.path.origin(), Origin::Connected | Origin::Static);
        // What a tunnel with source NAT has learned may be the Internet.
        if interface.is_tunnel && (is_configured || self.leads_outside(exit)) {
            return is_configured;
        }
        let has_gateway = || {
            let rules = self.policy().nat().interface(exit);
            rules.is_some_and(|it| !it.gateways.is_empty())
                || self.is_routed_through(IpNet::new_assert(address, 0).network(), exit)
        };
        has_uplink && tenant.is_some() || (is_configured || interface.is_tunnel) && !has_gateway()
    }

    fn is_routed_through(self, address: IpAddr, interface: Giid) -> bool {
        self.lookup_route(address).is_some_and(|route| {
            let mut hops = route.path.target().hops().iter();
            hops.any(|it| it.interface == interface)
        })
    }
}
