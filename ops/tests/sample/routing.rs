//! Sample routing state shortly after a takeover: OSPF has converged, and BGP waits for one of two providers.

use ops::FibFilter;
use proto::ops::{
    BgpNeighbor, ClearTunnelRoutesReply, FibReply, OspfNeighbor, RestartRoutingReply, RibReply,
    Route, RouteSource, RouteSweep, RoutingDaemon, RoutingProtocol, RoutingReply,
    WithdrawnTunnelRoute,
};

const BGP_LEARNED_UNIX_MS: u64 = 1_795_257_000_000;
const TAKEOVER_UNIX_MS: u64 = 1_795_257_598_000;

pub(super) fn fib_reply(filter: FibFilter) -> FibReply {
    let mut routes = vec![
        sample_route("0.0.0.0/0", "198.51.100.254", "static", "fresh"),
        sample_route("192.0.2.0/24", "connected", "connected", "fresh"),
        sample_route("198.18.0.0/15", "198.51.100.253", "bgp", "stale"),
        sample_route("198.18.0.0/15", "198.51.100.254", "bgp", "stale"),
        sample_route("203.0.113.128/25", "blackhole", "static", "fresh"),
    ];
    let mut address = None;
    match filter {
        FibFilter::First(limit) => routes.truncate(limit),
        FibFilter::Lookup(ip) => {
            routes.retain(|route| ip.is_ipv4() && route.origin == "bgp");
            address = Some(ip.to_string());
        }
    }
    FibReply {
        routes,
        total: 4,
        learnt_checksum: "5d1c09e2a47b3f68".to_owned(),
        address,
        ..FibReply::default()
    }
}

pub(super) fn rib_reply() -> RibReply {
    let source = |origin: &str, routes, in_fib, stale| RouteSource {
        origin: origin.to_owned(),
        routes,
        in_fib,
        stale,
    };
    let lost = "gateway 198.51.100.9 does not answer";
    RibReply {
        routes: vec![
            sample_route("0.0.0.0/0", "198.51.100.254", "static", "selected"),
            sample_route("0.0.0.0/0", "198.51.100.253", "bgp", "beaten"),
            sample_route("203.0.113.0/25", "198.51.100.9", "static", lost),
        ],
        total: 3,
        sources: vec![source("static", 2, 1, 0), source("bgp", 1, 1, 1)],
        ..RibReply::default()
    }
}

pub(super) fn routing_reply() -> RoutingReply {
    let daemon = |name: &str, process_id| RoutingDaemon {
        name: name.to_owned(),
        process_id: Some(process_id),
        uptime_ms: Some(14_000),
        ..RoutingDaemon::default()
    };
    RoutingReply {
        placement: Some("active".to_owned()),
        is_here: true,
        is_connected: true,
        protocols: sample_protocols(),
        daemons: vec![
            daemon("zebra", 812),
            daemon("bgpd", 815),
            daemon("ospfd", 816),
        ],
        sweeps: vec![RouteSweep {
            unix_ms: TAKEOVER_UNIX_MS + 12_400,
            protocol: "ospf".to_owned(),
            cause: "converged".to_owned(),
            held_ms: 12_400,
            swept: 1,
            kept: 17,
            ..RouteSweep::default()
        }],
        bgp_neighbors: sample_bgp_neighbors(),
        ospf_neighbors: vec![OspfNeighbor {
            version: 2,
            router_id: "192.0.2.9".to_owned(),
            interface: "lan".to_owned(),
            state: "Full".to_owned(),
        }],
        ..RoutingReply::default()
    }
}

pub(super) fn clear_tunnel_routes_reply() -> ClearTunnelRoutesReply {
    ClearTunnelRoutesReply {
        routes: vec![WithdrawnTunnelRoute {
            prefix: "198.18.5.0/24".to_owned(),
            tunnel: "cloud".to_owned(),
        }],
        ..ClearTunnelRoutesReply::default()
    }
}

pub(super) fn restart_routing_reply() -> RestartRoutingReply {
    RestartRoutingReply {
        held: 18,
        ..RestartRoutingReply::default()
    }
}

fn sample_protocols() -> Vec<RoutingProtocol> {
    let bgp = RoutingProtocol {
        name: "bgp".to_owned(),
        state: "waiting".to_owned(),
        since_unix_ms: TAKEOVER_UNIX_MS,
        routes: 1,
        stale: 1,
        hold_left_ms: Some(106_000),
        awaits: vec!["a session with 198.51.100.254".to_owned()],
    };
    let ospf = RoutingProtocol {
        name: "ospf".to_owned(),
        state: "converged".to_owned(),
        since_unix_ms: TAKEOVER_UNIX_MS + 12_400,
        routes: 17,
        ..RoutingProtocol::default()
    };
    vec![bgp, ospf]
}

fn sample_bgp_neighbors() -> Vec<BgpNeighbor> {
    let up = BgpNeighbor {
        address: "198.51.100.253".to_owned(),
        remote_as: 64_510,
        state: "Established".to_owned(),
        uptime_ms: Some(11_000),
        prefixes_accepted: 1,
        prefixes_sent: 2,
        graceful_restart: true,
        end_of_rib: true,
        last_reset: None,
    };
    let down = BgpNeighbor {
        address: "198.51.100.254".to_owned(),
        remote_as: 64_511,
        state: "Active".to_owned(),
        last_reset: Some("Waiting for peer OPEN".to_owned()),
        ..BgpNeighbor::default()
    };
    vec![up, down]
}

fn sample_route(prefix: &str, via: &str, origin: &str, state: &str) -> Route {
    let (interface, distance) = match origin {
        "connected" => ("lan", 0),
        "static" => ("wan", 1),
        _ => ("wan", 20),
    };
    Route {
        prefix: prefix.to_owned(),
        via: via.to_owned(),
        interface: (via != "blackhole").then(|| interface.to_owned()),
        origin: origin.to_owned(),
        distance,
        weight: 1,
        since_unix_ms: (origin == "bgp").then_some(BGP_LEARNED_UNIX_MS),
        state: state.to_owned(),
    }
}
