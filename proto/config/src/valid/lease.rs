//! Adds the leases of DHCP clients to a validated configuration.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use types::{Giid, InterfaceAddress};

use super::{
    Address, Dhcp, ForwardingMethod, NetworkInterface, NodeInterface, Router, StaticRoute,
    StaticTarget, Valid,
};

/// The administrative distance of a default route from a DHCP lease, which ranks below routes of BGP and OSPF.
const LEASED_ROUTE_DISTANCE: u8 = 210;

/// The address, gateway and resolvers that a DHCP client has leased.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LeasedAddress {
    /// The leased address and its prefix length.
    pub address: Ipv4Net,
    /// The default gateway from the lease, which is in the leased subnet.
    pub gateway: Option<Ipv4Addr>,
    /// The DNS resolvers from the lease.
    pub resolvers: Vec<Ipv4Addr>,
}

impl Valid {
    /// Returns a copy of the configuration in which the DHCP clients of `router` have their leased addresses, gateways,
    /// default routes and resolvers. A lease that overlaps another subnet of its node is left out.
    #[must_use]
    pub fn with_leases(&self, router: &str, leases: &BTreeMap<Giid, LeasedAddress>) -> Self {
        let mut valid = self.clone();
        let routers = valid.routers.iter_mut();
        for router in routers.filter(|it| it.name.as_str() == router) {
            let learns_resolvers = router.resolvers.is_empty();
            for (giid, lease) in leases {
                let via = router.add_leased_address(*giid, lease);
                if via.is_empty() {
                    continue;
                }
                if learns_resolvers {
                    router
                        .resolvers
                        .extend(lease.resolvers.iter().copied().map(IpAddr::V4));
                }
                if let Some(gateway) = lease.gateway {
                    router.add_leased_gateway(gateway, via);
                }
            }
        }
        valid
    }
}

impl Router {
    /// The network-interfaces of all nodes.
    pub fn all_interfaces(&self) -> impl Iterator<Item = &NetworkInterface> {
        self.nodes
            .iter()
            .flat_map(|node| &node.device_interfaces)
            .flat_map(|device| &device.network_interfaces)
    }

    /// Adds the leased address to the DHCP client interface `giid` on each node, and returns the interfaces that got
    /// it.
    fn add_leased_address(&mut self, giid: Giid, lease: &LeasedAddress) -> Vec<NodeInterface> {
        let (net, mut via) = (IpNet::V4(lease.address), Vec::new());
        for node in &mut self.nodes {
            let devices = node.device_interfaces.iter_mut();
            let interfaces: Vec<_> = devices.flat_map(|it| &mut it.network_interfaces).collect();
            let addresses = interfaces.iter().flat_map(|it| &it.addresses);
            let mut subnets = addresses.filter_map(|it| it.interface.subnet());
            if subnets.any(|it| it.contains(&net) || net.contains(&it)) {
                continue;
            }
            let interfaces = interfaces.into_iter();
            for interface in interfaces.filter(|it| it.giid == giid && it.dhcp == Dhcp::Client) {
                interface.addresses.push(Address {
                    interface: InterfaceAddress {
                        ip: net.addr(),
                        prefix_len: net.prefix_len(),
                        utility: None,
                    },
                    gateway: lease.gateway.map(IpAddr::V4),
                });
                via.push(NodeInterface {
                    node: node.name.clone(),
                    interface: interface.name.clone(),
                    giid,
                });
            }
        }
        via
    }

    fn add_leased_gateway(&mut self, gateway: Ipv4Addr, via: Vec<NodeInterface>) {
        for route in &mut self.service_routes {
            if let ForwardingMethod::NextHops(hops) = &mut route.delivery {
                for hop in hops.iter_mut().filter(|hop| via.contains(&hop.via)) {
                    hop.gateway_v4.get_or_insert(gateway);
                }
            }
        }
        self.static_routes.push(StaticRoute {
            prefix: Ipv4Net::default().into(),
            distance: LEASED_ROUTE_DISTANCE,
            target: StaticTarget::Gateway {
                gateway: gateway.into(),
                via,
            },
            is_tracked: false,
        });
    }
}
