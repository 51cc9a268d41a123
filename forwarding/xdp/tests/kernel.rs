//! The program against the session processors' own rewriting, packet by packet, in the kernel.
//!
//! Loading a program takes root: `cargo test --workspace --test kernel`.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "helpers of a test may fail it"
)]

mod af_xdp;
mod eviction;
mod groups;
#[path = "../../../proto/wire/tests/naive/mod.rs"]
mod naive;
mod owner;
mod partial;
mod reuse;
mod rig;
mod tap;
mod tc;
mod vlans;

use std::time::Duration;

use naive::{Spec, spec, spec_and_endpoints};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use rig::{
    AGE, Bench, DEVICES, EPOCH, GENERATION, OURS, expected, leaving, mostly_plain, next_hop, runner,
};
use types::{Endpoint, Epoch, FlowKey, GroupId, Instant, Protocol};
use wire::packet::{Frame, parse};
use xdp::Flow;

crate::rig::at_both_levels!(
    every_packet_leaves_as_its_session_processor_would_send_it,
    a_damaged_packet_never_passes_alone,
    answers_to_the_nodes_pings_are_left_to_the_node,
    what_begins_like_a_peers_metadata_is_left_to_the_session_processor,
    a_decision_is_repeated_only_while_it_stands,
    nothing_is_forwarded_when_the_gate_is_not_vouched_for_any_more,
    every_packet_is_counted
);

fn every_packet_leaves_as_its_session_processor_would_send_it(bench: Bench) {
    let bench = std::cell::RefCell::new(bench);
    let forwarded = std::cell::Cell::new(0_u32);
    let case = |((spec, src, dst), dice): ((Spec, Endpoint, Endpoint), u8)| {
        let mut bench = bench.borrow_mut();
        let spec = mostly_plain(spec, dice);
        let (frame, key) = (spec.frame(), spec.key());
        for leaves in [leaving(&key, src, dst), key] {
            let flow = bench.flow(&frame, key, leaves);
            bench.teach(&flow);
            let (expected, sent) = (expected(&frame, &leaves), bench.run(&frame));
            forwarded.set(forwarded.get() + u32::from(sent.is_some()));
            // First: cases that fail would fill the map while they are shrunk.
            bench.forget(&key);
            prop_assert_eq!(sent, expected);
            prop_assert_eq!(bench.run(&frame), None);
        }
        Ok(())
    };
    let packets = (spec_and_endpoints(), any::<u8>());
    runner(4_000).run(&packets, case).unwrap();
    assert!(forwarded.get() > 5_000, "only {} passed", forwarded.get());
}

/// Cut off at every length, or with any byte changed, a frame passes only if a session processor would pass it as well.
fn a_damaged_packet_never_passes_alone(bench: Bench) {
    let bench = std::cell::RefCell::new(bench);
    let case = |(spec, at, byte): (Spec, usize, u8)| {
        let mut bench = bench.borrow_mut();
        let spec = mostly_plain(spec, byte);
        let (frame, key) = (spec.frame(), spec.key());
        let flow = bench.flow(&frame, key, key);
        bench.teach(&flow);
        // The kernel tries nothing shorter than an Ethernet header.
        let cuts = (14..frame.len()).map(|length| &frame[..length]);
        let mut changed = frame.clone();
        let place = 12 + at % (frame.len() - 12);
        changed[place] = byte;
        for damaged in cuts.chain([changed.as_slice()]) {
            let known = match parse(damaged) {
                Ok(Frame::Ip(ip)) => ip.flow_key() == Some(key),
                Ok(Frame::Arp(_)) | Err(_) => false,
            };
            // TC knows that such a checksum is merely wrong, and forwards the packet.
            if bench.tap.is_some() && partial::is_left_to_card(damaged) {
                continue;
            }
            let expected = expected(damaged, &key).filter(|_| known);
            prop_assert_eq!(bench.run(damaged), expected);
        }
        bench.forget(&key);
        Ok(())
    };
    let damage = (spec(), any::<usize>(), any::<u8>());
    runner(4_000).run(&damage, case).unwrap();
}

/// One identifier of 65 536 is that of the node's own pings, and a session may have it as well.
fn answers_to_the_nodes_pings_are_left_to_the_node(mut bench: Bench) {
    for (id, passes) in [(wire::presence::PING, false), (7, true)] {
        let dst = Endpoint {
            port: id,
            ..sample().dst
        };
        let spec = Spec {
            src: Endpoint {
                port: 0,
                ..sample().src
            },
            dst,
            transport: naive::Transport::EchoReply,
            ..sample()
        };
        let (frame, key) = (spec.frame(), spec.key());
        let flow = bench.flow(&frame, key, key);
        bench.teach(&flow);
        assert_eq!(bench.run(&frame).is_some(), passes);
        assert_eq!(expected(&frame, &key).is_some(), passes);
    }
}

fn what_begins_like_a_peers_metadata_is_left_to_the_session_processor(mut bench: Bench) {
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
            let data = [vec![0; skipped], wire::svr::COOKIE.to_vec()].concat();
            let spec = Spec {
                transport: transport.clone(),
                data,
                ..sample()
            };
            let (frame, key) = (spec.frame(), spec.key());
            let flow = bench.flow(&frame, key, key);
            bench.teach(&flow);
            assert_eq!(bench.run(&frame).is_some(), passes, "{spec:?}");
        }
    }
}

fn a_decision_is_repeated_only_while_it_stands(mut bench: Bench) {
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    bench.teach(&flow);
    assert!(bench.run(&frame).is_some());

    let source = |frame: Option<Vec<u8>>| frame.map(|frame| frame[6..12].to_vec());
    assert_eq!(source(bench.run(&frame)), Some(OURS.0.to_vec()));
    bench.gate.linger();
    assert_eq!(source(bench.run(&frame)), Some(DEVICES.0.to_vec()));

    bench.gate.close();
    assert_eq!(bench.run(&frame), None, "on standby");
    bench.gate.open(Epoch(EPOCH + 1));
    assert!(bench.run(&frame).is_some());
    assert!(
        bench
            .control
            .first_packet(GroupId::First, Epoch(EPOCH + 1))
            .is_some()
    );
    assert_eq!(
        bench.control.first_packet(GroupId::First, Epoch(EPOCH)),
        None
    );

    bench.control.set_generation(GENERATION + 1);
    assert_eq!(bench.run(&frame), None, "another configuration");
    bench.control.set_generation(GENERATION);

    let mut flooded = frame.clone();
    flooded[5] ^= 1;
    assert_eq!(bench.run(&flooded), None, "for another station");

    let length = u16::try_from(frame.len() - 14).unwrap();
    let (neighbor, device) = (bench.neighbor, bench.device);
    assert!(bench.next_hops.take_used(neighbor) && !bench.next_hops.take_used(neighbor));
    bench
        .next_hops
        .set(neighbor, Some(next_hop(device, length - 1)));
    assert_eq!(bench.run(&frame), None, "too big");
    bench.next_hops.set(neighbor, None);
    assert_eq!(bench.run(&frame), None, "nobody knows the neighbour");
    bench
        .next_hops
        .set(neighbor, Some(next_hop(device, length)));
    assert!(bench.run(&frame).is_some());
}

/// Another node may have taken over from one that stands still, and nobody here could say so.
fn nothing_is_forwarded_when_the_gate_is_not_vouched_for_any_more(mut bench: Bench) {
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    bench.teach(&flow);
    bench
        .gate
        .vouch(Instant::START + AGE + Duration::from_hours(1));
    assert!(bench.run(&frame).is_some());
    bench.gate.vouch(Instant::START + AGE / 2);
    assert_eq!(bench.run(&frame), None);
    bench
        .gate
        .vouch(Instant::START + AGE + Duration::from_hours(1));
    assert!(bench.run(&frame).is_some(), "it goes on");
}

/// What the program would add to such a sum never becomes a right one.
#[test]
fn a_packet_whose_checksum_is_left_to_a_card_takes_the_long_way() {
    let bench = std::cell::RefCell::new(Bench::new());
    let forwarded = std::cell::Cell::new(0_u32);
    let case = |spec: Spec| {
        let mut bench = bench.borrow_mut();
        let spec = mostly_plain(spec, 1);
        let (mut frame, key) = (spec.frame(), spec.key());
        let flow = bench.flow(&frame, key, key);
        bench.teach(&flow);
        forwarded.set(forwarded.get() + u32::from(bench.run(&frame).is_some()));
        partial::leave_to_card(&mut frame);
        if partial::is_left_to_card(&frame) {
            prop_assert_eq!(bench.run(&frame), None);
        }
        bench.forget(&key);
        Ok(())
    };
    runner(1_000).run(&spec(), case).unwrap();
    assert!(forwarded.get() > 500, "only {} passed", forwarded.get());
}

/// On the long way it would be overtaken by the next ones of its flow.
#[test]
fn a_packet_whose_checksum_only_looks_so_stays_in_the_kernel() {
    let (mut bench, mut runner) = (Bench::new(), runner(1));
    let mut tried = 0;
    while tried < 40 {
        let mut spec = mostly_plain(spec().new_tree(&mut runner).unwrap().current(), 1);
        spec.data.resize([2, 3, 1_399, 1_400][tried % 4], 0x5a);
        let mut left = spec.frame();
        partial::leave_to_card(&mut left);
        let Ok(Frame::Ip(ip)) = parse(&left) else {
            continue;
        };
        // Two bytes of its data make up for what that checksum is off.
        let off = wire::checksum::transport(ip.src, ip.dst, ip.protocol, ip.l4(&left)).unwrap();
        let word = wire::checksum::Sum::new()
            .bytes(&spec.data[..2])
            .word(off)
            .fold();
        spec.data[..2].copy_from_slice(&word.to_be_bytes());
        let (frame, key) = (spec.frame(), spec.key());
        if let Some(expected) =
            expected(&frame, &key).filter(|_| partial::looks_left_to_card(&frame))
        {
            let flow = bench.flow(&frame, key, key);
            bench.teach(&flow);
            assert_eq!(bench.run(&frame), Some(expected));
            bench.forget(&key);
            tried += 1;
        }
    }
}

fn every_packet_is_counted(mut bench: Bench) {
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    let place = bench.device;
    assert_eq!(bench.flows.usage(place, &key).unwrap(), None);
    bench.teach(&flow);
    let before = bench.flows.usage(place, &key).unwrap().unwrap();
    assert_eq!((before.packets, before.idle), (0, None));
    for _ in 0..5 {
        bench.run(&frame);
    }
    let usage = bench.flows.usage(place, &key).unwrap().unwrap();
    let length = u64::try_from(frame.len() - 14).unwrap();
    assert_eq!((usage.packets, usage.bytes), (5, 5 * length));
    assert!(usage.idle.unwrap() < Duration::from_secs(1));
    let traffic = bench.program.interfaces.traffic(place).unwrap();
    assert_eq!((traffic.rx_packets, traffic.tx_packets), (5, 5));
}

#[test]
fn contains_sees_pending_changes_and_ignores_counters() {
    let mut bench = Bench::new();
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    assert!(!bench.flows.contains(&flow));
    bench.flows.put(&flow);
    assert!(bench.flows.contains(&flow));
    bench.teach(&flow);
    assert!(bench.run(&frame).is_some());
    assert!(bench.flows.contains(&flow));
    assert!(!bench.flows.contains(&Flow {
        generation: GENERATION + 1,
        ..flow
    }));
    bench.flows.remove(bench.device, &key);
    assert!(!bench.flows.contains(&flow));
}

#[test]
fn changes_are_made_in_their_order_and_a_full_map_is_told() {
    let mut bench = Bench::new();
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    let place = bench.device;
    let other = |port: u16| FlowKey {
        src: Endpoint::new(key.src.ip, port),
        ..key
    };
    bench.flows.remove(place, &other(1));
    bench.flows.remove(place, &key);
    bench.flows.put(&flow);
    bench.flows.flush().unwrap();
    assert!(bench.run(&frame).is_some(), "removed, then put");
    bench.flows.put(&flow);
    bench.flows.remove(place, &other(2));
    bench.flows.remove(place, &key);
    bench.flows.flush().unwrap();
    assert_eq!(
        bench.run(&frame),
        None,
        "put, then removed, behind one that is not there"
    );

    for port in 0..100 {
        bench.flows.put(&Flow {
            arrives: other(port),
            leaves: other(port),
            ..flow
        });
    }
    let refused = bench.flows.flush().unwrap_err();
    assert_eq!(refused.lost, 36, "{refused:?}");
}

#[test]
fn what_another_configuration_taught_is_swept_away() {
    let mut bench = Bench::new();
    let spec = sample();
    let (frame, key) = (spec.frame(), spec.key());
    let flow = bench.flow(&frame, key, key);
    let place = bench.device;
    for port in 0..40 {
        let key = FlowKey {
            src: Endpoint::new(key.src.ip, port),
            ..key
        };
        bench.flows.put(&Flow {
            arrives: key,
            leaves: key,
            generation: GENERATION - 1,
            ..flow
        });
    }
    bench.teach(&flow);
    let devices = [place.ifindex()];
    assert_eq!(bench.flows.sweep(GENERATION, &devices).unwrap(), 40);
    assert_eq!(bench.flows.sweep(GENERATION, &devices).unwrap(), 0);
    assert!(bench.run(&frame).is_some(), "what counts is left");

    let next = GENERATION + 1;
    assert_eq!(bench.flows.sweep(next, &devices).unwrap(), 0);
    let usage = bench.flows.usage(place, &key).unwrap().unwrap();
    assert_eq!(usage.packets, 1, "its session still wants to know");
    assert_eq!(bench.flows.sweep(next, &[]).unwrap(), 1, "nobody could ask");
}

/// A datagram over IPv4 that passes.
fn sample() -> Spec {
    let mut runner = runner(1);
    loop {
        let spec = spec().new_tree(&mut runner).unwrap().current();
        let key = spec.key();
        let frame = spec.frame();
        if key.protocol == Protocol::UDP && key.src.ip.is_ipv4() && expected(&frame, &key).is_some()
        {
            return spec;
        }
    }
}
