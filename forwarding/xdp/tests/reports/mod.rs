//! Tests of flows that report their TCP segments.

use std::os::fd::AsFd;

use nix::poll::{PollFd, PollFlags, poll};
use types::{Endpoint, FlowKey, TrafficCounts};
use xdp::{Flow, ReportRing, SegmentReport, SynAckPath};

use crate::naive::{PacketSpec, Transport};
use crate::rig::{FastPathBench, NEIGHBOR_MAC, VIRTUAL_MAC};
use crate::tc::{IPV4_ADDRESSES, IPV6_ADDRESSES};

const ACK: u8 = 0x10;
const FIN_ACK: u8 = 0x11;
const SYN_ACK: u8 = 0x12;

crate::rig::at_both_levels!(
    valid_segments_except_syn_are_forwarded_and_reported,
    clamped_syn_ack_and_svr_metadata_go_to_user_space,
    full_ring_sends_segments_to_user_space,
    ordinary_flow_replaces_a_reporting_one,
    report_wakes_a_reader_that_asks_for_it,
);

fn segment([src, dst, _]: [&str; 3], flags: u8) -> PacketSpec {
    PacketSpec {
        src: Endpoint::new(src.parse().unwrap(), 40_000),
        dst: Endpoint::new(dst.parse().unwrap(), 443),
        transport: Transport::Tcp {
            seq: 1,
            ack: 2,
            flags,
            options: Vec::new(),
        },
        data: vec![7; 20],
        ttl: 64,
        option_or_extension_count: 0,
    }
}

/// Installs the reporting flows of a connection with source NAT, and returns the forward one.
fn connect(
    bench: &mut FastPathBench,
    addresses: [&str; 3],
    syn_ack: SynAckPath,
) -> (Flow, ReportRing) {
    let ring = bench.program.open_report_ring(63).unwrap();
    let spec = segment(addresses, ACK);
    let (frame, key) = (spec.frame(), spec.key());
    let translated = FlowKey {
        src: Endpoint::new(addresses[2].parse().unwrap(), 50_000),
        ..key
    };
    let flows = [
        bench.make_flow(&frame, key, translated),
        bench.make_flow(&frame, translated.reversed(), key.reversed()),
    ];
    bench.flows.put_reporting(&flows, &ring, syn_ack);
    (flows[0], ring)
}

fn is_forwarded(bench: &FastPathBench, flags: u8) -> bool {
    bench
        .forward_frame(&segment(IPV4_ADDRESSES, flags).frame())
        .is_some()
}

fn valid_segments_except_syn_are_forwarded_and_reported(mut bench: FastPathBench) {
    for (addresses, bytes) in [(IPV4_ADDRESSES, 60), (IPV6_ADDRESSES, 80)] {
        let (flow, mut ring) = connect(&mut bench, addresses, SynAckPath::FastPath);
        for flags in 0..=u8::MAX {
            let (spec, tcp_flags) = (segment(addresses, flags), flags & 0x17);
            let passes = matches!(tcp_flags, ACK | FIN_ACK | SYN_ACK | 0x04 | 0x14);
            let sent = bench.forward_frame(&spec.frame());
            let mut expected = PacketSpec {
                src: flow.egress_key.src,
                ttl: spec.ttl - 1,
                ..spec
            }
            .frame();
            wire::rewrite::set_macs(&mut expected, NEIGHBOR_MAC, VIRTUAL_MAC);
            assert_eq!(sent, passes.then_some(expected), "{flags:#x}");
            let report = SegmentReport {
                key: flow.ingress_key,
                tcp_flags,
                volume: TrafficCounts { packets: 1, bytes },
            };
            assert_eq!(ring.pop(), passes.then_some(report), "{flags:#x}");
        }
    }
}

fn clamped_syn_ack_and_svr_metadata_go_to_user_space(mut bench: FastPathBench) {
    let (_, mut ring) = connect(&mut bench, IPV4_ADDRESSES, SynAckPath::UserSpace);
    assert!(!is_forwarded(&bench, SYN_ACK));
    let metadata = PacketSpec {
        data: wire::svr::METADATA_MAGIC_COOKIE.to_vec(),
        ..segment(IPV4_ADDRESSES, FIN_ACK)
    };
    assert_eq!(bench.forward_frame(&metadata.frame()), None);
    assert_eq!(ring.pop(), None);
    assert!(is_forwarded(&bench, FIN_ACK));
}

fn full_ring_sends_segments_to_user_space(mut bench: FastPathBench) {
    let (_, mut ring) = connect(&mut bench, IPV4_ADDRESSES, SynAckPath::FastPath);
    let forwarded = (0..ReportRing::CAPACITY + 10)
        .filter(|_| is_forwarded(&bench, ACK))
        .count();
    assert!(
        (ReportRing::CAPACITY - 1..=ReportRing::CAPACITY).contains(&forwarded),
        "{forwarded}"
    );
    assert!(!is_forwarded(&bench, FIN_ACK));
    assert_eq!(std::iter::from_fn(|| ring.pop()).count(), forwarded);
    assert!(is_forwarded(&bench, FIN_ACK));
}

fn ordinary_flow_replaces_a_reporting_one(mut bench: FastPathBench) {
    let (flow, mut ring) = connect(&mut bench, IPV4_ADDRESSES, SynAckPath::FastPath);
    assert!(is_forwarded(&bench, ACK) && ring.pop().is_some());
    bench.install_flow(&flow);
    assert!(is_forwarded(&bench, ACK) && !is_forwarded(&bench, FIN_ACK));
    assert_eq!(ring.pop(), None);
    assert_eq!(
        bench.flows.take(&[(flow.ingress, flow.ingress_key)])[0].packets,
        1
    );
}

fn report_wakes_a_reader_that_asks_for_it(mut bench: FastPathBench) {
    let (_, ring) = connect(&mut bench, IPV4_ADDRESSES, SynAckPath::FastPath);
    ring.set_wakeup(true);
    let (descriptor, start_ns) = (ring.as_fd(), xdp::monotonic_ns().unwrap());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            poll(
                &mut [PollFd::new(descriptor, PollFlags::POLLIN)],
                30_000_u16,
            )
            .unwrap()
        });
        std::thread::sleep(std::time::Duration::from_millis(100));
        assert!(is_forwarded(&bench, FIN_ACK));
    });
    // Without a wake-up, `poll` finds the report only at its timeout.
    assert!(xdp::monotonic_ns().unwrap() - start_ns < 29_000_000_000);
}
