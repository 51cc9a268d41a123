//! Tests of offloads at the TC level, and of the handover from the socket filter.

use std::net::IpAddr;

use types::{Endpoint, FlowKey};
use wire::packet::{Frame, parse};
use xdp::{AttachMode, NextHop};

use crate::naive::{PacketSpec, Transport};
use crate::rig::{FastPathBench, next_hop_via};
use crate::tap::VirtioNetHeader;
use crate::vlans::{add_vlan, with_vlan_tag};
use crate::{partial, sample_udp_packet};

pub(crate) const IPV4_ADDRESSES: [&str; 3] = ["192.0.2.10", "203.0.113.10", "198.51.100.1"];
pub(crate) const IPV6_ADDRESSES: [&str; 3] = ["2001:db8:1::10", "2001:db8:2::10", "2001:db8:3::1"];

/// Offloads a translated TCP flow. Returns a virtio header, a frame of the flow with a partial checksum, and the
/// translated key.
pub(crate) fn offload_tcp_flow(
    bench: &mut FastPathBench,
    addresses: [&str; 3],
    data: &[u8],
    mss: u16,
) -> (VirtioNetHeader, Vec<u8>, FlowKey) {
    let [src, dst, outside] = addresses.map(|it| it.parse::<IpAddr>().unwrap());
    let spec = PacketSpec {
        src: Endpoint::new(src, 40_000),
        dst: Endpoint::new(dst, 443),
        transport: Transport::Tcp {
            seq: 1,
            ack: 2,
            flags: 0x10,
            options: Vec::new(),
        },
        data: data.to_vec(),
        ..sample_udp_packet()
    };
    let (mut frame, key) = (spec.frame(), spec.key());
    let egress_key = FlowKey {
        src: Endpoint::new(outside, 50_000),
        ..key
    };
    bench.install_flow(&bench.make_flow(&frame, key, egress_key));
    let (gso_type, l4) = if src.is_ipv4() { (1, 34) } else { (4, 54) };
    frame.truncate(usize::from(l4) + 20 + data.len());
    partial::set_partial_checksum(&mut frame);
    let kinds = u16::from_ne_bytes([1, if mss == 0 { 0 } else { gso_type }]);
    let header = [kinds, l4 + 20, mss, l4, 16].map(u16::to_ne_bytes);
    (header.as_flattened().try_into().unwrap(), frame, egress_key)
}

/// Evicts the flow of `frame`, and returns its packets and bytes.
fn evict_returning_packets_and_bytes(bench: &mut FastPathBench, frame: &[u8]) -> (u64, u64) {
    let key = match parse(frame).unwrap() {
        Frame::Ip(ip) => ip.flow_key(),
        Frame::Arp(_) => None,
    };
    let usage = bench.flows.take(&[(bench.device, key.unwrap())])[0];
    (usage.packets, usage.bytes)
}

/// Checks that the segment size of a GSO UDP frame that carries a tunnel includes the inner headers. A TAP device
/// cannot mark a frame as a tunnel, which does not matter here, because the TC program never sees that mark.
#[test]
fn segment_size_of_gso_udp_tunnel_frame_includes_the_inner_headers() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    let inner = PacketSpec {
        transport: Transport::Tcp {
            seq: 1,
            ack: 2,
            flags: 0x10,
            options: vec![1; 12],
        },
        data: vec![0; 4_000],
        ..sample_udp_packet()
    };
    let vxlan = [&[0; 8], &inner.frame()[..]].concat();
    for (data, size, expected) in [
        (vec![0; 4_000], 1_472, (3, 3 * 28 + 4_000)),
        (vxlan.clone(), 1_398, (3, 3 * 102 + 4_000)),
        (vxlan, 1_399, (0, 0)),
    ] {
        let spec = PacketSpec {
            data,
            ..sample_udp_packet()
        };
        let (mut frame, key) = (spec.frame(), spec.key());
        bench.install_flow(&bench.make_flow(&frame, key, key));
        partial::set_partial_checksum(&mut frame);
        let header = [u16::from_ne_bytes([1, 5]), 42, size, 34, 6].map(u16::to_ne_bytes);
        let tap = bench.tap.as_ref().unwrap();
        let (_, received) = tap.inject(header.as_flattened().try_into().unwrap(), &frame);
        assert_eq!(received, usize::from(expected.0 == 0));
        assert_eq!(
            evict_returning_packets_and_bytes(&mut bench, &frame),
            expected
        );
    }
    let traffic = bench.program.interfaces.traffic(bench.device).unwrap();
    let bytes = 3 * (42 + 116) + 8_000;
    assert_eq!((traffic.rx_packets, traffic.rx_bytes), (6, bytes));
    assert_eq!((traffic.tx_packets, traffic.tx_bytes), (6, bytes));
}

#[test]
fn shaper_below_a_multiqueue_root_is_found() {
    let _namespace = FastPathBench::with_attach_mode(AttachMode::Tc);
    let run = |line: &str| {
        let status = std::process::Command::new("sh").args(["-c", line]).status();
        assert!(status.unwrap().success(), "{line}");
    };
    let mut cache = xdp::ShaperCache::default();
    let mut has_shaper = |name| {
        let ifindex = nix::net::if_::if_nametoindex(name).unwrap();
        cache.has_shaper(ifindex).unwrap()
    };
    run("ip link add many numtxqueues 4 type veth peer name other && ip link set many up");
    run("tc qdisc add dev many root handle 1: mq");
    assert!(!has_shaper("many"));
    run("tc qdisc add dev many parent 1:3 tbf rate 1mbit burst 10kb limit 10kb");
    assert!(has_shaper("many") && !has_shaper("other") && has_shaper("many"));
    run("tc qdisc del dev many root");
    assert!(!has_shaper("many"));
}

#[test]
fn tc_keeps_checksum_offload_and_gso_correct_after_nat() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    let egress = add_vlan(&mut bench, 10);
    bench
        .next_hops
        .set(bench.next_hop_slot, Some(next_hop_via(egress, 9000)));
    for addresses in [IPV4_ADDRESSES, IPV6_ADDRESSES] {
        for (length, mss, segments) in [(1, 0, 1), (8_900, 0, 1), (60_001, 1_000, 61)] {
            let data: Vec<u8> = (0..251).cycle().take(length).collect();
            let (offloads, frame, egress_key) = offload_tcp_flow(&mut bench, addresses, &data, mss);
            let (sent, received) = bench.tap.as_ref().unwrap().inject(offloads, &frame);
            assert_eq!((sent.len(), received), (segments, 0));
            let bytes = sent.iter().map(|it| it.len() as u64 - 18).sum();
            assert_eq!(
                evict_returning_packets_and_bytes(&mut bench, &frame),
                (segments as u64, bytes)
            );
            let mut arrived = Vec::new();
            for segment in sent {
                let untagged = [&segment[..12], &segment[16..]].concat();
                assert_eq!(segment, with_vlan_tag(&untagged, 10));
                let Ok(Frame::Ip(ip)) = parse(&untagged) else {
                    panic!("{untagged:02x?}");
                };
                assert_eq!(ip.flow_key(), Some(egress_key));
                assert!(ip.has_valid_checksum(&untagged));
                arrived.extend_from_slice(ip.split_l4(&untagged).1);
            }
            assert_eq!(arrived, data);
        }
    }
}

#[test]
fn oversized_segments_and_svr_cookies_to_a_peer_reach_user_space() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    let data = [&[0; 2_000][..], &wire::svr::METADATA_MAGIC_COOKIE].concat();
    for (mss, is_to_svr_peer, outcome) in [
        (1_460, true, (2, 0)),
        (1_461, false, (0, 1)),
        (1_000, false, (3, 0)),
        (1_000, true, (0, 1)),
    ] {
        bench.next_hops.set(
            bench.next_hop_slot,
            Some(NextHop {
                is_to_svr_peer,
                ..next_hop_via(bench.device, 1500)
            }),
        );
        let (offloads, frame, _) = offload_tcp_flow(&mut bench, IPV4_ADDRESSES, &data, mss);
        let (sent, received) = bench.tap.as_ref().unwrap().inject(offloads, &frame);
        assert_eq!((sent.len(), received), outcome, "{mss} {is_to_svr_peer}");
    }
}

/// The TC program stops forwarding when the packet socket closes, because a `clsact` filter outlives a killed process,
/// whose epoch fence may never expire.
#[test]
fn tc_program_forwards_nothing_without_the_packet_socket() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    let (offloads, frame, _) = offload_tcp_flow(&mut bench, IPV4_ADDRESSES, b"data", 0);
    let tap = bench.tap.as_mut().unwrap();
    assert_eq!(tap.inject(offloads, &frame).0.len(), 1);
    tap.socket = None;
    // A child of another test holds the socket until its `exec`.
    assert!((0..1_000_000).any(|_| tap.inject(offloads, &frame).0.is_empty()));
}

#[test]
fn user_space_takes_over_when_the_tc_program_is_removed() {
    let mut bench = FastPathBench::with_attach_mode(AttachMode::Tc);
    let (offloads, frame, _) = offload_tcp_flow(&mut bench, IPV4_ADDRESSES, b"data", 0);
    let (tap, place) = (bench.tap.unwrap(), bench.device);
    bench.program.detach(place.ifindex()).unwrap();
    // A child of another test holds the link, and so the program, until its `exec`.
    assert!((0..1_000_000).any(|_| tap.inject(offloads, &frame).0.is_empty()));
    let received: usize = (0..100).map(|_| tap.inject(offloads, &frame).1).sum();
    assert!(received >= 80, "{received}");
    assert!(bench.program.interfaces.has_tc_program_stopped(place));

    bench
        .program
        .attach_hook(place.ifindex(), AttachMode::Tc)
        .unwrap();
    bench
        .program
        .interfaces
        .enable_hooks(place, [AttachMode::Tc]);
    assert!(tap.forward_frame(&frame).is_some());
}
