//! Tests that run the BPF programs in the kernel, and compare their output with the session processors' rewriting,
//! packet by packet.
//!
//! Loading a program requires root: `cargo test --workspace --test kernel`.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "test helpers panic on failure"
)]

mod af_xdp;
mod eviction;
mod groups;
#[path = "../../../proto/wire/tests/naive/mod.rs"]
mod naive;
mod owner;
mod partial;
mod pppoe;
mod reports;
mod reuse;
mod rig;
mod shaping;
mod tap;
mod tc;
mod vlans;

use std::time::Duration;

use naive::{PacketSpec, any_packet_and_nat_endpoints, any_packet_spec};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use rig::{
    CONFIG_GENERATION, DEVICE_MAC, FENCE_CLOCK_START, FastPathBench, TEST_EPOCH, VIRTUAL_MAC,
    bias_toward_typical_packet, expected_output, next_hop_via, proptest_runner, translated_key,
};
use types::{Endpoint, Epoch, FlowKey, GroupId, Instant, Protocol};
use wire::packet::{Frame, parse};
use xdp::Flow;

crate::rig::at_both_levels!(
    fast_path_output_matches_the_session_processors,
    corrupted_packet_is_forwarded_only_if_the_slow_path_would_forward_it,
    esp_is_translated_without_a_change_to_its_payload,
    replies_to_the_nodes_own_pings_are_not_forwarded,
    payload_starting_with_the_svr_cookie_takes_the_slow_path,
    flow_is_forwarded_only_while_fence_generation_and_next_hop_are_valid,
    forwarding_stops_when_the_epoch_fence_lease_expires,
    forwarded_packets_are_counted_per_flow_and_interface
);

fn fast_path_output_matches_the_session_processors(bench: FastPathBench) {
    let bench = std::cell::RefCell::new(bench);
    let forwarded = std::cell::Cell::new(0_u32);
    let case = |((spec, src, dst), dice): ((PacketSpec, Endpoint, Endpoint), u8)| {
        let mut bench = bench.borrow_mut();
        let spec = bias_toward_typical_packet(spec, dice);
        let (frame, key) = (spec.frame(), spec.key());
        for egress_key in [translated_key(&key, src, dst), key] {
            let flow = bench.make_flow(&frame, key, egress_key);
            bench.install_flow(&flow);
            let (expected, sent) = (
                expected_output(&frame, &egress_key),
                bench.forward_frame(&frame),
            );
            forwarded.set(forwarded.get() + u32::from(sent.is_some()));
            // Evict before asserting, or failing cases would fill the map while they are shrunk.
            bench.evict_flow(&key);
            prop_assert_eq!(sent, expected);
            prop_assert_eq!(bench.forward_frame(&frame), None);
        }
        Ok(())
    };
    let packets = (any_packet_and_nat_endpoints(), any::<u8>());
    proptest_runner(4_000).run(&packets, case).unwrap();
    assert!(forwarded.get() > 5_000, "only {} passed", forwarded.get());
}

/// A frame that is truncated at any length, or has any byte changed, is forwarded only if a session processor would
/// forward it too.
fn corrupted_packet_is_forwarded_only_if_the_slow_path_would_forward_it(bench: FastPathBench) {
    let bench = std::cell::RefCell::new(bench);
    let case = |(spec, at, byte): (PacketSpec, usize, u8)| {
        let mut bench = bench.borrow_mut();
        let spec = bias_toward_typical_packet(spec, byte);
        let (frame, key) = (spec.frame(), spec.key());
        let flow = bench.make_flow(&frame, key, key);
        bench.install_flow(&flow);
        // The kernel rejects test frames shorter than an Ethernet header.
        let cuts = (14..frame.len()).map(|length| &frame[..length]);
        let mut changed = frame.clone();
        let place = 12 + at % (frame.len() - 12);
        changed[place] = byte;
        for damaged in cuts.chain([changed.as_slice()]) {
            let known = match parse(damaged) {
                Ok(Frame::Ip(ip)) => ip.flow_key() == Some(key),
                Ok(Frame::Arp(_)) | Err(_) => false,
            };
            // TC can see that such a checksum is wrong rather than offloaded, and forwards the packet.
            if bench.tap.is_some() && partial::has_partial_checksum(damaged) {
                continue;
            }
            let expected = expected_output(damaged, &key).filter(|_| known);
            prop_assert_eq!(bench.forward_frame(damaged), expected);
        }
        bench.evict_flow(&key);
        Ok(())
    };
    let damage = (any_packet_spec(), any::<usize>(), any::<u8>());
    proptest_runner(4_000).run(&damage, case).unwrap();
}

fn esp_is_translated_without_a_change_to_its_payload(mut bench: FastPathBench) {
    for addresses in [tc::IPV4_ADDRESSES, tc::IPV6_ADDRESSES] {
        let [src, dst, outside] = addresses.map(|it| Endpoint::new(it.parse().unwrap(), 0));
        let key = FlowKey {
            src,
            dst,
            protocol: Protocol::ESP,
        };
        let frame = esp_frame(&key, 64);
        for egress_key in [
            key,
            FlowKey {
                src: outside,
                ..key
            },
        ] {
            bench.install_flow(&bench.make_flow(&frame, key, egress_key));
            assert_eq!(
                bench.forward_frame(&frame).unwrap()[12..],
                esp_frame(&egress_key, 63)[12..]
            );
            bench.evict_flow(&key);
            assert_eq!(bench.forward_frame(&frame), None);
        }
    }
}

fn esp_frame(key: &FlowKey, ttl: u8) -> Vec<u8> {
    let octets = |it: Endpoint| match it.ip {
        std::net::IpAddr::V4(ip) => ip.octets().to_vec(),
        std::net::IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let addresses = [key.src, key.dst].map(octets).concat();
    let header = if key.src.ip.is_ipv4() {
        let mut header = [
            &[8, 0, 0x45, 0, 0, 60, 0, 1, 0, 0, ttl, 50, 0, 0],
            &addresses[..],
        ]
        .concat();
        let sum: u32 = header[2..]
            .chunks(2)
            .map(|it| u32::from(u16::from_be_bytes([it[0], it[1]])))
            .sum();
        header[12..14].copy_from_slice(&(!(sum % 0xffff)).to_be_bytes()[2..]);
        header
    } else {
        [&[0x86, 0xdd, 0x60, 0, 0, 0, 0, 40, 50, ttl], &addresses[..]].concat()
    };
    [
        sample_udp_packet().frame()[..12].to_vec(),
        header,
        (1..=40).collect(),
    ]
    .concat()
}

/// An echo reply with the identifier of the node's own pings is not forwarded, even if a session uses that identifier
/// too.
fn replies_to_the_nodes_own_pings_are_not_forwarded(mut bench: FastPathBench) {
    for (id, passes) in [(wire::presence::PING_IDENTIFIER, false), (7, true)] {
        let dst = Endpoint {
            port: id,
            ..sample_udp_packet().dst
        };
        let spec = PacketSpec {
            src: Endpoint {
                port: 0,
                ..sample_udp_packet().src
            },
            dst,
            transport: naive::Transport::EchoReply,
            ..sample_udp_packet()
        };
        let (frame, key) = (spec.frame(), spec.key());
        let flow = bench.make_flow(&frame, key, key);
        bench.install_flow(&flow);
        assert_eq!(bench.forward_frame(&frame).is_some(), passes);
        assert_eq!(expected_output(&frame, &key).is_some(), passes);
    }
}

fn payload_starting_with_the_svr_cookie_takes_the_slow_path(mut bench: FastPathBench) {
    let tcp = |options| naive::Transport::Tcp {
        seq: 1,
        ack: 2,
        flags: 0x10,
        options,
    };
    for transport in [
        naive::Transport::Udp { checksum: true },
        tcp(vec![]),
        tcp(vec![1; 12]),
    ] {
        for (skipped, passes) in [(0, false), (1, true)] {
            let data = [vec![0; skipped], wire::svr::METADATA_MAGIC_COOKIE.to_vec()].concat();
            let spec = PacketSpec {
                transport: transport.clone(),
                data,
                ..sample_udp_packet()
            };
            let (frame, key) = (spec.frame(), spec.key());
            let flow = bench.make_flow(&frame, key, key);
            bench.install_flow(&flow);
            assert_eq!(bench.forward_frame(&frame).is_some(), passes, "{spec:?}");
        }
    }
}

fn flow_is_forwarded_only_while_fence_generation_and_next_hop_are_valid(mut bench: FastPathBench) {
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    bench.install_flow(&flow);
    assert!(bench.forward_frame(&frame).is_some());

    let source = |frame: Option<Vec<u8>>| frame.unwrap()[6..12].to_vec();
    assert_eq!(source(bench.forward_frame(&frame)), VIRTUAL_MAC.0);
    bench.epoch_fence.start_drain();
    assert_eq!(source(bench.forward_frame(&frame)), DEVICE_MAC.0);
    let usual = next_hop_via(bench.device, 1_500);
    let with_one_mac = xdp::NextHop {
        device_mac: None,
        ..usual
    };
    bench.next_hops.set(bench.next_hop_slot, Some(with_one_mac));
    assert_eq!(bench.forward_frame(&frame), None, "left to the active node");
    bench.next_hops.set(bench.next_hop_slot, Some(usual));

    bench.epoch_fence.close();
    assert_eq!(bench.forward_frame(&frame), None, "on standby");
    bench.epoch_fence.open(Epoch(TEST_EPOCH + 1));
    assert!(bench.forward_frame(&frame).is_some());
    assert!(
        bench
            .control
            .time_since_epoch_first_packet(GroupId::First, Epoch(TEST_EPOCH + 1))
            .is_some()
    );
    assert_eq!(
        bench
            .control
            .time_since_epoch_first_packet(GroupId::First, Epoch(TEST_EPOCH)),
        None
    );

    bench.control.set_generation(CONFIG_GENERATION + 1);
    assert_eq!(bench.forward_frame(&frame), None, "another configuration");
    bench.control.set_generation(CONFIG_GENERATION);

    let mut flooded = frame.clone();
    flooded[5] ^= 1;
    assert_eq!(bench.forward_frame(&flooded), None, "for another station");

    let length = u16::try_from(frame.len() - 14).unwrap();
    let (neighbor, device) = (bench.next_hop_slot, bench.device);
    assert!(bench.next_hops.take_used_flag(neighbor) && !bench.next_hops.take_used_flag(neighbor));
    bench
        .next_hops
        .set(neighbor, Some(next_hop_via(device, length - 1)));
    assert_eq!(bench.forward_frame(&frame), None, "too big");
    bench.next_hops.set(neighbor, None);
    assert_eq!(
        bench.forward_frame(&frame),
        None,
        "the neighbour is unresolved"
    );
    bench
        .next_hops
        .set(neighbor, Some(next_hop_via(device, length)));
    assert!(bench.forward_frame(&frame).is_some());
}

/// The fast path stops when the fence's lease expires, because a stalled node cannot close its epoch fence and the peer
/// may have taken over.
fn forwarding_stops_when_the_epoch_fence_lease_expires(mut bench: FastPathBench) {
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    bench.install_flow(&flow);
    bench
        .epoch_fence
        .renew_lease(Instant::START + FENCE_CLOCK_START + Duration::from_hours(1));
    assert!(bench.forward_frame(&frame).is_some());
    bench
        .epoch_fence
        .renew_lease(Instant::START + FENCE_CLOCK_START / 2);
    assert_eq!(bench.forward_frame(&frame), None);
    bench
        .epoch_fence
        .renew_lease(Instant::START + FENCE_CLOCK_START + Duration::from_hours(1));
    assert!(bench.forward_frame(&frame).is_some(), "it goes on");

    // The programs must not keep the time of an earlier packet.
    let fence = bench
        .control
        .epoch_fence(types::GroupId::First, Instant::START)
        .unwrap();
    fence.lease_expiry_ns.store(
        xdp::monotonic_ns().unwrap(),
        std::sync::atomic::Ordering::SeqCst,
    );
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(bench.forward_frame(&frame), None);
}

/// XDP passes on a packet with a partial checksum, because an incremental update cannot make that checksum correct.
#[test]
fn xdp_does_not_forward_a_packet_with_a_partial_checksum() {
    let bench = std::cell::RefCell::new(FastPathBench::new());
    let forwarded = std::cell::Cell::new(0_u32);
    let case = |spec: PacketSpec| {
        let mut bench = bench.borrow_mut();
        let spec = bias_toward_typical_packet(spec, 1);
        let (mut frame, key) = (spec.frame(), spec.key());
        let flow = bench.make_flow(&frame, key, key);
        bench.install_flow(&flow);
        forwarded.set(forwarded.get() + u32::from(bench.forward_frame(&frame).is_some()));
        partial::set_partial_checksum(&mut frame);
        if partial::has_partial_checksum(&frame) {
            prop_assert_eq!(bench.forward_frame(&frame), None);
        }
        bench.evict_flow(&key);
        Ok(())
    };
    proptest_runner(1_000)
        .run(&any_packet_spec(), case)
        .unwrap();
    assert!(forwarded.get() > 500, "only {} passed", forwarded.get());
}

/// XDP forwards a packet whose valid checksum equals the pseudo-header sum; on the slow path, later packets of its flow
/// would overtake it.
#[test]
fn xdp_forwards_a_valid_checksum_that_resembles_a_partial_one() {
    let (mut bench, mut runner) = (FastPathBench::new(), proptest_runner(1));
    let mut tried = 0;
    while tried < 40 {
        let mut spec = bias_toward_typical_packet(
            any_packet_spec().new_tree(&mut runner).unwrap().current(),
            1,
        );
        spec.data.resize([2, 3, 1_399, 1_400][tried % 4], 0x5a);
        let mut left = spec.frame();
        partial::set_partial_checksum(&mut left);
        let Ok(Frame::Ip(ip)) = parse(&left) else {
            continue;
        };
        // Adjust two payload bytes so that the partial checksum becomes the correct one.
        let off =
            wire::checksum::transport_checksum(ip.src, ip.dst, ip.protocol, ip.l4(&left)).unwrap();
        let word = wire::checksum::Sum::new()
            .add_bytes(&spec.data[..2])
            .add_u16(off)
            .fold();
        spec.data[..2].copy_from_slice(&word.to_be_bytes());
        let (frame, key) = (spec.frame(), spec.key());
        if let Some(expected) =
            expected_output(&frame, &key).filter(|_| partial::resembles_partial_checksum(&frame))
        {
            let flow = bench.make_flow(&frame, key, key);
            bench.install_flow(&flow);
            assert_eq!(bench.forward_frame(&frame), Some(expected));
            bench.evict_flow(&key);
            tried += 1;
        }
    }
}

fn forwarded_packets_are_counted_per_flow_and_interface(mut bench: FastPathBench) {
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    let place = bench.device;
    assert_eq!(bench.flows.flow_counters(place, &key).unwrap(), None);
    bench.install_flow(&flow);
    let before = bench.flows.flow_counters(place, &key).unwrap().unwrap();
    assert_eq!((before.packets, before.idle_time), (0, None));
    for _ in 0..5 {
        bench.forward_frame(&frame);
    }
    let usage = bench.flows.flow_counters(place, &key).unwrap().unwrap();
    let length = u64::try_from(frame.len() - 14).unwrap();
    assert_eq!((usage.packets, usage.bytes), (5, 5 * length));
    assert!(usage.idle_time.unwrap() < Duration::from_secs(1));
    let traffic = bench.program.interfaces.traffic(place).unwrap();
    assert_eq!((traffic.rx_packets, traffic.tx_packets), (5, 5));
}

#[test]
fn flow_presence_check_sees_unflushed_changes_and_ignores_counters() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    assert!(!bench.flows.contains(&flow));
    bench.flows.put(&flow);
    assert!(bench.flows.contains(&flow));
    bench.install_flow(&flow);
    assert!(bench.forward_frame(&frame).is_some());
    assert!(bench.flows.contains(&flow));
    assert!(!bench.flows.contains(&Flow {
        config_generation: CONFIG_GENERATION + 1,
        ..flow
    }));
    bench.flows.remove(bench.device, &key);
    assert!(!bench.flows.contains(&flow));
}

#[test]
fn flow_changes_apply_in_order_and_a_full_map_is_reported() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    let place = bench.device;
    let other = |port: u16| FlowKey {
        src: Endpoint::new(key.src.ip, port),
        ..key
    };
    bench.flows.remove(place, &other(1));
    bench.flows.remove(place, &key);
    bench.flows.put(&flow);
    bench.flows.flush().unwrap();
    assert!(bench.forward_frame(&frame).is_some(), "removed, then put");
    bench.flows.put(&flow);
    bench.flows.remove(place, &other(2));
    bench.flows.remove(place, &key);
    bench.flows.flush().unwrap();
    assert_eq!(
        bench.forward_frame(&frame),
        None,
        "put, then removed, behind one that is not there"
    );

    for port in 0..100 {
        bench.flows.put(&Flow {
            ingress_key: other(port),
            egress_key: other(port),
            ..flow
        });
    }
    let refused = bench.flows.flush().unwrap_err();
    assert_eq!(refused.unwritten_flows, 36, "{refused:?}");
}

#[test]
fn sweep_removes_flows_of_other_configuration_generations() {
    let mut bench = FastPathBench::new();
    let spec = sample_udp_packet();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.make_flow(&frame, key, key);
    let place = bench.device;
    for port in 0..40 {
        let key = FlowKey {
            src: Endpoint::new(key.src.ip, port),
            ..key
        };
        bench.flows.put(&Flow {
            ingress_key: key,
            egress_key: key,
            config_generation: CONFIG_GENERATION - 1,
            ..flow
        });
    }
    bench.install_flow(&flow);
    let devices = [place.ifindex()];
    assert_eq!(
        bench
            .flows
            .remove_stale_generations(CONFIG_GENERATION, &devices)
            .unwrap(),
        40
    );
    assert_eq!(
        bench
            .flows
            .remove_stale_generations(CONFIG_GENERATION, &devices)
            .unwrap(),
        0
    );
    assert!(
        bench.forward_frame(&frame).is_some(),
        "the current generation's flow is kept"
    );

    assert_eq!(
        bench.flows.referenced_next_hops().unwrap(),
        [flow.next_hop].into()
    );
    let next = CONFIG_GENERATION + 1;
    assert_eq!(
        bench
            .flows
            .remove_stale_generations(next, &devices)
            .unwrap(),
        0
    );
    let usage = bench.flows.flow_counters(place, &key).unwrap().unwrap();
    assert_eq!(usage.packets, 1, "the counters are kept for the session");
    assert_eq!(
        bench.flows.remove_stale_generations(next, &[]).unwrap(),
        1,
        "its device is gone"
    );
    assert!(bench.flows.referenced_next_hops().unwrap().is_empty());
}

/// Generates an IPv4 UDP datagram that the fast path can forward.
fn sample_udp_packet() -> PacketSpec {
    let mut runner = proptest_runner(1);
    loop {
        let spec = any_packet_spec().new_tree(&mut runner).unwrap().current();
        let key = spec.key();
        let frame = spec.frame();
        if key.protocol == Protocol::UDP
            && key.src.ip.is_ipv4()
            && expected_output(&frame, &key).is_some()
        {
            return spec;
        }
    }
}
