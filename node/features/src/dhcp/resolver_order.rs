//! Orders the leased resolvers that a DHCP server offers to its clients.
//!
//! A provider often answers only queries from its own network, so a client must first ask the resolvers of the uplink
//! that carries its queries. The order depends on the configuration and the leases, but not on the state of the
//! uplinks, so it is the same on both nodes.

use std::net::IpAddr;

use config::valid::Node;
use plan::network_interfaces;
use session::PolicyIngress;
use session::policy::ServiceRouting;
use types::{Endpoint, FlowKey, Giid, Protocol};
use wire::dhcp::option::DOMAIN_SERVER;

const DNS_PORT: u16 = 53;

/// Sorts the resolvers of each DHCP server without a `domain-server` by the preference of the uplinks that leased them.
/// Resolvers that no lease names keep their order.
pub(super) fn sort_leased_resolvers(
    dhcp_plan: &mut ::dhcp::Plan,
    node: &Node,
    data_plane: &forwarding::Plan,
) {
    for interface in network_interfaces(node) {
        let configured = interface.dhcp.server();
        if configured.is_none_or(|it| it.options.address_list_options.contains_key(&DOMAIN_SERVER))
        {
            continue;
        }
        let Some(server) = dhcp_plan.servers.get_mut(&interface.giid) else {
            continue;
        };
        let Some(resolvers) = server.options.address_list_options.get_mut(&DOMAIN_SERVER) else {
            continue;
        };
        let ingress = PolicyIngress {
            interface: interface.giid,
            tenant: interface.tenant.as_ref(),
        };
        let first_pool = server.pools.first();
        let client = first_pool.map_or(server.address.addr(), |it| *it.range.start());
        resolvers.sort_by_cached_key(|resolver| {
            let resolver = IpAddr::V4(*resolver);
            let query = FlowKey {
                src: Endpoint::new(client.into(), DNS_PORT),
                dst: Endpoint::new(resolver, DNS_PORT),
                protocol: Protocol::UDP,
            };
            let has_leased_it = |uplink: &Giid| {
                network_interfaces(node)
                    .any(|it| it.giid == *uplink && it.dns_servers_from_dhcp.contains(&resolver))
            };
            let uplinks = egress_interfaces_by_preference(data_plane, &ingress, &query);
            uplinks.iter().position(has_leased_it).unwrap_or(usize::MAX)
        });
    }
}

/// The interfaces by which the configured routes send `flow`, starting with the one that it takes while all are up.
fn egress_interfaces_by_preference(
    data_plane: &forwarding::Plan,
    ingress: &PolicyIngress<'_>,
    flow: &FlowKey,
) -> Vec<Giid> {
    let class = data_plane.policy.classify_flow(ingress, flow);
    match class.service.map(|it| &it.service.route) {
        Some(ServiceRouting::ServiceRoutes(set)) => {
            let mut routes: Vec<_> = set.for_tenant(class.tenant).collect();
            routes.sort_by_key(|it| (it.priority, std::cmp::Reverse(it.weight)));
            let hops = routes.iter().flat_map(|it| it.next_hops.iter().flatten());
            hops.map(|it| it.interface).collect()
        }
        Some(ServiceRouting::Fib) | None => {
            let route = data_plane.fib.lookup(flow.dst.ip).into_iter();
            let hops = route.flat_map(|it| it.path.target().hops());
            hops.map(|it| it.interface).collect()
        }
        Some(ServiceRouting::SvrPeers(_)) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use plan::test_support::{compile_first_node, two_uplinks_with_leases};

    use super::*;

    /// The resolvers that the DHCP server of the LAN offers, with `lines` added to the configuration.
    fn offered_resolvers(lines: &str) -> Vec<String> {
        let valid = two_uplinks_with_leases(lines, |_, _| {});
        let router = valid.router("pair").unwrap();
        let mut plan = ::dhcp::Plan::new(router, &router.nodes[0], &[]);
        sort_leased_resolvers(&mut plan, &router.nodes[0], &compile_first_node(&valid));
        let options = &plan.servers.values().next().unwrap().options;
        let resolvers = options.address_list_options[&DOMAIN_SERVER].iter();
        resolvers.map(ToString::to_string).collect()
    }

    #[test]
    fn clients_get_the_resolvers_of_their_preferred_uplink_first() {
        let (one, two) = ("203.0.113.53", "198.51.100.53");
        for (lines, expected) in [
            ("R service-route one priority 10", [one, two]),
            ("R service-route two priority 10", [two, one]),
            ("R service-route one weight 9", [one, two]),
            ("R service-route two weight 9", [two, one]),
            (
                "R service-route one priority 10\nR service-route two tenant lan",
                [two, one],
            ),
        ] {
            assert_eq!(offered_resolvers(lines), expected, "{lines}");
        }
    }

    #[test]
    fn configured_resolvers_keep_their_order() {
        for list in ["R dns server", "SERVER domain-server"] {
            let lines = format!(
                "R service-route one priority 10\n{list} 198.51.100.53\n{list} 203.0.113.53"
            );
            assert_eq!(offered_resolvers(&lines), ["198.51.100.53", "203.0.113.53"]);
        }
    }
}
