//! The decrypted packets of two tunnels. The WAN has the default route, and the DMZ is a private line.

use std::sync::Arc;

use fib::{Fib, NextHop, Origin, Path, Target};
use forwarding::model::plan::PortIndex;
use forwarding::model::site_networks::SiteNetworks;
use forwarding::{
    Encapsulation, InterfacePlan, LocalFlowOrigin, NeighborMap, NextHopLiveness, Outcome,
    PuntService, Routing,
};
use session::policy::{Action, FirewallRule, FlowMatch, NatRules, ServiceInput};
use types::{DropReason, Giid, InterfaceAddress, MacAddr};

use crate::outbound::{
    from_local_service, send_dns_query, send_router_packet, set_dhcp_leased_resolvers,
};
use crate::support::frames::{FrameBuilder, arp_frame, neighbor_solicitation};
use crate::support::plan::fib_with_routes;
use crate::support::rules::{UNROUTED_HOST, port_forward_service, public_service, uplink_route};
use crate::support::{
    CLIENT, DMZ, DMZ_HOST, LAN, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC,
    frame_from_client,
};

const PRIMARY: PortIndex = PortIndex(3);
const BACKUP: PortIndex = PortIndex(4);
const NETWORK: &str = "198.18.5.0/24";
const HALF_OF_NETWORK: &str = "198.18.5.0/25";
const FAR_HOST: &str = "198.18.5.10";
const TUNNEL_IP: &str = "169.254.10.2";
const FAR_END: &str = "169.254.10.1";

fn giid(port: PortIndex) -> Giid {
    Giid(u16::try_from(port.0).unwrap() + 1)
}

fn path(origin: Origin, ports: &[PortIndex]) -> Path {
    let hop = |port: &PortIndex| NextHop {
        interface: giid(*port),
        gateway: match *port {
            WAN => SERVER.parse().ok(),
            DMZ => DMZ_HOST.parse().ok(),
            _ => None,
        },
        weight: 1,
    };
    let target = if ports.is_empty() {
        Target::Blackhole
    } else {
        Target::Hops(ports.iter().map(hop).collect())
    };
    Path::new(
        origin,
        if origin == Origin::Static { 1 } else { 20 },
        target,
    )
}

fn table(prefix: &str, origin: Origin, ports: &[PortIndex]) -> Fib {
    let mut routes = Fib::default();
    routes.insert_if_better(prefix.parse().unwrap(), path(origin, ports));
    routes
}

/// The service for all addresses: with a next hop, and routed by the FIB.
fn internet_services() -> [ServiceInput; 2] {
    [vec![uplink_route(SERVER, 1, 1)], Vec::new()].map(|it| public_service("0.0.0.0/0", it))
}

/// A router with a rule that allows everything. The configuration routes [`NETWORK`] through `tunnels`, in that order.
fn router(internet: ServiceInput, tunnels: &[PortIndex]) -> TestBench {
    let mut bench = TestBench::with_edited_plan(2, |plan| {
        for (port, ip) in [(PRIMARY, TUNNEL_IP), (BACKUP, "2001:db8:9::1")] {
            plan.interfaces.push(InterfacePlan {
                giid: giid(port),
                encapsulation: Encapsulation::PointToPoint,
                is_tunnel: true,
                shared: true,
                mtu: 1400,
                addresses: vec![InterfaceAddress {
                    ip: ip.parse().unwrap(),
                    prefix_len: 30,
                    utility: None,
                }],
                ..InterfacePlan::default()
            });
        }
        let mut routes = fib_with_routes(&[("0.0.0.0/0", 2, SERVER)]);
        let mut networks = SiteNetworks {
            uplinks: [giid(WAN)].into(),
            ..SiteNetworks::default()
        };
        if let Some(best) = tunnels.first() {
            routes.insert_if_better(NETWORK.parse().unwrap(), path(Origin::Static, &[*best]));
            networks.tunnel_routes = table(NETWORK, Origin::Static, tunnels);
        }
        plan.site_networks = Arc::new(networks);
        plan.fib = Arc::new(routes);
    });
    let known = bench.shared.neighbors.load_full();
    let all =
        NeighborMap::new(known.records(), &known).with_remote_ends(&bench.topology.plan.interfaces);
    bench.shared.neighbors.store(Arc::new(all));
    bench.commit_policy(
        vec![
            internet,
            port_forward_service(SOURCE_NAT_IP, 8080, &[CLIENT]),
        ],
        NatRules::default(),
    );
    bench.commit_firewall(vec![FirewallRule::new(
        1,
        Action::Allow,
        FlowMatch::default(),
        "",
    )]);
    bench.start_batch();
    bench
}

fn publish(bench: &mut TestBench, routing: Routing) {
    bench.shared.routing.store(Arc::new(routing));
    bench.start_batch();
}

/// Makes `prefix` the only dynamic route, after [`NETWORK`] was learned through a tunnel.
fn learn(bench: &mut TestBench, prefix: &str, port: PortIndex) {
    publish(
        bench,
        Routing {
            fib: table(prefix, Origin::Bgp, &[port]),
            learned_tunnel_networks: table(NETWORK, Origin::Other, &[]),
            ..Routing::default()
        },
    );
}

/// Takes the primary tunnel down, and leaves a floating static route through `next`.
fn fail_primary(bench: &mut TestBench, next: PortIndex) {
    let next_hops = Arc::new(NextHopLiveness {
        links_down: [giid(PRIMARY)].into(),
        live_routes: table(NETWORK, Origin::Static, &[next]),
        ..NextHopLiveness::default()
    });
    publish(
        bench,
        Routing {
            next_hops,
            ..Routing::default()
        },
    );
}

fn from_tunnel(source: &str, destination: &str) -> FrameBuilder {
    FrameBuilder::new(
        MacAddr::PUNT_INTERFACE,
        MacAddr([2, 9, 9, 9, 9, 9]),
        source,
        destination,
    )
}

fn egress_of(
    bench: &mut TestBench,
    ingress: PortIndex,
    frame: Vec<u8>,
) -> Result<PortIndex, DropReason> {
    bench.take_sent_frames();
    bench
        .receive(ingress, frame)
        .map(|_| bench.take_single_sent_frame().0)
}

/// Sends a datagram from the client's `port` to the far host.
fn send(bench: &mut TestBench, port: u16) -> Result<PortIndex, DropReason> {
    egress_of(bench, LAN, frame_from_client(FAR_HOST).udp(port, 7, b""))
}

/// Sends a datagram from the far host to the client's `port`.
fn receive(bench: &mut TestBench, tunnel: PortIndex, port: u16) -> Result<PortIndex, DropReason> {
    egress_of(
        bench,
        tunnel,
        from_tunnel(FAR_HOST, CLIENT).udp(7, port, b""),
    )
}

#[test]
fn internet_service_alone_neither_opens_nor_bypasses_a_tunnel() {
    let [internet, _] = internet_services();
    let mut bench = router(internet, &[PRIMARY]);
    assert_eq!(send(&mut bench, 1), Ok(PRIMARY));
    bench.commit_firewall(Vec::new());
    assert_eq!(send(&mut bench, 2), Err(DropReason::InnerDestination));
    let request = from_tunnel(FAR_HOST, UNROUTED_HOST).udp(3000, 7, b"");
    assert_eq!(egress_of(&mut bench, PRIMARY, request), Ok(WAN));
}

#[test]
fn only_another_tunnel_replaces_one_that_is_down() {
    for internet in internet_services() {
        let mut bench = router(internet, &[PRIMARY, BACKUP]);
        assert_eq!(send(&mut bench, 1), Ok(PRIMARY));
        assert_eq!(receive(&mut bench, PRIMARY, 2), Ok(LAN));
        for (new_flow, next, expected) in
            [(3, WAN, PRIMARY), (4, DMZ, PRIMARY), (5, BACKUP, BACKUP)]
        {
            fail_primary(&mut bench, next);
            assert_eq!(
                [1, 2, new_flow].map(|it| send(&mut bench, it)),
                [Ok(expected); 3]
            );
        }
    }
}

#[test]
fn dns_forwarder_never_bypasses_the_tunnel_of_the_internet_service() {
    let mut route = uplink_route("198.18.9.2", 1, 1);
    route.next_hops.as_mut().unwrap()[0].interface = giid(PRIMARY);
    for leases in [&[][..], &[(WAN, UNROUTED_HOST)]] {
        let mut bench = router_with_translating_tunnel();
        set_dhcp_leased_resolvers(&mut bench, leases);
        assert_eq!(send_dns_query(&mut bench, 50_000, UNROUTED_HOST).0, WAN);

        bench.commit_policy(
            vec![public_service("0.0.0.0/0", vec![route.clone()])],
            NatRules::default(),
        );
        bench.start_batch();
        for port in [50_000, 50_001] {
            assert_eq!(send_dns_query(&mut bench, port, UNROUTED_HOST).0, PRIMARY);
        }
        fail_primary(&mut bench, WAN);
        for port in [50_001, 50_002] {
            assert_eq!(send_dns_query(&mut bench, port, UNROUTED_HOST).0, PRIMARY);
        }

        // The router must still resolve the name of the tunnel's peer.
        let sender = LocalFlowOrigin {
            service: PuntService::OutboundClient,
            uplink: None,
        };
        let lookup = from_local_service(UNROUTED_HOST).udp(50_003, 53, b"q");
        assert_eq!(
            send_router_packet(&mut bench, sender, lookup),
            Ok(Outcome::Sent)
        );
        assert_eq!(bench.take_single_sent_frame().0, WAN);
    }
}

#[test]
fn tunnel_accepts_only_the_sources_that_it_has_a_route_for() {
    let [one, other] = internet_services();
    assert_eq!(
        receive(&mut router(one, &[PRIMARY]), BACKUP, 1),
        Err(DropReason::MartianSource)
    );
    let mut bench = router(other, &[PRIMARY, BACKUP]);
    assert_eq!(receive(&mut bench, BACKUP, 1), Ok(LAN));
    assert_eq!(send(&mut bench, 1), Ok(BACKUP));
}

/// A router whose primary tunnel has the address 198.18.9.1 and, like the uplink, source NAT and no tenant.
fn router_with_translating_tunnel() -> TestBench {
    let [internet, _] = internet_services();
    let mut bench = router(internet, &[PRIMARY]);
    let mut plan = bench.topology.plan.clone();
    plan.interfaces[WAN.0].tenant = None;
    plan.interfaces[PRIMARY.0].is_source_nat_enabled = true;
    plan.interfaces[PRIMARY.0].addresses[0].ip = "198.18.9.1".parse().unwrap();
    bench.reconfigure(plan);
    bench
}

#[test]
fn tunnel_with_source_nat_refuses_a_source_whose_replies_would_take_the_uplink() {
    let mut bench = router_with_translating_tunnel();
    assert_eq!(receive(&mut bench, PRIMARY, 1), Ok(LAN));
    let request = from_tunnel(UNROUTED_HOST, CLIENT).udp(7, 7, b"");
    assert_eq!(
        bench.receive(PRIMARY, request),
        Err(DropReason::MartianSource)
    );
}

#[test]
fn tunnel_with_source_nat_hides_its_address_from_the_uplink() {
    let mut bench = router_with_translating_tunnel();
    bench.commit_firewall(Vec::new());
    let inside = from_tunnel(FAR_HOST, "198.18.9.1").echo(true, 1, b"");
    assert_eq!(egress_of(&mut bench, PRIMARY, inside), Ok(PRIMARY));
    let outside =
        FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, "198.18.9.1").echo(true, 1, b"");
    assert_eq!(
        bench.receive(WAN, outside),
        Err(DropReason::UnsolicitedInbound)
    );
}

#[test]
fn forwarder_gets_its_replies_through_a_tunnel_that_only_a_service_route_selects() {
    let mut route = uplink_route(SERVER, 1, 1);
    let hop = &mut route.next_hops.as_mut().unwrap()[0];
    (hop.interface, hop.gateway_v4) = (giid(PRIMARY), None);
    let mut bench = router(public_service("0.0.0.0/0", vec![route]), &[PRIMARY]);
    let mut plan = bench.topology.plan.clone();
    plan.interfaces[PRIMARY.0].addresses[0].ip = "198.18.9.1".parse().unwrap();
    bench.reconfigure(plan);
    let _forwarder = crate::outbound::subscribe_dns_forwarder(&bench);
    let reply = |port| from_tunnel(UNROUTED_HOST, "198.18.9.1").udp(53, port, b"");
    for port in 50_000..50_008 {
        let (egress, query) = crate::outbound::send_dns_query(&mut bench, port, UNROUTED_HOST);
        assert_eq!(egress, PRIMARY);
        assert_eq!(
            bench.receive(PRIMARY, reply(crate::support::source_port(&query))),
            Ok(Outcome::Consumed)
        );
    }
    assert_eq!(
        bench.receive(PRIMARY, reply(7)),
        Err(DropReason::MartianSource)
    );
}

#[test]
fn withdrawn_network_is_dropped_and_its_sessions_resume_with_the_route() {
    for internet in internet_services() {
        let mut bench = router(internet, &[]);
        learn(&mut bench, NETWORK, PRIMARY);
        assert_eq!(send(&mut bench, 1), Ok(PRIMARY));
        assert_eq!(receive(&mut bench, PRIMARY, 2), Ok(LAN));
        for (prefix, port) in [
            ("198.18.0.0/16", DMZ),
            (NETWORK, WAN),
            (HALF_OF_NETWORK, WAN),
        ] {
            learn(&mut bench, prefix, port);
            assert_eq!(
                [1, 2, 3].map(|it| send(&mut bench, it)),
                [Err(DropReason::NoRoute); 3]
            );
        }
        assert_eq!(bench.session_count(), 2);
        learn(&mut bench, "198.18.0.0/16", PRIMARY);
        assert_eq!([1, 2].map(|it| send(&mut bench, it)), [Ok(PRIMARY); 2]);
        learn(&mut bench, NETWORK, DMZ);
        assert_eq!(send(&mut bench, 1), Ok(DMZ));
    }
}

#[test]
fn session_on_the_uplink_ends_when_its_destination_is_learned_through_a_tunnel() {
    for internet in internet_services() {
        let mut bench = router(internet, &[]);
        assert_eq!(send(&mut bench, 3000), Ok(WAN));
        learn(&mut bench, NETWORK, PRIMARY);
        assert_eq!(send(&mut bench, 3000), Ok(PRIMARY));
    }
}

#[test]
fn longer_route_on_the_uplink_applies_only_if_it_is_configured() {
    for internet in internet_services() {
        let mut bench = router(internet, &[PRIMARY]);
        let (mut plan, prefix) = (
            bench.topology.plan.clone(),
            HALF_OF_NETWORK.parse().unwrap(),
        );
        Arc::make_mut(&mut plan.fib).insert_if_better(prefix, path(Origin::Static, &[WAN]));
        bench.reconfigure(plan.clone());
        assert_eq!(
            send(&mut bench, 3000),
            Ok(PRIMARY),
            "the route of a DHCP lease"
        );
        Arc::make_mut(&mut plan.site_networks)
            .uplink_prefixes
            .insert(prefix);
        bench.reconfigure(plan);
        assert_eq!(send(&mut bench, 3001), Ok(WAN));
    }
}

#[test]
fn leased_subnet_takes_no_network_from_its_tunnel() {
    for internet in internet_services() {
        let mut bench = router(internet, &[PRIMARY]);
        let mut plan = bench.topology.plan.clone();
        let on_link = Path::new(Origin::Connected, 0, Target::single_hop(giid(WAN), None));
        Arc::make_mut(&mut plan.fib).insert_if_better(NETWORK.parse().unwrap(), on_link);
        bench.reconfigure(plan);
        assert_eq!(send(&mut bench, 3000), Ok(PRIMARY));
    }
}

#[test]
fn learned_default_route_takes_open_sessions_and_queries_off_the_uplink_until_it_is_cleared() {
    for internet in internet_services() {
        let mut bench = router(internet, &[]);
        let mut plan = bench.topology.plan.clone();
        plan.interfaces[PRIMARY.0].addresses[0].ip = "198.18.9.1".parse().unwrap();
        bench.reconfigure(plan);
        assert_eq!(send(&mut bench, 3000), Ok(WAN));
        let remembered = || Routing {
            learned_tunnel_networks: table("0.0.0.0/0", Origin::Other, &[]),
            ..Routing::default()
        };
        let mut fib = Fib::default();
        let target = Target::single_hop(giid(PRIMARY), None);
        fib.insert_if_better(
            "0.0.0.0/0".parse().unwrap(),
            Path::new(Origin::Bgp, 2, target),
        );
        publish(
            &mut bench,
            Routing {
                fib,
                ..remembered()
            },
        );
        assert_eq!(
            [3000, 3001].map(|it| send(&mut bench, it)),
            [Ok(PRIMARY); 2]
        );
        assert_eq!(send_dns_query(&mut bench, 50_000, UNROUTED_HOST).0, PRIMARY);

        publish(&mut bench, remembered());
        assert!(
            [3000, 3002]
                .into_iter()
                .all(|it| send(&mut bench, it).is_err())
        );
        let sender = LocalFlowOrigin {
            service: PuntService::Dns,
            uplink: None,
        };
        let query = from_local_service(UNROUTED_HOST).udp(50_001, 53, b"q");
        assert!(send_router_packet(&mut bench, sender, query).is_err());

        publish(&mut bench, Routing::default());
        assert_eq!(send(&mut bench, 3003), Ok(WAN));
    }
}

#[test]
fn uplink_refuses_the_sources_of_configured_and_withdrawn_networks() {
    let [one, other] = internet_services();
    let mut withdrawn = router(other, &[]);
    learn(&mut withdrawn, NETWORK, WAN);
    for mut bench in [router(one, &[PRIMARY]), withdrawn] {
        for (source, expected) in [
            (FAR_HOST, Err(DropReason::MartianSource)),
            (UNROUTED_HOST, Ok(Outcome::Sent)),
        ] {
            let to = |it| FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, source, it);
            for frame in [
                to(CLIENT).udp(7, 7, b""),
                to(SOURCE_NAT_IP).udp(7, 8080, b""),
                to(SOURCE_NAT_IP).echo(true, 1, b""),
            ] {
                assert_eq!(bench.receive(WAN, frame), expected);
            }
        }
    }
}

#[test]
fn link_local_addresses_work_only_on_their_own_tunnel() {
    let [internet, _] = internet_services();
    let mut bench = router(internet, &[PRIMARY]);
    for (ingress, sender, expected) in [
        (PRIMARY, from_tunnel(FAR_END, TUNNEL_IP), Ok(PRIMARY)),
        (
            BACKUP,
            from_tunnel(FAR_END, TUNNEL_IP),
            Err(DropReason::MartianDestination),
        ),
        (
            PRIMARY,
            from_tunnel(FAR_END, CLIENT),
            Err(DropReason::MartianSource),
        ),
        (
            LAN,
            frame_from_client(TUNNEL_IP),
            Err(DropReason::MartianDestination),
        ),
        (
            LAN,
            frame_from_client(FAR_END),
            Err(DropReason::MartianDestination),
        ),
    ] {
        assert_eq!(
            egress_of(&mut bench, ingress, sender.echo(true, 1, b"")),
            expected
        );
    }
}

#[test]
fn tunnel_has_an_mtu_but_no_neighbour_discovery_and_is_silent_on_the_standby() {
    let [internet, _] = internet_services();
    let mut bench = router(internet, &[PRIMARY]);
    let large = frame_from_client(FAR_HOST)
        .dont_fragment()
        .udp(1, 7, &[0; 1400]);
    assert_eq!(bench.receive(LAN, large), Err(DropReason::TooBig));
    assert_eq!(
        bench.take_single_sent_frame().1[40..42],
        1400_u16.to_be_bytes()
    );
    let request = arp_frame(
        1,
        MacAddr::BROADCAST,
        (SERVER_MAC, FAR_END),
        (MacAddr::ZERO, TUNNEL_IP),
    );
    let solicitation = neighbor_solicitation(SERVER_MAC, "2001:db8:9::2", "2001:db8:9::1");
    for (port, frame) in [(PRIMARY, request), (BACKUP, solicitation)] {
        assert_eq!(bench.receive(port, frame), Ok(Outcome::Consumed));
    }
    assert!(bench.outbox.neighbor_events.is_empty());
    bench.become_standby();
    assert_eq!(receive(&mut bench, PRIMARY, 1), Err(DropReason::Standby));
}
