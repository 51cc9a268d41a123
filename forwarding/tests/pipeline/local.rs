//! Tests of ARP, Neighbor Discovery and ICMP for the router's own addresses, on the active and the standby node.

use forwarding::Outcome;
use neighbor::{Event, MessageKind};
use types::{DropReason, Giid, MacAddr};

use crate::support::frames::{FrameBuilder, arp_frame, icmp_error_body, neighbor_solicitation};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_DEVICE_MAC,
    LAN_GATEWAY_IP, LAN_GATEWAY_IPV6, LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, PER_NODE_LAN_IP, SERVER,
    SOURCE_NAT_IP, TestBench, WAN, frame_from_client, frame_from_server,
};

fn arp_request(target: &str) -> Vec<u8> {
    arp_frame(
        1,
        MacAddr::BROADCAST,
        (CLIENT_MAC, CLIENT),
        (MacAddr::ZERO, target),
    )
}

#[test]
fn the_active_node_answers_arp_for_the_virtual_address_with_the_virtual_mac() {
    let mut bench = TestBench::active();
    assert_eq!(
        bench.receive(LAN, arp_request(LAN_GATEWAY_IP)),
        Ok(Outcome::Sent)
    );
    let expected = arp_frame(
        2,
        CLIENT_MAC,
        (LAN_VIRTUAL_MAC, LAN_GATEWAY_IP),
        (CLIENT_MAC, CLIENT),
    );
    assert_eq!(bench.take_single_sent_frame(), (LAN, expected));
    // The requester is about to receive traffic, so its address is reported to the neighbour task.
    let received = Event::Received {
        interface: Giid(1),
        ip: CLIENT.parse().unwrap(),
        mac: CLIENT_MAC,
        kind: MessageKind::Request,
    };
    assert_eq!(bench.outbox.neighbor_events, [received]);
}

#[test]
fn on_standby_only_the_nodes_own_addresses_answer_arp() {
    let mut bench = TestBench::standby();
    assert_eq!(
        bench.receive(LAN, arp_request(LAN_GATEWAY_IP)),
        Ok(Outcome::Consumed)
    );
    assert!(bench.take_sent_frames().is_empty() && bench.outbox.neighbor_events.is_empty());

    assert_eq!(
        bench.receive(LAN, arp_request(PER_NODE_LAN_IP)),
        Ok(Outcome::Sent)
    );
    let expected = arp_frame(
        2,
        CLIENT_MAC,
        (LAN_DEVICE_MAC, PER_NODE_LAN_IP),
        (CLIENT_MAC, CLIENT),
    );
    assert_eq!(bench.take_single_sent_frame(), (LAN, expected));

    let of_dmz = arp_frame(
        1,
        MacAddr::BROADCAST,
        (DMZ_MAC, DMZ_HOST),
        (MacAddr::ZERO, "198.51.100.1"),
    );
    assert_eq!(bench.receive(DMZ, of_dmz), Ok(Outcome::Sent));
    let expected = arp_frame(
        2,
        DMZ_MAC,
        (DMZ_DEVICE_MAC, "198.51.100.1"),
        (DMZ_MAC, DMZ_HOST),
    );
    assert_eq!(bench.take_single_sent_frame(), (DMZ, expected));
}

#[test]
fn arp_for_an_address_of_another_interface_or_host_is_not_answered() {
    let mut bench = TestBench::active();
    for target in [SOURCE_NAT_IP, "192.0.2.77"] {
        assert_eq!(
            bench.receive(LAN, arp_request(target)),
            Ok(Outcome::Consumed)
        );
    }
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn arp_replies_and_gratuitous_arp_update_neighbors_but_address_conflicts_do_not() {
    let mut bench = TestBench::active();
    let gratuitous = arp_frame(
        1,
        MacAddr::BROADCAST,
        (CLIENT_MAC, CLIENT),
        (MacAddr::ZERO, CLIENT),
    );
    let reply = arp_frame(
        2,
        LAN_VIRTUAL_MAC,
        (CLIENT_MAC, CLIENT),
        (LAN_VIRTUAL_MAC, LAN_GATEWAY_IP),
    );
    let claim = arp_frame(
        2,
        MacAddr::BROADCAST,
        (CLIENT_MAC, LAN_GATEWAY_IP),
        (MacAddr::ZERO, LAN_GATEWAY_IP),
    );
    for frame in [gratuitous, reply, claim] {
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
    }
    let kinds: Vec<_> = bench
        .outbox
        .neighbor_events
        .iter()
        .map(|event| match event {
            Event::Received { kind, .. } => *kind,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(kinds, [MessageKind::Gratuitous, MessageKind::Reply]);
}

/// Checks that the active node, and only it, reports a host or a second active router that claims the virtual address.
#[test]
fn conflict_on_a_virtual_address_is_reported() {
    let claim = |mac, ip, operation| {
        arp_frame(
            operation,
            MacAddr::BROADCAST,
            (mac, ip),
            (MacAddr::ZERO, ip),
        )
    };
    let solicits = neighbor_solicitation(CLIENT_MAC, LAN_GATEWAY_IPV6, CLIENT_V6);
    let frames = [
        claim(CLIENT_MAC, LAN_GATEWAY_IP, 1),
        claim(LAN_VIRTUAL_MAC, LAN_GATEWAY_IP, 2),
        claim(CLIENT_MAC, CLIENT, 1),
        // The utility address belongs to one node, and is not a virtual address.
        claim(CLIENT_MAC, PER_NODE_LAN_IP, 1),
        solicits,
    ];
    let mut standby = TestBench::standby();
    let mut active = TestBench::active();
    for frame in frames {
        let _dropped = standby.receive(LAN, frame.clone());
        let _dropped = active.receive(LAN, frame);
    }
    assert!(standby.outbox.address_conflicts.is_empty());
    let contested = [
        (CLIENT_MAC, LAN_GATEWAY_IP, false),
        (LAN_VIRTUAL_MAC, LAN_GATEWAY_IP, true),
        (CLIENT_MAC, LAN_GATEWAY_IPV6, false),
    ];
    let contested = contested.map(|(mac, ip, is_our_mac)| (mac, ip.parse().unwrap(), is_our_mac));
    let claims = active.outbox.address_conflicts.iter();
    let claims: Vec<_> = claims
        .map(|claim| (claim.mac, claim.ip, claim.is_our_mac))
        .collect();
    assert_eq!(claims, contested);
}

#[test]
fn returned_announcements_are_no_conflict_but_those_of_a_router_with_the_same_mac_are() {
    let (mut for_ipv4, mut for_ipv6) = (Vec::new(), Vec::new());
    let (mac, ip) = (LAN_VIRTUAL_MAC, LAN_GATEWAY_IP.parse().unwrap());
    wire::build::gratuitous_arp(&mut for_ipv4, wire::arp::HostAddresses { mac, ip });
    let (mac, ip) = (LAN_VIRTUAL_MAC_V6, LAN_GATEWAY_IPV6.parse().unwrap());
    wire::build::unsolicited_na(&mut for_ipv6, wire::ndp::HostAddresses { mac, ip });
    for frame in [for_ipv4, for_ipv6] {
        for (sender, conflicts) in [(Some(LAN_DEVICE_MAC), 0), (Some(CLIENT_MAC), 1), (None, 1)] {
            let (mut bench, mut frame) = (TestBench::active(), frame.clone());
            if let Some(device) = sender {
                wire::sender_mark::write(&mut frame, device);
            }
            assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
            assert_eq!(bench.outbox.address_conflicts.len(), conflicts);
        }
    }
}

#[test]
fn returned_multicast_is_consumed_before_any_service_sees_it() {
    let mut bench = TestBench::active();
    for (source, expected) in [
        (LAN_VIRTUAL_MAC, Ok(Outcome::Consumed)),
        (LAN_DEVICE_MAC, Ok(Outcome::Consumed)),
        (CLIENT_MAC, Err(DropReason::Multicast)),
    ] {
        let mut frame = frame_from_client("224.0.0.251").udp(5353, 5353, &[0; 12]);
        wire::rewrite::set_macs(&mut frame, MacAddr([1, 0, 0x5e, 0, 0, 251]), source);
        assert_eq!(bench.receive(LAN, frame), expected);
    }
}

/// Checks the neighbour advertisement: the router, solicited and override flags (RFC 4861 §7.2.4), and the virtual MAC
/// address (RFC 9568 §8.2.2).
#[test]
fn the_active_node_answers_solicitations_for_the_virtual_address() {
    let mut bench = TestBench::active();
    let asked = neighbor_solicitation(CLIENT_MAC, CLIENT_V6, LAN_GATEWAY_IPV6);
    assert_eq!(bench.receive(LAN, asked), Ok(Outcome::Sent));
    let (port, sent) = bench.take_single_sent_frame();

    let mut build = FrameBuilder::new(LAN_VIRTUAL_MAC_V6, CLIENT_MAC, LAN_GATEWAY_IPV6, CLIENT_V6);
    build.ttl = 255;
    build.tos = 0xc0;
    let target: std::net::Ipv6Addr = LAN_GATEWAY_IPV6.parse().unwrap();
    let mut body = vec![0xe0, 0, 0, 0];
    body.extend(target.octets());
    body.extend([2, 1]);
    body.extend(LAN_VIRTUAL_MAC_V6.0);
    assert_eq!((port, sent), (LAN, build.icmp(136, 0, &body)));
}

#[test]
fn on_standby_solicitations_for_the_virtual_address_are_not_answered() {
    let mut bench = TestBench::standby();
    let asked = neighbor_solicitation(CLIENT_MAC, CLIENT_V6, LAN_GATEWAY_IPV6);
    assert_eq!(bench.receive(LAN, asked), Ok(Outcome::Consumed));
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn active_node_answers_pings_to_its_virtual_addresses() {
    let mut bench = TestBench::active();
    let ping = frame_from_client(LAN_GATEWAY_IP).echo(true, 5, b"abcd");
    assert_eq!(bench.receive(LAN, ping), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, LAN_GATEWAY_IP, CLIENT);
    assert_eq!(
        bench.take_single_sent_frame(),
        (LAN, expected.echo(false, 5, b"abcd"))
    );

    let mut v6 = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, LAN_GATEWAY_IPV6);
    v6.ttl = 9;
    let ping = v6.echo(true, 6, b"abcd");
    assert_eq!(bench.receive(LAN, ping), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC_V6, CLIENT_MAC, LAN_GATEWAY_IPV6, CLIENT_V6);
    assert_eq!(
        bench.take_single_sent_frame(),
        (LAN, expected.echo(false, 6, b"abcd"))
    );
}

#[test]
fn on_standby_only_the_utility_address_answers_pings() {
    let mut bench = TestBench::standby();
    let mut build = FrameBuilder::new(CLIENT_MAC, LAN_DEVICE_MAC, CLIENT, PER_NODE_LAN_IP);
    assert_eq!(
        bench.receive(LAN, build.echo(true, 5, b"abcd")),
        Ok(Outcome::Sent)
    );
    let expected = FrameBuilder::new(LAN_DEVICE_MAC, CLIENT_MAC, PER_NODE_LAN_IP, CLIENT);
    assert_eq!(
        bench.take_single_sent_frame(),
        (LAN, expected.echo(false, 5, b"abcd"))
    );

    build.dst = LAN_GATEWAY_IP.parse().unwrap();
    assert_eq!(
        bench.receive(LAN, build.echo(true, 5, b"abcd")),
        Err(DropReason::Standby)
    );
}

#[test]
fn closed_gateway_port_returns_port_unreachable_or_tcp_reset() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(LAN_GATEWAY_IP).udp(40_000, 33_434, b"x");
    assert_eq!(
        bench.receive(LAN, frame.clone()),
        Err(DropReason::NoService)
    );
    let (_, sent) = bench.take_single_sent_frame();
    assert_eq!((sent[34], sent[35]), (3, 3), "port unreachable");
    assert_eq!(sent[42..], icmp_error_body(&frame)[4..]);

    let syn = frame_from_client(LAN_GATEWAY_IP).tcp((40_000, 22), 0x02, 100, 0, b"");
    assert_eq!(bench.receive(LAN, syn), Err(DropReason::NoService));
    let (_, sent) = bench.take_single_sent_frame();
    let mut reset = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, LAN_GATEWAY_IP, CLIENT);
    reset.dont_fragment = true;
    let expected = reset.tcp((22, 40_000), 0x14, 0, 101, b"");
    assert_eq!(sent[34..48], expected[34..48]);
}

#[test]
fn port_scans_of_the_nat_address_get_no_reply() {
    let mut bench = TestBench::active();
    let syn = frame_from_server().tcp((40_000, 22), 0x02, 100, 0, b"");
    let udp = frame_from_server().udp(40_000, 53, b"x");
    let reply = frame_from_server().echo(false, 9, b"x");
    for frame in [syn, udp] {
        assert_eq!(
            bench.receive(WAN, frame),
            Err(DropReason::UnsolicitedInbound)
        );
    }
    assert_eq!(bench.receive(WAN, reply), Err(DropReason::UnsolicitedIcmp));
    assert!(bench.take_sent_frames().is_empty());
    let ping = frame_from_server().echo(true, 9, b"x");
    assert_eq!(bench.receive(WAN, ping), Ok(Outcome::Sent));
}

#[test]
fn bfd_packets_are_left_to_the_bfd_socket() {
    let mut bench = TestBench::active();
    let to_us = || FrameBuilder::new(CLIENT_MAC, LAN_DEVICE_MAC, CLIENT, PER_NODE_LAN_IP).ttl(255);
    for port in [3784, 4784] {
        let control = to_us().udp(50_000, port, &[0x20, 0xc0, 3, 24]);
        assert_eq!(bench.receive(LAN, control), Ok(Outcome::Consumed));
    }
    assert!(bench.take_sent_frames().is_empty());
    let other = to_us().udp(50_000, 3785, b"x");
    assert_eq!(bench.receive(LAN, other), Err(DropReason::NoService));
    assert_eq!(
        bench.take_sent_frames().len(),
        1,
        "the sender gets an ICMP error"
    );
}

#[test]
fn replies_to_liveness_pings_are_consumed_without_counting_a_drop() {
    let mut bench = TestBench::active();
    let answer = |id| {
        FrameBuilder::new(CLIENT_MAC, LAN_DEVICE_MAC, CLIENT, PER_NODE_LAN_IP).echo(false, id, b"")
    };
    let ours = answer(wire::presence::PING_IDENTIFIER);
    assert_eq!(bench.receive(LAN, ours), Ok(Outcome::Consumed));
    let other = answer(7);
    assert_eq!(bench.receive(LAN, other), Err(DropReason::UnsolicitedIcmp));
    assert!(bench.take_sent_frames().is_empty());
}

#[test]
fn vrrp_advertisements_are_left_to_the_vrrp_socket() {
    let mut bench = TestBench::active();
    let group = MacAddr([1, 0, 0x5e, 0, 0, 18]);
    let advertisement = FrameBuilder::new(CLIENT_MAC, group, PER_NODE_LAN_IP, "224.0.0.18");
    let frame = advertisement
        .ttl(255)
        .ip_frame(112, &[0x31, 10, 100, 0, 0, 1, 0, 0]);
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
    let other = FrameBuilder::new(CLIENT_MAC, group, CLIENT, SERVER).udp(1, 2, b"x");
    assert_eq!(bench.receive(LAN, other), Err(DropReason::Multicast));
}

#[test]
fn dual_active_probes_from_the_peer_get_no_arp_or_nd_reply() {
    let mut bench = TestBench::active();
    let probe = types::ConflictProbe {
        epoch: types::Epoch::NONE.next_claimable_by(types::NodeId(2)),
        links_down: 0,
        hears_us: false,
    };
    for address in [LAN_GATEWAY_IP, LAN_GATEWAY_IPV6] {
        let mut frame = Vec::new();
        wire::probe::write(&mut frame, CLIENT_MAC, address.parse().unwrap(), probe);
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
        assert!(bench.take_sent_frames().is_empty());
    }
}
