//! Compiles the routes that lead into tunnels.

use std::collections::{BTreeMap, BTreeSet};

use config::valid::{Router, StaticRouteTarget, Tunnel};
use fib::{Fib, NextHop, Origin, Path, Target};
use ipnet::IpNet;
use routing::{StaticRoute, StaticTarget};

/// The administrative distance of `remote-network` and `allowed-ip` routes.
const DISTANCE: u8 = 1;

/// The routes to the tunnels' remote networks. Those within a tunnel's own subnet, such as the addresses of its users,
/// need none.
pub(super) fn remote_network_routes(router: &Router) -> impl Iterator<Item = StaticRoute> {
    router.tunnels.iter().flat_map(|tunnel| {
        let subnets = subnets_of(router, tunnel);
        let remote = tunnel
            .routed_networks()
            .filter(move |prefix| !subnets.iter().any(|it| it.contains(prefix)));
        remote.map(|prefix| StaticRoute {
            prefix: prefix.trunc(),
            distance: DISTANCE,
            target: StaticTarget::OnLink(tunnel.giid),
        })
    })
}

/// Every prefix that the configuration routes through a tunnel, with its next hops of all distances.
pub(super) fn all_routes(router: &Router) -> Fib {
    let mut hops_by_prefix = BTreeMap::<IpNet, Vec<NextHop>>::new();
    let mut add = |prefix: IpNet, interface, gateway| {
        hops_by_prefix
            .entry(prefix.trunc())
            .or_default()
            .push(NextHop {
                interface,
                gateway,
                weight: 1,
            });
    };
    for tunnel in &router.tunnels {
        for subnet in subnets_of(router, tunnel) {
            add(subnet, tunnel.giid, None);
        }
    }
    for route in remote_network_routes(router) {
        if let StaticTarget::OnLink(tunnel) = route.target {
            add(route.prefix, tunnel, None);
        }
    }
    for route in &router.static_routes {
        let (via, gateway) = match &route.target {
            StaticRouteTarget::Gateway { gateway, via } => (via, Some(*gateway)),
            StaticRouteTarget::OnLink(via) => (via, None),
            StaticRouteTarget::Recursive(_) | StaticRouteTarget::Blackhole => continue,
        };
        for tunnel in via.iter().filter(|it| router.is_tunnel(it.giid)) {
            add(route.prefix, tunnel.giid, gateway);
        }
    }
    let mut table = Fib::default();
    for (prefix, hops) in hops_by_prefix {
        table.insert_if_better(
            prefix,
            Path::new(Origin::Static, DISTANCE, Target::Hops(hops)),
        );
    }
    table
}

fn subnets_of(router: &Router, tunnel: &Tunnel) -> BTreeSet<IpNet> {
    let interfaces = router.all_interfaces().filter(|it| it.giid == tunnel.giid);
    let addresses = interfaces.flat_map(|it| &it.addresses);
    addresses.filter_map(|it| it.interface.subnet()).collect()
}
