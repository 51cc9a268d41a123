//! Traffic of an encrypted service without its session, route or peer. Both sites also have Internet access, and
//! `TestNetwork` checks that no frame on the WAN contains `MUST_BE_ENCRYPTED_PAYLOAD`.

use std::sync::Arc;

use fib::{Fib, Origin, Path, Target};
use forwarding::io::port::Offload;
use forwarding::model::plan::Topology;
use forwarding::model::site_networks::SiteNetworks;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use forwarding::{LocalFlowOrigin, Outcome, Plan, PuntService, Routing};
use review::analysis::{
    AnalysisInput, Assertion, AssertionResult, ExpectedDelivery, PolicyAnalyzer,
};
use session::policy::{
    Action, Firewall, FirewallRule, FlowMatch, MidFlowTcpHandling, PeerAndLocalOrder, PeerRoutes,
    Policy, PolicyInput, RangeSet, ServiceInput, ServiceRouting, Transport, transport_key,
};
use svr::PathPreference;
use types::{DropReason, Giid, MacAddr, Protocol};

use super::sites::{NAT_PUBLIC_IP, SiteSettings};
use super::world::{
    ACK, MUST_BE_ENCRYPTED_PAYLOAD as SECRET, SYN, TestNetwork, client_to_server, from_server_to,
    payload_of, single_frame,
};
use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::rules::{public_service, uplink_route};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_HOST, LAN, LAN_GATEWAY_IP, SERVER, SERVER_MAC, TestBench, WAN,
    WAN_VIRTUAL_MAC, frame_from_client,
};

const REFUSED: Result<Outcome, DropReason> = Err(DropReason::EncryptionRequired);
/// The gateway of both routers, as a neighbour that they know.
const GATEWAY: &str = NAT_PUBLIC_IP;
const SERVERS: &str = "198.51.100.0/24";
/// A second network of the service, which only a learned route leads to.
const ROUTED_SERVERS: &str = "198.18.5.0/24";
const ROUTED_SERVER: &str = "198.18.5.9";
const INTERNET_HOST: &str = "198.18.200.9";
const CLIENT_PORT: u16 = 40_000;

fn addresses(prefix: &str) -> RangeSet {
    RangeSet::of_prefixes([prefix.parse().unwrap()])
}

fn files(prefixes: &[&str], routing: ServiceRouting) -> ServiceInput {
    ServiceInput {
        name: "files".into(),
        prefixes: prefixes.iter().map(|it| it.parse().unwrap()).collect(),
        routing,
        ..public_service(SERVERS, Vec::new())
    }
}

fn local_files() -> ServiceInput {
    files(&[SERVERS, ROUTED_SERVERS], ServiceRouting::Fib)
}

fn internet() -> ServiceInput {
    ServiceInput {
        mid_flow_tcp_handling: MidFlowTcpHandling::Allow,
        ..public_service("0.0.0.0/0", Vec::new())
    }
}

fn via_wan_next_hop() -> ServiceRouting {
    let mut route = uplink_route(SERVER, 100, 1);
    route.next_hops.as_mut().unwrap()[0].gateway_v4 = GATEWAY.parse().ok();
    public_service(SERVERS, vec![route]).routing
}

fn to_peer(peer: &str) -> PathPreference {
    PathPreference {
        peers: vec![peer.into()],
        ..PathPreference::default()
    }
}

fn policy_of(services: Vec<ServiceInput>) -> Policy {
    Policy::new(PolicyInput {
        services,
        ..PolicyInput::default()
    })
}

/// What a router knows if the configuration names the networks of both sites.
fn configured_clients() -> SiteNetworks {
    let clients = addresses("192.0.2.0/24");
    SiteNetworks {
        uplinks: [Giid(2)].into(),
        private: clients
            .union(&addresses(SERVERS))
            .union(&addresses(ROUTED_SERVERS)),
        peer_clients: Some(clients),
        ..SiteNetworks::default()
    }
}

/// What a hub knows if the branch is only an adjacency.
fn unknown_clients() -> SiteNetworks {
    SiteNetworks {
        private: addresses(SERVERS),
        peer_clients: Some(RangeSet::all()),
        ..configured_clients()
    }
}

/// Commits `policy` and `networks` on `router`, with a default route through the WAN.
fn commit(router: &mut TestBench, policy: Policy, networks: SiteNetworks) {
    let plan = router.topology.plan.clone();
    let mut fib = Fib::clone(&plan.fib);
    let default = Path::new(
        Origin::Static,
        1,
        Target::single_hop(Giid(2), GATEWAY.parse().ok()),
    );
    fib.insert_if_better("0.0.0.0/0".parse().unwrap(), default);
    router.reconfigure(Plan {
        policy: Arc::new(policy),
        fib: Arc::new(fib),
        site_networks: Arc::new(networks),
        ..plan
    });
    router.start_batch();
}

fn commit_on_hub(world: &mut TestNetwork, services: Vec<ServiceInput>, networks: SiteNetworks) {
    commit(&mut world.hub, policy_of(services), networks);
}

/// Replaces the learned routes of `router` by those in `learned`: a prefix, an interface and a gateway.
fn learn_routes(router: &mut TestBench, learned: &[(&str, u16, &str)]) {
    let mut fib = Fib::default();
    for (prefix, giid, gateway) in learned {
        let target = Target::single_hop(Giid(*giid), gateway.parse().ok());
        fib.insert_if_better(prefix.parse().unwrap(), Path::new(Origin::Bgp, 20, target));
    }
    let routing = Routing {
        fib,
        ..Routing::default()
    };
    router.shared.routing.store(Arc::new(routing));
    router.start_batch();
}

fn sites_with_internet(hub_networks: SiteNetworks) -> TestNetwork {
    let mut world = TestNetwork::new(SiteSettings {
        payload_secrets: vec!["one"],
        first_path_has_nat: false,
        ..SiteSettings::default()
    });
    let remote = files(
        &[SERVERS, ROUTED_SERVERS],
        ServiceRouting::SvrPeers(to_peer("hub")),
    );
    commit(
        &mut world.branch,
        policy_of(vec![remote, internet()]),
        configured_clients(),
    );
    commit_on_hub(&mut world, vec![local_files(), internet()], hub_networks);
    world
}

fn reply() -> Vec<u8> {
    from_server_to(CLIENT).udp(19, CLIENT_PORT, SECRET)
}

fn start_stream(world: &mut TestNetwork) {
    single_frame(world.send_from_client(client_to_server().udp(CLIENT_PORT, 19, SECRET)));
    assert_eq!(
        payload_of(&single_frame(world.send_from_server(reply()))),
        SECRET
    );
}

/// Asserts that the hub sends none of a server's packets to the client, and does not answer them either.
#[track_caller]
fn assert_replies_are_refused(hub: &mut TestBench) {
    hub.take_sent_frames();
    let server = from_server_to(CLIENT);
    let (udp, tcp) = (
        reply(),
        server.tcp((443, CLIENT_PORT), ACK, 900, 100, SECRET),
    );
    let first_fragment =
        from_server_to(CLIENT)
            .fragment(0, true)
            .udp(19, CLIENT_PORT, &SECRET.repeat(8));
    for frame in [udp, tcp, server.ip_frame(47, SECRET), first_fragment] {
        assert_eq!(hub.receive(DMZ, frame), REFUSED);
    }
    let error = server.icmp(
        3,
        3,
        &icmp_error_body(&client_to_server().udp(CLIENT_PORT, 19, SECRET)),
    );
    let later_fragment = from_server_to(CLIENT)
        .fragment(128, false)
        .ip_frame(17, SECRET);
    for frame in [error, later_fragment, server.echo(false, 7, SECRET)] {
        assert!(hub.receive(DMZ, frame).is_err());
    }
    assert!(hub.take_sent_frames().is_empty());
}

fn server_reaches(hub: &mut TestBench, host: &str) -> bool {
    let outcome = hub.receive(DMZ, from_server_to(host).udp(50_000, 53, b"query"));
    hub.take_sent_frames();
    outcome == Ok(Outcome::Sent)
}

#[test]
fn replies_without_a_session_reach_neither_the_internet_service_nor_an_allow_rule() {
    let mut world = sites_with_internet(configured_clients());
    start_stream(&mut world);
    world.clear_hub_sessions();
    assert_replies_are_refused(&mut world.hub);

    world.restart_hub();
    commit_on_hub(
        &mut world,
        vec![local_files(), internet()],
        configured_clients(),
    );
    assert_replies_are_refused(&mut world.hub);
    assert!(server_reaches(&mut world.hub, INTERNET_HOST));
    let connection = from_server_to(CLIENT).tcp((50_000, 22), SYN, 1, 0, b"");
    assert_eq!(world.hub.receive(DMZ, connection), REFUSED);

    let allow_all = Firewall::new(vec![FirewallRule::new(
        10,
        Action::Allow,
        FlowMatch::default(),
        "",
    )]);
    let policy = policy_of(vec![local_files()]).with_firewall(allow_all);
    commit(&mut world.hub, policy, configured_clients());
    assert_replies_are_refused(&mut world.hub);
    world.run_for_ms(1_500);
    assert_eq!(
        payload_of(&single_frame(world.send_from_server(reply()))),
        SECRET
    );
}

#[test]
fn hub_that_knows_no_client_sends_no_possible_reply_to_the_wan() {
    let mut world = sites_with_internet(unknown_clients());
    start_stream(&mut world);
    world.restart_hub();
    commit_on_hub(
        &mut world,
        vec![local_files(), internet()],
        unknown_clients(),
    );
    assert_replies_are_refused(&mut world.hub);
    world.run_for_ms(1_500);
    single_frame(world.send_from_server(reply()));
    assert!(!server_reaches(&mut world.hub, INTERNET_HOST));
    let connection = from_server_to(INTERNET_HOST).tcp((50_000, 22), SYN, 1, 0, b"");
    world.hub.assert_forwarded(DMZ, connection);
}

#[test]
fn peer_opens_no_encrypted_session_from_an_unknown_network() {
    let mut world = sites_with_internet(SiteNetworks {
        peer_clients: Some(addresses("198.18.9.0/24")),
        ..configured_clients()
    });
    let request = client_to_server().udp(CLIENT_PORT, 19, SECRET);
    assert!(world.send_from_client(request).is_empty());
    assert!(world.hub.drop_count(DropReason::PeerClaimDenied) > 0);
}

#[test]
fn commit_that_encrypts_a_service_ends_its_clear_sessions_and_their_offload() {
    let mut world = sites_with_internet(configured_clients());
    let encrypted = world.hub.topology.plan.clone();
    world.sites.payload_secrets.clear();
    let svr_peers = world.sites.hub_plan().svr_peers;
    world.hub.reconfigure(Plan {
        svr_peers,
        site_networks: Arc::default(),
        ..encrypted.clone()
    });
    world.hub.start_batch();
    let from_wan = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, CLIENT, DMZ_HOST).udp(
        CLIENT_PORT,
        19,
        b"clear",
    );
    for _ in 0..20 {
        assert_eq!(world.hub.receive(WAN, from_wan.clone()), Ok(Outcome::Sent));
        assert_eq!(world.hub.receive(DMZ, reply()), Ok(Outcome::Sent));
    }
    assert!(server_reaches(&mut world.hub, CLIENT));
    let offloaded = world.hub.take_offloaded_flows();
    assert!(!offloaded.is_empty());

    world.hub.reconfigure(encrypted);
    world.hub.start_batch();
    world.hub.revalidate();
    assert_eq!(world.hub.session_count(), 0);
    assert!(
        offloaded
            .iter()
            .all(|it| world.hub.outbox.evicted_flows.contains(&it.ingress_key))
    );
    assert_eq!(world.hub.receive(WAN, from_wan), REFUSED);
    assert_replies_are_refused(&mut world.hub);
}

#[test]
fn decrypted_packets_wait_for_a_withdrawn_route_with_or_without_source_nat() {
    for has_source_nat in [true, false] {
        let mut world = sites_with_internet(configured_clients());
        let mut plan = world.hub.topology.plan.clone();
        plan.interfaces[1].is_source_nat_enabled = has_source_nat;
        world.hub.reconfigure(plan);
        let request = |port| frame_from_client(ROUTED_SERVER).udp(port, 19, SECRET);
        let inner_route = [(ROUTED_SERVERS, 3, DMZ_HOST)];
        learn_routes(&mut world.hub, &inner_route);
        single_frame(world.send_from_client(request(CLIENT_PORT)));

        for (port, routes) in [
            (1, &[][..]),
            (2, &[("198.18.0.0/16", 2, GATEWAY)]),
            (3, &[(ROUTED_SERVERS, 2, GATEWAY)]),
        ] {
            learn_routes(&mut world.hub, routes);
            let before = world.hub.drop_count(DropReason::EncryptionRequired);
            assert!(world.send_from_client(request(CLIENT_PORT)).is_empty());
            assert!(
                world
                    .send_from_client(request(CLIENT_PORT + port))
                    .is_empty()
            );
            assert!(world.hub.drop_count(DropReason::EncryptionRequired) > before);
            assert_eq!(
                world
                    .hub
                    .receive(DMZ, from_server_to(ROUTED_SERVER).udp(1, 19, SECRET)),
                REFUSED
            );
            assert!(world.hub.session_count() == 1 && world.received_by_client.is_empty());
        }
        learn_routes(&mut world.hub, &inner_route);
        single_frame(world.send_from_client(request(CLIENT_PORT)));
    }
}

#[test]
fn hub_passes_a_peers_flow_to_the_wan_unless_its_destination_is_private() {
    for routing in [ServiceRouting::Fib, via_wan_next_hop()] {
        for (host, is_passed) in [(INTERNET_HOST, true), (ROUTED_SERVER, false)] {
            let mut world = sites_with_internet(configured_clients());
            let remote = files(&["0.0.0.0/0"], ServiceRouting::SvrPeers(to_peer("hub")));
            commit(
                &mut world.branch,
                policy_of(vec![remote]),
                SiteNetworks::default(),
            );
            let local = files(&["0.0.0.0/0"], routing.clone());
            commit_on_hub(&mut world, vec![local], configured_clients());
            world.send_from_client(frame_from_client(host).udp(
                CLIENT_PORT,
                19,
                b"for the Internet",
            ));
            let mut from_hub = world.svr_session_frames.iter().filter(|it| !it.to_hub);
            assert_eq!(
                from_hub.any(|it| payload_of(&it.frame) == b"for the Internet"),
                is_passed
            );
        }
    }
}

#[test]
fn clients_packets_stay_off_the_uplink_without_peer_or_route() {
    let mut world = sites_with_internet(configured_clients());
    world.drop_filter = Box::new(|_| true);
    world.run_for_ms(1_000);
    let networks = SiteNetworks::clone(&world.branch.topology.plan.site_networks);
    let with_fallback = |local| {
        let order = PeerAndLocalOrder {
            peer_priority: 1,
            fib_priority: 100,
            ..PeerAndLocalOrder::default()
        };
        let peers = PeerRoutes::new(&to_peer("hub"), |_| &[], order);
        policy_of(vec![files(&[SERVERS], local), internet()])
            .with_peer_routes([("files".into(), peers)].into())
    };
    let unrouted = ServiceRouting::ServiceRoutes(session::policy::ServiceRouteSet::default());
    let policies = vec![
        Policy::clone(&world.branch.topology.plan.policy),
        policy_of(vec![files(&[SERVERS], unrouted), internet()]),
        with_fallback(ServiceRouting::Fib),
        with_fallback(via_wan_next_hop()),
    ];
    for policy in policies {
        commit(&mut world.branch, policy, networks.clone());
        let client = client_to_server();
        for frame in [
            client.udp(CLIENT_PORT, 19, SECRET),
            client.echo(true, 7, SECRET),
            client.ip_frame(47, SECRET),
        ] {
            assert!(world.branch.receive(LAN, frame).is_err());
            world.deliver_all();
        }
        world.branch.assert_forwarded(
            LAN,
            frame_from_client(INTERNET_HOST).udp(CLIENT_PORT, 53, b"query"),
        );
    }
}

#[test]
fn replies_that_match_an_unencrypted_service_to_the_peer_are_tunnelled() {
    let mut world = sites_with_internet(configured_clients());
    let clients = |routing| ServiceInput {
        routing,
        ..public_service("192.0.2.0/24", Vec::new())
    };
    let to_branch = clients(ServiceRouting::SvrPeers(to_peer("branch")));
    commit_on_hub(
        &mut world,
        vec![local_files(), to_branch],
        configured_clients(),
    );
    commit(
        &mut world.branch,
        policy_of(vec![clients(ServiceRouting::Fib)]),
        SiteNetworks::default(),
    );
    assert_eq!(
        payload_of(&single_frame(world.send_from_server(reply()))),
        SECRET
    );
    let segment = from_server_to(CLIENT).tcp((443, CLIENT_PORT), ACK, 900, 100, SECRET);
    assert_eq!(world.hub.receive(DMZ, segment), REFUSED);
    single_frame(world.send_from_server(from_server_to(CLIENT).tcp((50_000, 22), SYN, 1, 0, b"")));
}

#[test]
fn one_armed_router_forwards_no_icmp_about_an_encrypted_service() {
    let mut world = sites_with_internet(configured_clients());
    let mut plan = world.hub.topology.plan.clone();
    plan.interfaces[1].is_source_nat_enabled = false;
    plan.interfaces[1].tenant = Some("staff".into());
    world.hub.reconfigure(plan);
    commit_on_hub(
        &mut world,
        vec![files(&["203.0.113.9/32"], ServiceRouting::Fib), internet()],
        unknown_clients(),
    );
    let server = FrameBuilder::new(CLIENT_MAC, WAN_VIRTUAL_MAC, SERVER, CLIENT);
    let error = server.icmp(
        3,
        3,
        &icmp_error_body(&frame_from_client(SERVER).udp(CLIENT_PORT, 19, SECRET)),
    );
    for frame in [error, server.echo(false, 7, SECRET)] {
        assert_eq!(world.hub.receive(WAN, frame), REFUSED);
    }
}

#[test]
fn routers_own_traffic_reaches_the_internet_and_leased_resolvers_but_no_encrypted_service() {
    let mut branch = sites_with_internet(configured_clients()).branch;
    let send = |branch: &mut TestBench, (from, to), ports: (u16, u16)| {
        let mac = MacAddr::PUNT_INTERFACE;
        let input = InputFrame {
            ingress: LAN,
            frame: &mut FrameBuilder::new(mac, mac, from, to).udp(ports.0, ports.1, b"query"),
            offload: Offload::None,
            stage: PipelineStage::Outbound(LocalFlowOrigin {
                service: PuntService::Dns,
                uplink: None,
            }),
        };
        let outcome = branch.shards[0].process(input, &mut branch.outbox);
        branch.deliver_hand_overs().unwrap_or(outcome)
    };
    let (forwarder, query) = ("198.19.239.253", (50_000, 53));
    assert_eq!(
        send(&mut branch, (forwarder, INTERNET_HOST), query),
        Ok(Outcome::Sent)
    );
    assert_eq!(send(&mut branch, (forwarder, DMZ_HOST), query), REFUSED);
    assert_eq!(
        send(&mut branch, (LAN_GATEWAY_IP, DMZ_HOST), (67, 67)),
        REFUSED
    );

    let mut plan = branch.topology.plan.clone();
    plan.interfaces[1].dhcp_dns_resolvers = vec![DMZ_HOST.parse().unwrap()];
    branch.reconfigure(plan);
    assert_eq!(
        send(&mut branch, (forwarder, DMZ_HOST), query),
        Ok(Outcome::Sent)
    );
}

/// The conditions that match only the server's datagrams to `host` between these ports.
fn datagram_match(host: &str, (from, to): (u16, u16)) -> FlowMatch {
    let mut flow = FlowMatch::default();
    let only = |value: u128| Arc::new(RangeSet::from((value, value)));
    flow.source
        .include
        .push(Arc::new(addresses(&format!("{DMZ_HOST}/32"))));
    flow.destination
        .include
        .push(Arc::new(addresses(&format!("{host}/32"))));
    flow.source_port.include.push(only(from.into()));
    flow.transport
        .include
        .push(only(transport_key(Protocol::UDP, to)));
    flow
}

#[test]
fn policy_analysis_and_pipeline_refuse_the_same_flows() {
    let mut world = sites_with_internet(configured_clients());
    let port_19 = ServiceInput {
        transports: vec![Transport {
            protocol: Protocol::UDP,
            ports: 19..=19,
        }],
        ..local_files()
    };
    let networks = SiteNetworks {
        private: addresses(ROUTED_SERVERS),
        ..configured_clients()
    };
    commit_on_hub(&mut world, vec![port_19, internet()], networks);
    let input = AnalysisInput {
        topology: Topology::new(world.hub.topology.plan.clone(), &[SERVER_MAC; 3]),
        routing: Routing::default(),
        peer_node_addresses: RangeSet::default(),
        local_services: Vec::new(),
        dynamic_route_interfaces: Vec::new(),
        distinguishes_egresses: false,
    };
    let mut analysis = PolicyAnalyzer::default();
    let reach = analysis.analyze(&input);
    for (host, (from, to), is_allowed) in [
        (CLIENT, (19, 20), false),
        (CLIENT, (20, 19), true),
        (INTERNET_HOST, (19, 20), true),
        (ROUTED_SERVER, (20, 19), false),
        (ROUTED_SERVER, (20, 20), false),
    ] {
        let outcome = world
            .hub
            .receive(DMZ, from_server_to(host).udp(from, to, b""));
        assert_eq!(
            outcome,
            if is_allowed {
                Ok(Outcome::Sent)
            } else {
                REFUSED
            }
        );
        let flow = datagram_match(host, (from, to));
        let expected = if is_allowed {
            ExpectedDelivery::Always
        } else {
            ExpectedDelivery::Never
        };
        let assertion = Assertion {
            conditions: flow,
            expectation: expected,
            includes_router: false,
        };
        let results = analysis.check_assertions(&reach, &[assertion]);
        assert_eq!(results, [AssertionResult::Holds], "{host} {from} {to}");
    }
}

#[test]
fn an_uplinks_subnet_does_not_take_the_addresses_of_another_site() {
    const CLASHING: &str = "203.0.113.0/24";
    let mut world = sites_with_internet(configured_clients());
    let prefixes = [CLASHING.parse().unwrap()];
    let peers = PeerRoutes::new(&to_peer("hub"), |_| &prefixes, PeerAndLocalOrder::default());
    let policy = policy_of(vec![files(&[CLASHING], ServiceRouting::Fib), internet()])
        .with_peer_routes([("files".into(), peers)].into());
    let networks = SiteNetworks {
        uplinks: [Giid(2)].into(),
        private: addresses(CLASHING),
        ..SiteNetworks::default()
    };
    commit(&mut world.branch, policy, networks);
    let request = frame_from_client(GATEWAY).udp(CLIENT_PORT, 19, SECRET);
    assert_eq!(world.branch.receive(LAN, request), Ok(Outcome::Sent));
    world.deliver_all();
    assert!(!world.svr_session_frames.is_empty());
}
