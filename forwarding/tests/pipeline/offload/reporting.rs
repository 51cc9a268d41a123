//! Tests of new TCP connections whose segments the fast path forwards and reports.

use std::time::Duration;

use forwarding::FlowEntry;
use session::Session;
use types::{Direction, EnforcedMss, SessionChange, TcpState, TrafficCounts};
use xdp::{SegmentReport, SynAckPath};

use crate::support::{
    LAN, SERVER, SERVER_MAC, TestBench, WAN, frame_from_client, frame_from_server, source_port,
};

const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;
const FIN_ACK: u8 = 0x11;
const SYN_ACK: u8 = 0x12;

/// Sends a SYN from `port`, and returns the reporting flows that it has caused.
fn send_syn(bench: &mut TestBench, port: u16) -> Option<([FlowEntry; 2], SynAckPath)> {
    bench.outbox.reporting_flows = Some(Vec::new());
    bench.assert_forwarded(
        LAN,
        frame_from_client(SERVER).tcp((port, 443), SYN, 1, 0, b""),
    );
    bench.outbox.reporting_flows.as_mut()?.pop()
}

fn report(bench: &mut TestBench, flow: &FlowEntry, tcp_flags: u8) {
    bench.outbox.segment_reports.push_back(SegmentReport {
        key: flow.ingress_key,
        tcp_flags,
        volume: TrafficCounts::single_packet(40),
    });
    bench.start_batch();
}

fn connect(bench: &mut TestBench) -> [FlowEntry; 2] {
    let ([forward, reverse], _) = send_syn(bench, 40_000).unwrap();
    report(bench, &reverse, SYN_ACK);
    report(bench, &forward, ACK);
    [forward, reverse]
}

fn session(bench: &TestBench) -> &Session {
    bench.shards[0].table().iter().next().unwrap().1
}

#[test]
fn reports_give_the_same_state_and_counters_as_packets() {
    let state = |bench: &TestBench| {
        let it = session(bench);
        let counts = [Direction::Forward, Direction::Reverse].map(|way| it.traffic_counts(way));
        (
            it.tcp_state(),
            it.is_established(),
            it.idle_timeout(),
            counts,
        )
    };
    for seed in 0..50 {
        let (mut fast, mut slow) = (TestBench::active(), TestBench::active());
        let ([forward, reverse], _) = send_syn(&mut fast, 40_000).unwrap();
        let from_client = |flags| frame_from_client(SERVER).tcp((40_000, 443), flags, 1, 0, b"");
        let outside = source_port(&slow.assert_forwarded(LAN, from_client(SYN)));
        for step in 0..20 {
            let [kind, side, ..] = types::digest::splitmix64(seed * 20 + step).to_be_bytes();
            let flags = [SYN, SYN_ACK, ACK, ACK, FIN_ACK, FIN_ACK, RST][usize::from(kind) % 7];
            if flags == SYN {
                assert_eq!(send_syn(&mut fast, 40_000), None, "the flows exist");
                slow.assert_forwarded(LAN, from_client(SYN));
            } else if side < 128 {
                report(&mut fast, &forward, flags);
                slow.assert_forwarded(LAN, from_client(flags));
            } else {
                report(&mut fast, &reverse, flags);
                slow.assert_forwarded(
                    WAN,
                    frame_from_server().tcp((443, outside), flags, 1, 0, b""),
                );
            }
            assert_eq!(state(&fast), state(&slow), "seed {seed}, step {step}");
        }
    }
}

#[test]
fn closed_connection_is_replicated_and_evicted_and_can_reopen() {
    let mut bench = TestBench::active();
    let [forward, reverse] = connect(&mut bench);
    bench.take_session_changes();
    for (flow, flags) in [(reverse, FIN_ACK), (forward, FIN_ACK), (reverse, ACK)] {
        report(&mut bench, &flow, flags);
    }
    let changes = bench.take_session_changes();
    assert!(matches!(&changes[..], [SessionChange::Put(it)] if it.tcp == Some(TcpState::TimeWait)));
    assert_eq!(bench.session_count_after_seconds(0), 1);
    assert_eq!(
        bench.outbox.evicted_flows,
        [reverse.ingress_key, forward.ingress_key]
    );
    assert_eq!(connect(&mut bench), [forward, reverse]);
    assert_eq!(session(&bench).tcp_state(), Some(TcpState::Established));
}

#[test]
fn traffic_time_or_resharding_gives_a_connection_ordinary_flows_without_a_gap() {
    let causes: [fn(&mut TestBench, &FlowEntry); 3] = [
        |bench, flow| (0..64).for_each(|_| report(bench, flow, ACK)),
        |bench, _| assert_eq!(bench.session_count_after_seconds(1), 1),
        |bench, _| bench.begin_resharding(2),
    ];
    for cause in causes {
        let mut bench = TestBench::active();
        let flows = connect(&mut bench);
        bench.session_count_after_seconds(0);
        assert_eq!(bench.take_offloaded_flows(), []);
        cause(&mut bench, &flows[1]);
        bench.start_batch();
        assert_eq!(bench.take_offloaded_flows(), flows);
        assert_eq!(bench.outbox.evicted_flows, []);
    }
}

#[test]
fn deleted_session_loses_its_reporting_flows() {
    let mut bench = TestBench::active();
    let [forward, _] = connect(&mut bench);
    let id = session(&bench).id();
    bench.shards[0].delete_sessions(&[id], &mut bench.outbox);
    assert_eq!(bench.outbox.evicted_flows.len(), 2);
    report(&mut bench, &forward, ACK);
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn syn_flood_gets_a_bounded_number_of_flows_for_a_bounded_time() {
    let mut bench = TestBench::with_edited_plan(1, |plan| plan.limits.max_sessions = 10_000);
    bench.outbox.reporting_flows = Some(Vec::new());
    for port in 1..=3_000 {
        bench.assert_forwarded(
            LAN,
            frame_from_client(SERVER).tcp((40_001, port), SYN, 1, 0, b""),
        );
    }
    assert_eq!(bench.outbox.reporting_flows.take().unwrap().len(), 2_048);
    assert!(
        !session(&bench).is_offloaded(Direction::Reverse),
        "eviction must treat it as unanswered"
    );
    assert_eq!(bench.session_count_after_seconds(1), 3_000);
    assert_eq!(bench.outbox.evicted_flows.len(), 2 * 2_048);
    assert_eq!(bench.take_offloaded_flows(), []);
    assert!(send_syn(&mut bench, 40_000).is_some());
}

#[test]
fn syn_from_an_unresolved_host_gets_no_flows() {
    let mut bench = TestBench::active();
    bench.set_neighbors(&[(2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    assert_eq!(send_syn(&mut bench, 40_000), None);
}

#[test]
fn mss_limit_on_either_interface_keeps_the_syn_ack_in_user_space() {
    let path = |mut bench| send_syn(&mut bench, 40_000).unwrap().1;
    assert_eq!(path(TestBench::active()), SynAckPath::FastPath);
    for port in [LAN, WAN] {
        let bench = TestBench::with_edited_plan(1, |plan| {
            plan.interfaces[port.0].enforced_mss = EnforcedMss::Automatic;
        });
        assert_eq!(path(bench), SynAckPath::UserSpace);
    }
}

/// Invariant 5.
#[test]
fn standby_ignores_a_late_report() {
    let mut bench = TestBench::active();
    let [forward, _] = connect(&mut bench);
    bench.become_standby();
    bench.advance(Duration::from_millis(1));
    report(&mut bench, &forward, RST);
    assert_eq!(session(&bench).tcp_state(), Some(TcpState::Established));
}
