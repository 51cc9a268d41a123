//! Tests of a WAN interface with PPPoE.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use forwarding::io::port::VnetHeader;
use forwarding::{
    Capture, CaptureOptions, Encapsulation, FabricLink, FabricPlan, NextHopLiveness, Plan,
    ProbeTarget, PuntService, Routing,
};
use types::{DropReason, Giid, Hop, MacAddr, NodeId, VlanId};
use wire::pppoe::Session;

use super::fake_devices::FakeDevices;
use super::node::Node;
use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP, WAN_VIRTUAL_MAC,
    frame_from_client, frame_from_server, plan,
};

const WAN: Giid = Giid(2);
const SESSION: Session = Session {
    id: 0x1234,
    concentrator: SERVER_MAC,
    magic_number: 1,
};
const LCP_ECHO_REQUEST: [u8; 10] = [0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 2];

fn pppoe_plan(node: u8, session: Option<Session>, vlan: u16) -> Plan {
    let mut plan = plan(NodeId(node), 1);
    let wan = &mut plan.interfaces[1];
    (wan.encapsulation, wan.vlan) = (Encapsulation::Pppoe(session), VlanId(vlan));
    wan.requested_pppoe_mtu = Some(wan.mtu);
    wan.is_ipv6_client = true;
    wan.virtual_mac_v6 = wan.virtual_mac_v4;
    plan
}

async fn active_node(vlan: u16) -> Node {
    let node = Node::start_with_plan(FakeDevices::new(), pppoe_plan(1, Some(SESSION), vlan));
    let client = types::NeighborRecord {
        interface: Giid(1),
        ip: CLIENT.parse().unwrap(),
        mac: CLIENT_MAC,
    };
    node.handle
        .replication()
        .install_neighbors(vec![client])
        .await
        .unwrap();
    node.wait_until("the client is known", || {
        node.handle.status().neighbors() == [client]
    })
    .await;
    node.epoch_fence.open(EPOCH);
    node
}

fn session_frame(src: MacAddr, dst: MacAddr, ppp: &[u8]) -> Vec<u8> {
    let header = [
        0x8864,
        0x1100,
        SESSION.id,
        u16::try_from(ppp.len()).unwrap(),
    ];
    [
        &dst.0,
        &src.0,
        header.map(u16::to_be_bytes).as_flattened(),
        ppp,
    ]
    .concat()
}

/// Returns the IP `frame` as a session frame on `vlan`.
fn in_session(frame: &[u8], vlan: u16) -> Vec<u8> {
    let (header, packet) = wire::ethernet::Header::parse(frame).unwrap();
    let protocol = if packet[0] >> 4 == 4 { 0x21 } else { 0x57 };
    let frame = session_frame(header.src, header.dst, &[&[0, protocol], packet].concat());
    let mut tagged = Vec::new();
    wire::vlan::push(&mut tagged, &frame, VlanId(vlan));
    tagged
}

fn frame_to_server() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER)
}

fn request() -> Vec<u8> {
    frame_from_client(SERVER).udp(40_000, 53, b"question")
}

/// Waits for `count` frames on the line. Unlike `Node::next_frame`, this ignores nothing.
async fn frames_on_line(node: &Node, count: usize) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    node.wait_until("frames on the line", || {
        frames.extend(node.devices.wire("fake-wan").take_frames_sent_by_port());
        frames.len() >= count
    })
    .await;
    assert_eq!(frames.len(), count, "{frames:02x?}");
    frames
}

#[tokio::test]
async fn translated_flow_crosses_the_session_without_arp() {
    for vlan in [0, 7] {
        let node = active_node(vlan).await;
        assert!(node.devices.wire("fake-lan").send_to_port(request()));
        let left = frames_on_line(&node, 1).await.remove(0);
        let port = u16::from_be_bytes(*left[left.len() - 16..].first_chunk().unwrap());
        assert_eq!(
            left,
            in_session(&frame_to_server().ttl(63).udp(port, 53, b"question"), vlan)
        );

        let mut answer = in_session(&frame_from_server().udp(53, port, b"!"), vlan);
        answer.resize(64, 0xee);
        let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
        assert_eq!(
            node.forward("fake-wan", answer, "fake-lan").await,
            expected.udp(53, 40_000, b"!")
        );
        node.stop().await;
    }
}

#[tokio::test]
async fn mtu_is_that_of_the_device_less_the_header() {
    let node = active_node(0).await;
    let full = frame_from_client(SERVER)
        .dont_fragment()
        .udp(40_000, 53, &[0; 1_472]);
    let error = node.forward("fake-lan", full.clone(), "fake-lan").await;
    assert_eq!(
        (&error[34..36], &error[40..42]),
        (&[3, 4][..], &1_492_u16.to_be_bytes()[..])
    );
    let fragmentable = frame_from_client(SERVER).udp(40_000, 53, &[0; 1_472]);
    assert!(node.devices.wire("fake-lan").send_to_port(fragmentable));
    assert_eq!(frames_on_line(&node, 2).await[0].len(), 1_514);

    let requested = || {
        node.handle.punt().topology().interfaces[1]
            .plan
            .requested_pppoe_mtu
    };
    assert_eq!(requested(), Some(1_492));
    node.devices.set_mtu("fake-wan", 1_508);
    assert!(node.handle.config().refresh_devices().await.unwrap());
    assert_eq!(requested(), Some(1_500));
    // The reply shows that the session processor has taken the new plan from its queue.
    node.session_ids().await;
    assert_eq!(
        node.forward("fake-lan", full, "fake-wan").await.len(),
        1_522
    );
    node.stop().await;
}

#[tokio::test]
async fn gso_frame_is_segmented_before_encapsulation() {
    let node = active_node(0).await;
    let segment = |seq, data: &[u8]| {
        frame_to_server()
            .dont_fragment()
            .tcp((22, 40_000), 0x10, seq, 1, data)
    };
    let header = [u16::from_ne_bytes([1, 1]), 54, 1_000, 34, 16].map(u16::to_ne_bytes);
    let offload = VnetHeader::from_bytes(header.as_flattened().try_into().unwrap()).offload();
    node.handle
        .punt()
        .route_and_send(&segment(0, &[7; 2_500]), offload);
    for (frame, (seq, length)) in
        frames_on_line(&node, 3)
            .await
            .iter()
            .zip([(0, 1_000), (1_000, 1_000), (2_000, 500)])
    {
        let expected = in_session(&segment(seq, &vec![7; length]), 0);
        // The IP identification and header checksum are in between.
        assert_eq!(
            (&frame[..26], &frame[34..]),
            (&expected[..26], &expected[34..])
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn frames_outside_the_session_are_counted_drops() {
    let node = active_node(0).await;
    let plain = frame_from_server().echo(true, 1, b"ping");
    let changed = |at: usize, value| {
        let mut frame = in_session(&plain, 0);
        frame[at] = value;
        frame
    };
    let arp = arp_frame(
        1,
        MacAddr::BROADCAST,
        (SERVER_MAC, SERVER),
        (MacAddr::ZERO, SOURCE_NAT_IP),
    );
    for (what, frame, reason) in [
        ("plain IP", plain.clone(), DropReason::PppoeUnexpected),
        ("ARP", arp, DropReason::PppoeUnexpected),
        ("destination", changed(5, 0xee), DropReason::NotForUs),
        ("sender", changed(11, 0xee), DropReason::PppoeUnexpected),
        ("version", changed(14, 0x21), DropReason::Malformed),
        ("session", changed(17, 0), DropReason::PppoeUnexpected),
        ("too long", changed(18, 1), DropReason::Malformed),
        ("too short", changed(19, 30), DropReason::Malformed),
        ("empty", changed(19, 0), DropReason::Malformed),
    ] {
        let before = node.drop_count(reason);
        assert!(node.devices.wire("fake-wan").send_to_port(frame));
        node.wait_until(what, || node.drop_count(reason) == before + 1)
            .await;
    }
    frames_on_line(&node, 0).await;
    node.stop().await;
}

#[tokio::test]
async fn flood_from_other_senders_does_not_displace_the_sessions_echo() {
    let node = active_node(0).await;
    let mut client = node
        .handle
        .punt()
        .subscribe_to_local_packets(PuntService::Pppoe);
    client.accept_all();
    let echo = |src| session_frame(src, WAN_VIRTUAL_MAC, &LCP_ECHO_REQUEST);
    let others = (0..3_000_u16)
        .map(u16::to_be_bytes)
        .map(|[a, b]| MacAddr([6, 0, 0, 0, a, b]));
    for sender in others.chain([SERVER_MAC; 100]) {
        assert!(node.devices.wire("fake-wan").send_to_port(echo(sender)));
    }
    let mut echoes = 0;
    node.wait_until("all echoes of the session", || {
        echoes += std::iter::from_fn(|| client.try_next())
            .filter(|it| it.frame == echo(SERVER_MAC))
            .count();
        echoes == 100
    })
    .await;
    assert!(node.drop_count(DropReason::PuntRateLimited) > 0);
    node.stop().await;
}

#[tokio::test]
async fn ipv6_client_exchanges_multicast_in_the_session() {
    let node = active_node(0).await;
    let mut client = node
        .handle
        .punt()
        .subscribe_to_local_packets(PuntService::Ipv6Client);
    client.accept_all();
    let advertisement = |dst| {
        FrameBuilder::new(SERVER_MAC, dst, "fe80::9", "ff02::1")
            .ttl(255)
            .icmp(134, 0, &[0; 12])
    };
    assert!(
        node.devices
            .wire("fake-wan")
            .send_to_port(in_session(&advertisement(WAN_VIRTUAL_MAC), 0))
    );
    let expected = advertisement(MacAddr([0x33, 0x33, 0, 0, 0, 1]));
    node.wait_until("the advertisement", || {
        client.try_next().is_some_and(|it| it.frame == expected)
    })
    .await;

    let solicit = |dst| {
        FrameBuilder::new(WAN_VIRTUAL_MAC, dst, "fe80::1", "ff02::1:2").udp(546, 547, &[1, 0, 0, 1])
    };
    node.handle
        .punt()
        .send_frame(WAN, &solicit(MacAddr([0x33, 0x33, 0, 1, 0, 2])));
    assert_eq!(
        frames_on_line(&node, 1).await,
        [in_session(&solicit(SERVER_MAC), 0)]
    );
    node.stop().await;
}

#[tokio::test]
async fn capture_omits_the_pap_password() {
    let node = active_node(0).await;
    let options = CaptureOptions {
        filter: wire::capture::Filter::default(),
        interface: Some(WAN),
        only_dropped: false,
        as_text: false,
        snap_length: 2_000,
        max_packets: 2,
        max_bytes: 10_000,
        duration: Duration::from_secs(10),
    };
    let capture = Capture::start(&node.handle, options).unwrap();
    let pap = session_frame(
        WAN_VIRTUAL_MAC,
        SERVER_MAC,
        b"\xc0\x23\x01\x01\x00\x10\x04user\x06secret",
    );
    node.handle.punt().send_frame(WAN, &pap);
    assert_eq!(frames_on_line(&node, 1).await[0], pap);
    node.forward("fake-lan", request(), "fake-wan").await;
    let contains = |file: &[u8], part: &[u8]| file.windows(part.len()).any(|it| it == part);
    let mut file = Vec::new();
    node.wait_until("both frames are captured", || {
        file.extend(capture.read(10_000).0);
        contains(&file, b"question")
    })
    .await;
    assert!(contains(&file, &pap[..26]) && !contains(&file, b"secret"));
    node.stop().await;
}

#[tokio::test]
async fn gateway_is_live_while_the_session_exists_and_only_the_active_node_probes() {
    let node = Node::start_with_plan(FakeDevices::new(), pppoe_plan(1, Some(SESSION), 0));
    let (address, routes) = (SERVER.parse().unwrap(), node.handle.routes());
    let hop = Hop {
        interface: WAN,
        neighbor: address,
    };
    let next_hops = Arc::new(NextHopLiveness {
        probed_gateways: [hop].into(),
        probe_interval_s_by_target: [(ProbeTarget { address, hop }, 60)].into(),
        ..NextHopLiveness::default()
    });
    routes.publish(Routing {
        next_hops,
        ..Routing::default()
    });
    node.wait_until("the gateway is live", || {
        routes.responsive_gateways().contains(&hop)
    })
    .await;
    node.handle.punt().send_frame(
        WAN,
        &session_frame(WAN_VIRTUAL_MAC, SERVER_MAC, &LCP_ECHO_REQUEST),
    );
    node.wait_until("the standby drops its frame", || {
        node.drop_count(DropReason::Standby) == 1
    })
    .await;
    frames_on_line(&node, 0).await;

    node.epoch_fence.open(EPOCH);
    let probe = frames_on_line(&node, 1).await.remove(0);
    assert_eq!(
        probe,
        session_frame(WAN_VIRTUAL_MAC, SERVER_MAC, &probe[20..])
    );
    assert_eq!((probe[31], probe[42]), (1, 8), "an ICMP echo request");

    node.handle
        .config()
        .apply(pppoe_plan(1, None, 0))
        .await
        .unwrap();
    node.wait_until("the gateway is dead", || {
        routes.unresponsive_gateways().contains(&hop)
    })
    .await;
    node.expect_drop("fake-lan", request(), DropReason::PppoeDown)
        .await;
    node.stop().await;
}

fn connect_fabric(nodes: [&mut Node; 2]) {
    // The fabric uses the heartbeat port plus one.
    let sockets = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let [a, b] = sockets
        .map(|it| it.local_addr().unwrap())
        .map(|it| SocketAddr::new(it.ip(), it.port() - 1));
    for (node, (id, local, remote)) in nodes.into_iter().zip([(1, a, b), (2, b, a)]) {
        let plan = FabricPlan {
            links: vec![FabricLink {
                local,
                remote,
                device: None,
            }],
            cluster_name: "lab".to_owned(),
            redundancy_group_name: "pair".to_owned(),
            key: wire::SharedHmacKey::default(),
            node_id_and_incarnation: (NodeId(id), 1),
        };
        node.handle
            .fabric()
            .start(&plan, &mut node.subsystem)
            .unwrap();
    }
}

#[tokio::test]
async fn draining_node_sends_through_the_active_node() {
    let mut old = active_node(7).await;
    let mut new = Node::start_with_plan(FakeDevices::new(), pppoe_plan(2, Some(SESSION), 7));
    connect_fabric([&mut old, &mut new]);
    let expected = old.forward("fake-lan", request(), "fake-wan").await;
    old.epoch_fence.start_drain();
    new.epoch_fence.open(EPOCH);
    assert!(old.devices.wire("fake-lan").send_to_port(request()));
    assert_eq!(frames_on_line(&new, 1).await, [expected]);
    frames_on_line(&old, 0).await;
    old.stop().await;
    new.stop().await;
}

#[tokio::test]
async fn active_node_without_a_link_keeps_the_session_through_the_standby() {
    let mut active = active_node(0).await;
    let mut standby = Node::start_with_plan(FakeDevices::new(), pppoe_plan(2, Some(SESSION), 0));
    let mut client = active
        .handle
        .punt()
        .subscribe_to_local_packets(PuntService::Pppoe);
    client.accept_all();
    let expected = active.forward("fake-lan", request(), "fake-wan").await;
    active
        .handle
        .fabric()
        .set_interfaces_up_without_traffic(vec![WAN]);
    connect_fabric([&mut standby, &mut active]);
    let line = standby.devices.wire("fake-wan");
    let discard_request = session_frame(
        WAN_VIRTUAL_MAC,
        SERVER_MAC,
        &[0xc0, 0x21, 11, 0, 0, 8, 0, 0, 0, 1],
    );
    standby
        .wait_until("the announcement", || {
            line.take_frames_sent_by_port().contains(&discard_request)
        })
        .await;
    assert!(active.devices.wire("fake-lan").send_to_port(request()));
    standby
        .wait_until("the request", || {
            line.take_frames_sent_by_port().contains(&expected)
        })
        .await;

    let port = u16::from_be_bytes([expected[42], expected[43]]);
    assert!(line.send_to_port(in_session(&frame_from_server().udp(53, port, b"answer"), 0)));
    assert!(active.next_frame("fake-lan").await.ends_with(b"answer"));
    let echo = session_frame(SERVER_MAC, WAN_VIRTUAL_MAC, &LCP_ECHO_REQUEST);
    assert!(line.send_to_port(echo.clone()));
    active
        .wait_until("the echo", || {
            client.try_next().is_some_and(|it| it.frame == echo)
        })
        .await;
    active.stop().await;
    standby.stop().await;
}
