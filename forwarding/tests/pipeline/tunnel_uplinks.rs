//! The encrypted packets of a tunnel. The WAN is the preferred uplink, and the DMZ a second one without source NAT.

use std::sync::Arc;
use std::time::Duration;

use forwarding::model::plan::PortIndex;
use forwarding::{Encapsulation, InterfacePlan, Outcome, Plan, TunnelPlan, TunnelTransport};
use session::policy::{Action, FirewallRule, FlowMatch};
use types::{DropReason, Endpoint, ForwardingState, Giid, GroupId, MacAddr};

use crate::multi_wan::mark_paths_failed;
use crate::support::frames::{FrameBuilder, UDP, icmp_error_body};
use crate::support::plan::fib_with_routes;
use crate::support::rules::{
    UNROUTED_HOST as REMOTE, multi_wan_rules, public_service, uplink_route,
};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_HOST_V6, DMZ_MAC, LAN, LAN_GATEWAY_IP,
    SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client,
    frame_from_server, source_port,
};

pub(crate) const INNER: Giid = Giid(4);
const OUTER: PortIndex = PortIndex(4);
const PORT: u16 = 51_820;
const ESP: u8 = 50;
const PROGRAM: &str = "198.19.240.3";
const PROGRAM_V6: &str = "2001:db8:ffff:ffff::3";
const SECOND_IP: &str = "198.51.100.1";
const SECOND_IPV6: &str = "2001:db8:3::1";

pub(crate) fn wireguard(endpoint_ports: &[u16]) -> TunnelTransport {
    let endpoints = endpoint_ports
        .iter()
        .map(|it| Endpoint::new(REMOTE.parse().unwrap(), *it));
    TunnelTransport::Translated {
        protocol: types::Protocol::UDP,
        port: PORT,
        endpoints: endpoints.collect(),
    }
}

fn ipsec(remote: Option<&str>) -> TunnelTransport {
    TunnelTransport::Ipsec {
        local_address: None,
        remote_addresses: remote.map(|it| vec![it.parse().unwrap()]),
    }
}

pub(crate) fn add_tunnel(plan: &mut Plan, transport: TunnelTransport, uplinks: Option<&[u16]>) {
    let link = |giid, device: &str| InterfacePlan {
        giid,
        name: "vpn".into(),
        device: device.to_owned(),
        encapsulation: Encapsulation::PointToPoint,
        ..InterfacePlan::default()
    };
    let uplinks = uplinks.map(|it| it.iter().copied().map(Giid).collect());
    let tunnel = TunnelPlan {
        inner: INNER,
        uplinks,
        transport,
    };
    plan.interfaces.extend([
        InterfacePlan {
            is_tunnel: true,
            shared: true,
            ..link(INNER, "fake-inner")
        },
        InterfacePlan {
            outer_link_of: Some(Arc::new(tunnel)),
            ..link(Giid(5), "fake-outer")
        },
    ]);
}

fn commit(bench: &mut TestBench, edit: impl FnOnce(&mut Plan)) {
    let mut plan = bench.topology.plan.clone();
    edit(&mut plan);
    bench.reconfigure(plan);
    bench.revalidate();
}

fn multi_wan_router() -> TestBench {
    let routes = vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 2, 1)];
    let mut bench =
        TestBench::with_rules(vec![public_service("0.0.0.0/0", routes)], multi_wan_rules());
    let mut neighbors = vec![
        (1, CLIENT, CLIENT_MAC),
        (2, SERVER, SERVER_MAC),
        (3, DMZ_HOST, DMZ_MAC),
        (3, DMZ_HOST_V6, DMZ_MAC),
    ];
    neighbors
        .extend([PROGRAM, PROGRAM_V6, SOURCE_NAT_IP].map(|it| (5, it, MacAddr::PUNT_INTERFACE)));
    bench.set_neighbors(&neighbors);
    bench.start_batch();
    bench
}

fn router_with(transport: TunnelTransport, uplinks: Option<&[u16]>) -> TestBench {
    let mut bench = multi_wan_router();
    commit(&mut bench, |plan| add_tunnel(plan, transport, uplinks));
    bench
}

fn on_link(src: &str, dst: &str) -> FrameBuilder {
    FrameBuilder::new(MacAddr::PUNT_INTERFACE, MacAddr::PUNT_INTERFACE, src, dst)
}

fn from_remote(uplink: PortIndex) -> FrameBuilder {
    if uplink == WAN {
        FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, REMOTE, SOURCE_NAT_IP)
    } else {
        FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, REMOTE, SECOND_IP)
    }
}

fn to_remote(uplink: PortIndex) -> FrameBuilder {
    let it = from_remote(uplink);
    FrameBuilder::new(it.dst_mac, it.src_mac, &it.dst.to_string(), REMOTE).ttl(63)
}

fn egress_of(
    bench: &mut TestBench,
    ingress: PortIndex,
    frame: Vec<u8>,
) -> Result<PortIndex, DropReason> {
    bench
        .receive(ingress, frame)
        .map(|_| bench.take_single_sent_frame().0)
}

fn client_sends(
    bench: &mut TestBench,
    uplink: PortIndex,
    port: u16,
) -> Result<PortIndex, DropReason> {
    egress_of(bench, uplink, from_remote(uplink).udp(port, PORT, b"in"))
}

/// Sends a WireGuard packet to `port` of the remote end, checks its translation, and returns its uplink.
fn program_sends(bench: &mut TestBench, port: u16) -> Result<PortIndex, DropReason> {
    bench.receive(OUTER, on_link(PROGRAM, REMOTE).udp(PORT, port, b"out"))?;
    let (uplink, frame) = bench.take_single_sent_frame();
    assert_eq!(frame, to_remote(uplink).udp(PORT, port, b"out"));
    Ok(uplink)
}

#[test]
fn replies_leave_by_the_uplink_of_each_client_on_both_nodes() {
    let mut first = router_with(wireguard(&[]), None);
    let clients = || (4_000..4_016).zip([WAN, DMZ].into_iter().cycle());
    for (port, uplink) in clients() {
        assert_eq!(client_sends(&mut first, uplink, port), Ok(OUTER));
        assert_eq!(program_sends(&mut first, port), Ok(uplink));
        assert_eq!(client_sends(&mut first, uplink, port), Ok(OUTER));
    }
    let mut second = first.peer_after_takeover();
    assert_eq!(second.take_offloaded_flows().len(), 32);
    for (port, uplink) in clients() {
        assert_eq!(program_sends(&mut second, port), Ok(uplink));
        assert_eq!(
            second.assert_forwarded(uplink, from_remote(uplink).udp(port, PORT, b"in")),
            on_link(REMOTE, PROGRAM).ttl(63).udp(port, PORT, b"in")
        );
    }
}

#[test]
fn session_follows_a_client_to_another_uplink_but_not_its_late_packets() {
    let mut bench = router_with(wireguard(&[]), None);
    assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN));
    bench.advance(Duration::from_secs(2));
    for uplink in [DMZ, WAN] {
        assert_eq!(client_sends(&mut bench, uplink, 4_000), Ok(OUTER));
        assert_eq!(program_sends(&mut bench, 4_000), Ok(DMZ));
    }
}

#[test]
fn configured_endpoint_moves_in_the_order_of_the_uplinks_and_returns() {
    for (uplinks, failed, [best, backup]) in [
        (None, (2, SERVER), [WAN, DMZ]),
        (Some([3, 2].as_slice()), (3, DMZ_HOST), [DMZ, WAN]),
        (Some([3].as_slice()), (3, DMZ_HOST), [DMZ, DMZ]),
    ] {
        let mut bench = router_with(wireguard(&[4_000]), uplinks);
        assert_eq!(program_sends(&mut bench, 4_000), Ok(best));
        mark_paths_failed(&mut bench, &[failed]);
        assert_eq!(program_sends(&mut bench, 4_000), Ok(backup));
        mark_paths_failed(&mut bench, &[]);
        assert_eq!(client_sends(&mut bench, backup, 4_000), Ok(OUTER));
        assert_eq!(program_sends(&mut bench, 4_000), Ok(best));
    }
}

#[test]
fn encrypted_packets_ignore_routes_into_tunnels() {
    for prefix in ["0.0.0.0/0", "128.0.0.0/1", "198.19.0.7/32"] {
        let mut bench = router_with(wireguard(&[]), None);
        commit(&mut bench, |plan| {
            plan.fib = Arc::new(fib_with_routes(&[(prefix, INNER.0, "169.254.10.1")]));
        });
        assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN), "{prefix}");
        assert_eq!(client_sends(&mut bench, WAN, 4_001), Ok(OUTER), "{prefix}");
    }
}

#[test]
fn port_is_open_only_on_the_listed_uplinks_and_not_to_forged_sources() {
    let mut bench = router_with(wireguard(&[]), Some(&[3]));
    assert_eq!(
        client_sends(&mut bench, WAN, 4_000),
        Err(DropReason::UnsolicitedInbound)
    );
    let mut bench = router_with(wireguard(&[]), None);
    assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN));
    for (src, dst, ports, reason) in [
        (
            CLIENT,
            SOURCE_NAT_IP,
            (4_000, PORT),
            DropReason::MartianSource,
        ),
        (
            REMOTE,
            LAN_GATEWAY_IP,
            (4_001, PORT),
            DropReason::UnsolicitedInbound,
        ),
    ] {
        let frame =
            FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, src, dst).udp(ports.0, ports.1, b"");
        assert_eq!(bench.receive(WAN, frame), Err(reason));
    }
    commit(&mut bench, |plan| {
        plan.fib = Arc::new(fib_with_routes(&[("0.0.0.0/0", 2, SERVER)]));
    });
    let forged = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, PROGRAM, REMOTE);
    assert_eq!(
        bench.receive(WAN, forged.udp(PORT, 4_000, b"")),
        Err(DropReason::MartianSource)
    );
}

#[test]
fn lan_client_reaches_the_port_on_the_public_address() {
    let mut bench = router_with(wireguard(&[]), None);
    for port in (4_000..4_008).chain(4_000..4_008) {
        assert_eq!(
            egress_of(
                &mut bench,
                LAN,
                frame_from_client(SOURCE_NAT_IP).udp(port, PORT, b"")
            ),
            Ok(OUTER)
        );
        let reply = bench.assert_forwarded(OUTER, on_link(PROGRAM, CLIENT).udp(PORT, port, b""));
        assert_eq!(
            reply[14..],
            on_link(SOURCE_NAT_IP, CLIENT).ttl(63).udp(PORT, port, b"")[14..]
        );
    }
}

#[test]
fn firewall_rule_cuts_off_an_established_peer_in_both_directions() {
    let mut bench = router_with(wireguard(&[]), None);
    assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN));
    bench.commit_firewall(vec![FirewallRule::new(
        1,
        Action::Drop,
        FlowMatch::default(),
        "",
    )]);
    let dropped = Err(Action::Drop.drop_reason().unwrap());
    assert_eq!(program_sends(&mut bench, 4_000), dropped);
    assert_eq!(client_sends(&mut bench, WAN, 4_000), dropped);
}

#[test]
fn outer_link_reaches_only_the_remote_end_from_the_ports_of_the_tunnel() {
    let mut bench = router_with(ipsec(Some(REMOTE)), None);
    let (to_peer, plaintext) = (
        on_link(SOURCE_NAT_IP, REMOTE),
        frame_from_client(REMOTE).udp(1, 2, b"secret"),
    );
    for frame in [
        to_peer.udp(501, 500, b""),
        to_peer.tcp((500, 500), 0x02, 1, 0, b""),
        to_peer.icmp(3, 1, &icmp_error_body(&plaintext)),
        on_link(SOURCE_NAT_IP, CLIENT).udp(500, 500, b""),
        on_link(SOURCE_NAT_IP, LAN_GATEWAY_IP).udp(500, 53, b""),
        on_link(CLIENT, REMOTE).ip_frame(ESP, b"outbound"),
    ] {
        assert_ne!(bench.receive(OUTER, frame), Ok(Outcome::Sent));
    }
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (0, 0)
    );
}

#[test]
fn standby_sends_nothing_even_on_an_unshared_uplink() {
    let mut bench = router_with(wireguard(&[]), Some(&[3]));
    assert_eq!(program_sends(&mut bench, 4_000), Ok(DMZ));
    bench.become_standby();
    for port in [4_000, 4_001] {
        assert_eq!(program_sends(&mut bench, port), Err(DropReason::Standby));
        assert_eq!(
            client_sends(&mut bench, DMZ, port),
            Err(DropReason::Standby)
        );
    }
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn packets_go_to_the_node_that_is_active_for_the_tunnel() {
    let mut bench = router_with(wireguard(&[]), None);
    commit(&mut bench, |plan| {
        plan.interfaces[OUTER.0].group = GroupId::Second;
    });
    bench.roles[GroupId::Second] = ForwardingState::default();
    bench.start_batch();
    assert_eq!(
        bench.receive(WAN, from_remote(WAN).udp(4_000, PORT, b"")),
        Ok(Outcome::SentToPeer)
    );
    assert_eq!(program_sends(&mut bench, 4_000), Err(DropReason::Standby));
}

#[test]
fn ipsec_is_untranslated_and_offloaded_beside_the_pass_through_of_a_host() {
    for remote in [Some(REMOTE), None] {
        let mut first = router_with(ipsec(remote), None);
        first.assert_forwarded(LAN, frame_from_client(SERVER).ip_frame(ESP, b"outbound"));
        let ike = source_port(
            &first.assert_forwarded(LAN, frame_from_client(SERVER).udp(4_500, 4_500, b"")),
        );
        assert_ne!(ike, 4_500);
        let kinds: [fn(FrameBuilder) -> Vec<u8>; 2] = [
            |it| it.udp(500, 500, b"ike"),
            |it| it.ip_frame(ESP, b"some esp"),
        ];
        let exchange = |bench: &mut TestBench| {
            for build in kinds {
                assert_eq!(
                    bench.assert_forwarded(OUTER, build(on_link(SOURCE_NAT_IP, REMOTE))),
                    build(to_remote(WAN))
                );
                assert_eq!(
                    bench.assert_forwarded(WAN, build(from_remote(WAN))),
                    build(on_link(REMOTE, SOURCE_NAT_IP).ttl(63))
                );
            }
            for reply in [
                frame_from_server().ip_frame(ESP, b"some esp"),
                frame_from_server().udp(4_500, ike, b""),
            ] {
                assert_eq!(egress_of(bench, WAN, reply), Ok(LAN));
            }
        };
        exchange(&mut first);
        let mut second = first.peer_after_takeover();
        assert_eq!(second.take_offloaded_flows().len(), 8);
        exchange(&mut second);
    }
}

#[test]
fn new_tunnel_takes_its_ports_from_the_sessions_of_hosts() {
    let mut bench = multi_wan_router();
    let host = frame_from_client(REMOTE).udp(PORT, 4_000, b"");
    assert_eq!(
        source_port(&bench.assert_forwarded(LAN, host.clone())),
        PORT
    );
    commit(&mut bench, |plan| add_tunnel(plan, wireguard(&[]), None));
    assert_ne!(source_port(&bench.assert_forwarded(LAN, host)), PORT);
    assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN));
    assert_eq!(client_sends(&mut bench, WAN, 4_000), Ok(OUTER));
    commit(&mut bench, |plan| plan.interfaces.truncate(3));
    assert_eq!(
        client_sends(&mut bench, WAN, 4_000),
        Err(DropReason::UnsolicitedInbound)
    );

    let host = frame_from_client(REMOTE).ip_frame(ESP, b"outbound");
    bench.assert_forwarded(LAN, host.clone());
    commit(&mut bench, |plan| {
        add_tunnel(plan, ipsec(Some(REMOTE)), None);
    });
    assert_eq!(bench.receive(LAN, host), Err(DropReason::NatConflict));
}

#[test]
fn fragments_pass_in_both_directions_and_families() {
    let mut bench = router_with(wireguard(&[]), None);
    for (remote, public, program) in [
        (REMOTE, SECOND_IP, PROGRAM),
        (DMZ_HOST_V6, SECOND_IPV6, PROGRAM_V6),
    ] {
        let inbound = (
            DMZ,
            FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, remote, public),
            on_link(remote, program),
        );
        let outbound = (OUTER, on_link(program, remote), on_link(public, remote));
        for (ingress, arriving, leaving) in [inbound.clone(), outbound, inbound] {
            let [before, after] =
                [&arriving, &leaving].map(|it| it.udp_datagram(PORT, PORT, &[7; 24]));
            for (offset, part) in [(0, 0..16), (16, 16..32)] {
                let fragment = arriving
                    .clone()
                    .fragment(offset, offset == 0)
                    .ip_frame(UDP, &before[part.clone()]);
                assert!(
                    bench
                        .assert_forwarded(ingress, fragment)
                        .ends_with(&after[part])
                );
            }
        }
    }
}

#[test]
fn vpn_program_learns_the_mtu_of_the_uplink_and_of_the_path() {
    let mut bench = router_with(ipsec(Some(REMOTE)), None);
    let large = on_link(SECOND_IP, REMOTE);
    assert_eq!(
        bench.receive(OUTER, large.ip_frame(ESP, &[7; 1_200])),
        Ok(Outcome::Sent)
    );
    assert_eq!(bench.take_sent_frames().len(), 2);
    assert_eq!(
        bench.receive(OUTER, large.dont_fragment().ip_frame(ESP, &[7; 1_200])),
        Err(DropReason::TooBig)
    );
    let (port, error) = bench.take_single_sent_frame();
    assert_eq!((port, [error[34], error[35]]), (OUTER, [3, 4]));
    assert_eq!(error[40..42], 1_000_u16.to_be_bytes());

    let mut bench = router_with(wireguard(&[]), None);
    let sent = bench.assert_forwarded(OUTER, on_link(PROGRAM, REMOTE).udp(PORT, 4_000, b""));
    let original = on_link(PROGRAM, REMOTE).ttl(63).udp(PORT, 4_000, b"");
    assert_eq!(
        bench.assert_forwarded(WAN, frame_from_server().icmp(3, 4, &icmp_error_body(&sent))),
        on_link(SERVER, PROGRAM)
            .ttl(63)
            .icmp(3, 4, &icmp_error_body(&original))
    );
}

#[test]
fn flood_leaves_room_for_peers_and_hosts_even_if_the_program_answers_it() {
    let mut bench = router_with(wireguard(&[]), None);
    assert_eq!(program_sends(&mut bench, 4_000), Ok(WAN));
    let passed = (10_000..30_000)
        .filter(|it| client_sends(&mut bench, WAN, *it).is_ok())
        .count();
    assert!((2_000..=8_000).contains(&passed), "{passed}");
    assert_eq!(bench.session_count(), 1);
    assert_eq!(client_sends(&mut bench, WAN, 4_000), Ok(OUTER));
    assert_eq!(
        egress_of(&mut bench, WAN, frame_from_server().udp(4_000, PORT, b"")),
        Ok(OUTER)
    );
    for port in 10_000..12_000 {
        bench.assert_forwarded(OUTER, on_link(PROGRAM, REMOTE).udp(PORT, port, b""));
    }
    assert!(
        bench.session_count() < 200,
        "{} of 1000",
        bench.session_count()
    );
}
