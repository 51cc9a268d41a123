//! Source NAT through the whole pipeline, byte for byte.

use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::ordered_nat::use_random_ports;
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client,
    frame_from_server, source_port,
};
use forwarding::Outcome;
use types::DropReason;

/// A builder for the client's packets as the server receives them: translated, with the TTL decremented.
fn as_received_by_server() -> FrameBuilder {
    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63)
}

/// A builder for the server's packets as the client receives them.
fn as_received_by_client() -> FrameBuilder {
    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63)
}

/// Opens a UDP session to the server's port 53, and returns its external port.
fn open_udp_returning_nat_port(bench: &mut TestBench, client_port: u16) -> u16 {
    let frame = frame_from_client(SERVER).udp(client_port, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    source_port(&bench.take_single_sent_frame().1)
}

#[test]
fn udp_leaves_from_the_external_address_and_its_answer_comes_back() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    let (port, sent) = bench.take_single_sent_frame();
    let external = source_port(&sent);
    assert_eq!(port, WAN);
    assert_eq!(sent, as_received_by_server().udp(external, 53, b"question"));

    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    let (port, sent) = bench.take_single_sent_frame();
    assert_eq!(port, LAN);
    assert_eq!(sent, as_received_by_client().udp(53, 40_000, b"answer"));
    assert_eq!(bench.session_count(), 1);
}

#[test]
fn tcp_checksums_survive_translation_both_ways() {
    let mut bench = TestBench::active();
    let syn = frame_from_client(SERVER).tcp((40_000, 443), 0x02, 1000, 0, b"");
    assert_eq!(bench.receive(LAN, syn), Ok(Outcome::Sent));
    let (_, sent) = bench.take_single_sent_frame();
    let external = source_port(&sent);
    assert_eq!(
        sent,
        as_received_by_server().tcp((external, 443), 0x02, 1000, 0, b"")
    );

    let syn_ack = frame_from_server().tcp((443, external), 0x12, 7, 1001, b"");
    assert_eq!(bench.receive(WAN, syn_ack), Ok(Outcome::Sent));
    let (_, sent) = bench.take_single_sent_frame();
    assert_eq!(
        sent,
        as_received_by_client().tcp((443, 40_000), 0x12, 7, 1001, b"")
    );
}

/// RFC 5508 REQ-1: queries and their answers are translated by identifier.
#[test]
fn icmp_echo_request_and_reply_are_translated_by_identifier() {
    let mut bench = TestBench::active();
    let request = frame_from_client(SERVER).echo(true, 77, b"abcdefgh");
    assert_eq!(bench.receive(LAN, request), Ok(Outcome::Sent));
    let (_, sent) = bench.take_single_sent_frame();
    let id = u16::from_be_bytes([sent[38], sent[39]]);
    assert_eq!(sent, as_received_by_server().echo(true, id, b"abcdefgh"));

    let reply = frame_from_server().echo(false, id, b"abcdefgh");
    assert_eq!(bench.receive(WAN, reply), Ok(Outcome::Sent));
    let (_, sent) = bench.take_single_sent_frame();
    assert_eq!(sent, as_received_by_client().echo(false, 77, b"abcdefgh"));
}

/// RFC 5508 REQ-4: an ICMP error about a translated packet reaches the sender as if there were no NAT.
#[test]
fn inbound_icmp_error_is_translated_to_quote_the_clients_original_packet() {
    let mut bench = TestBench::active();
    let external = open_udp_returning_nat_port(&mut bench, 40_000);
    let quotation = icmp_error_body(&as_received_by_server().udp(external, 53, b"question"));
    let router = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, "203.0.113.200", SOURCE_NAT_IP);

    let error = router.icmp(3, 1, &quotation);
    assert_eq!(bench.receive(WAN, error), Ok(Outcome::Sent));

    let (port, sent) = bench.take_single_sent_frame();
    let original = icmp_error_body(
        &frame_from_client(SERVER)
            .ttl(63)
            .udp(40_000, 53, b"question"),
    );
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, "203.0.113.200", CLIENT).ttl(63);
    assert_eq!((port, sent), (LAN, expected.icmp(3, 1, &original)));
}

/// RFC 5508 REQ-5: an inside host's ICMP error leaves from the translated address, and quotes the packet as it was
/// outside the NAT.
#[test]
fn outbound_icmp_error_quotes_the_servers_packet_and_hides_inside_addresses() {
    let mut bench = TestBench::active();
    let external = open_udp_returning_nat_port(&mut bench, 40_000);
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    let (_, delivered) = bench.take_single_sent_frame();

    let error = frame_from_client(SERVER).icmp(3, 3, &icmp_error_body(&delivered));
    assert_eq!(bench.receive(LAN, error), Ok(Outcome::Sent));

    let (port, sent) = bench.take_single_sent_frame();
    let original = icmp_error_body(&frame_from_server().ttl(63).udp(53, external, b"answer"));
    assert_eq!(
        (port, sent),
        (WAN, as_received_by_server().icmp(3, 3, &original))
    );
}

/// RFC 4787 REQ-8, address- and port-dependent filtering: only endpoints that the inside host has sent to may reply.
#[test]
fn unsolicited_packets_to_a_mapped_port_are_dropped() {
    let mut bench = TestBench::active();
    let external = open_udp_returning_nat_port(&mut bench, 40_000);
    let other_host = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, "203.0.113.66", SOURCE_NAT_IP);
    assert_eq!(
        bench.receive(WAN, other_host.udp(53, external, b"hello")),
        Err(DropReason::UnsolicitedInbound)
    );
    let other_port = frame_from_server().udp(54, external, b"hello");
    assert_eq!(
        bench.receive(WAN, other_port),
        Err(DropReason::UnsolicitedInbound)
    );
    assert_eq!(bench.drop_count(DropReason::UnsolicitedInbound), 2);
    assert!(bench.take_sent_frames().is_empty());
}

/// RFC 4787 REQ-1: an inside endpoint maps to the same outside endpoint for every destination.
#[test]
fn nat_mapping_is_endpoint_independent() {
    let mut bench = TestBench::active();
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (2, SERVER, SERVER_MAC),
        (2, "203.0.113.10", SERVER_MAC),
    ]);
    bench.start_batch();
    let first = open_udp_returning_nat_port(&mut bench, 40_000);
    let frame = frame_from_client("203.0.113.10").udp(40_000, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(source_port(&bench.take_single_sent_frame().1), first);
    assert_eq!(bench.session_count(), 2);
}

/// RFC 4787 REQ-9, hairpinning: two inside hosts can reach each other by their outside endpoints.
#[test]
fn hairpinning_connects_two_inside_hosts_by_their_outside_endpoints() {
    let mut bench = TestBench::active();
    let other = "192.0.2.10";
    let other_mac = types::MacAddr([2, 0, 0, 0, 1, 10]);
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (1, other, other_mac),
        (2, SERVER, SERVER_MAC),
    ]);
    bench.start_batch();
    let from_other = FrameBuilder::new(other_mac, LAN_VIRTUAL_MAC, other, SOURCE_NAT_IP);
    // Both hosts have contacted a server, from which each could learn the other's outside endpoint.
    let client_outside_port = open_udp_returning_nat_port(&mut bench, 40_000);
    let hello =
        FrameBuilder::new(other_mac, LAN_VIRTUAL_MAC, other, SERVER).udp(50_000, 53, b"hello");
    assert_eq!(bench.receive(LAN, hello), Ok(Outcome::Sent));
    let other_outside_port = source_port(&bench.take_single_sent_frame().1);

    // As in hole punching, the client's packet opens its own session but is dropped by the other host's filter.
    let frame = frame_from_client(SOURCE_NAT_IP).udp(40_000, other_outside_port, b"punch");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    assert!(bench.take_sent_frames().is_empty());
    // The other host's packet now passes, and so does the client's next one.
    let frame = from_other.udp(50_000, client_outside_port, b"hi");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    let (port, sent) = bench.take_single_sent_frame();
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SOURCE_NAT_IP, CLIENT).ttl(62);
    assert_eq!(port, LAN);
    assert_eq!(sent, expected.udp(other_outside_port, 40_000, b"hi"));

    let frame = frame_from_client(SOURCE_NAT_IP).udp(40_000, other_outside_port, b"hi yourself");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    let (_, sent) = bench.take_single_sent_frame();
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, other_mac, SOURCE_NAT_IP, other).ttl(62);
    assert_eq!(
        sent,
        expected.udp(client_outside_port, 50_000, b"hi yourself")
    );
}

#[test]
fn nat_port_exhaustion_drops_the_packet_and_requests_more_blocks() {
    let mut bench = TestBench::with_edited_plan(1, use_random_ports);
    let mut exhausted = 0;
    for client_port in 10_000..10_600 {
        let frame = frame_from_client(SERVER).udp(client_port, 53, b"x");
        match bench.receive(LAN, frame) {
            Ok(Outcome::Sent) => {}
            Err(DropReason::NatExhausted) => exhausted += 1,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(exhausted, 600 - 512);
    assert!(std::pin::pin!(bench.shared.nat_port_shortage.notified()).enable());
    let wanted = bench.shared.nat.lock().pop_address_low_on_ports();
    assert_eq!(wanted.unwrap().to_string(), SOURCE_NAT_IP);
}

#[test]
fn addresses_are_unchanged_on_an_interface_without_nat() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(DMZ_HOST).udp(40_000, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    let (port, sent) = bench.take_single_sent_frame();
    let expected = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, CLIENT, DMZ_HOST).ttl(63);
    assert_eq!((port, sent), (DMZ, expected.udp(40_000, 53, b"question")));
}

#[test]
fn reply_on_the_wrong_interface_is_dropped_as_spoofed() {
    let mut bench = TestBench::active();
    let external = open_udp_returning_nat_port(&mut bench, 40_000);
    let forged = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP);
    assert_eq!(
        bench.receive(LAN, forged.udp(53, external, b"answer")),
        Err(DropReason::MartianSource)
    );
}
