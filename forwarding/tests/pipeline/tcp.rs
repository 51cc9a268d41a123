//! Tests of TCP segments without a session (`transport-state-enforcement`), and of invalid TCP flags.

use forwarding::Outcome;
use session::policy::MidFlowTcpHandling;
use types::{DropReason, GroupId, NodeId, SessionSyncState, TcpState};

use crate::support::frames::FrameBuilder;
use crate::support::plan::plan_with_enforcement;
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, LAN, LAN_VIRTUAL_MAC, SERVER, TestBench, WAN, frame_from_client,
    frame_from_server, source_port,
};

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const RST: u8 = 0x04;

fn bench_with_enforcement(enforcement: MidFlowTcpHandling) -> TestBench {
    let mut bench = TestBench::with_plan(plan_with_enforcement(NodeId(1), 1, enforcement));
    bench.become_active(EPOCH);
    bench
        .shared
        .set_sync_state(GroupId::First, SessionSyncState::Complete);
    bench
}

/// RFC 9293 §3.10.7.1: the reset takes its sequence number from the segment's acknowledgment.
#[test]
fn mid_flow_tcp_is_reset_by_default() {
    let mut bench = bench_with_enforcement(MidFlowTcpHandling::Reset);
    let data = frame_from_client(SERVER).tcp((40_000, 443), ACK, 1000, 2000, b"data");
    assert_eq!(bench.receive(LAN, data), Err(DropReason::MidFlowTcp));
    let (port, sent) = bench.take_single_sent_frame();
    let reset = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT);
    let expected = reset.tcp((443, 40_000), RST, 2000, 0, b"");
    assert_eq!(port, LAN);
    assert_eq!(sent[..12], expected[..12]);
    assert_eq!(sent[34..48], expected[34..48]);

    let stray = frame_from_client(SERVER).tcp((40_000, 443), RST, 1000, 0, b"");
    assert_eq!(bench.receive(LAN, stray), Err(DropReason::MidFlowTcp));
    assert!(
        bench.take_sent_frames().is_empty(),
        "a reset is not answered"
    );
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn mid_flow_tcp_is_dropped_silently_in_block_mode() {
    let mut bench = bench_with_enforcement(MidFlowTcpHandling::Block);
    let data = frame_from_client(SERVER).tcp((40_000, 443), ACK, 1000, 2000, b"data");
    assert_eq!(bench.receive(LAN, data), Err(DropReason::MidFlowTcp));
    assert!(bench.take_sent_frames().is_empty());
}

/// Checks that mid-flow TCP gets no reset during session sync. After a silent drop the sender retransmits, and by then
/// the session may have been replicated from the peer node.
#[test]
fn mid_flow_tcp_is_dropped_silently_until_session_sync_is_complete() {
    for (enforcement, sync_state) in [
        (MidFlowTcpHandling::Reset, SessionSyncState::CatchingUp),
        (MidFlowTcpHandling::Reset, SessionSyncState::Severed),
        (MidFlowTcpHandling::Allow, SessionSyncState::CatchingUp),
    ] {
        let mut bench = bench_with_enforcement(enforcement);
        bench.shared.set_sync_state(GroupId::First, sync_state);
        let data = frame_from_client(SERVER).tcp((40_000, 443), ACK, 1000, 2000, b"data");
        assert_eq!(bench.receive(LAN, data), Err(DropReason::SessionAwaited));
        assert!(
            bench.take_sent_frames().is_empty(),
            "{enforcement:?} {sync_state:?}"
        );
        assert_eq!(bench.session_count(), 0);
    }
}

#[test]
fn mid_flow_tcp_opens_a_session_in_allow_mode() {
    let mut bench = bench_with_enforcement(MidFlowTcpHandling::Allow);
    let data = frame_from_client(SERVER).tcp((40_000, 443), ACK, 1000, 2000, b"data");
    assert_eq!(bench.receive(LAN, data), Ok(Outcome::Sent));
    assert_eq!(bench.take_single_sent_frame().0, WAN);
    assert_eq!(bench.session_count(), 1);
}

#[test]
fn tcp_handshake_establishes_the_session() {
    let mut bench = bench_with_enforcement(MidFlowTcpHandling::Reset);
    let client = frame_from_client(SERVER);
    let syn = client.tcp((40_000, 443), SYN, 1, 0, b"");
    assert_eq!(bench.receive(LAN, syn), Ok(Outcome::Sent));
    let external = source_port(&bench.take_single_sent_frame().1);
    let syn_ack = frame_from_server().tcp((443, external), SYN | ACK, 9, 2, b"");
    assert_eq!(bench.receive(WAN, syn_ack), Ok(Outcome::Sent));
    let ack = client.tcp((40_000, 443), ACK, 2, 10, b"");
    assert_eq!(bench.receive(LAN, ack), Ok(Outcome::Sent));

    let (records, _) = bench.shards[0].table_reader().list_chunk(0);
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].record.tcp, Some(TcpState::Established));
    assert!(records[0].record.established);
}

#[test]
fn invalid_tcp_flag_combinations_are_dropped() {
    let mut bench = bench_with_enforcement(MidFlowTcpHandling::Allow);
    for flags in [0, SYN | RST, SYN | 0x01, 0x29] {
        let frame = frame_from_client(SERVER).tcp((40_000, 443), flags, 1, 0, b"");
        assert_eq!(bench.receive(LAN, frame), Err(DropReason::InvalidTcp));
    }
}

#[test]
fn sessionless_connection_is_counted_once_and_only_after_sync_completes() {
    let mut bench = TestBench::active();
    let mut orphans = |sync_state, ports: &[u16]| {
        bench.shared.set_sync_state(GroupId::First, sync_state);
        for port in ports {
            let segment = frame_from_client(SERVER).tcp((*port, 443), ACK, 1, 1, b"");
            bench.receive(LAN, segment).unwrap_err();
        }
        bench.counters[0].sessionless_tcp_connections.get()
    };
    assert_eq!(orphans(SessionSyncState::CatchingUp, &[40_000, 40_001]), 0);
    assert_eq!(
        orphans(
            SessionSyncState::Complete,
            &[40_000, 40_000, 40_002, 40_000]
        ),
        2
    );
}

/// Checks that further data restores a session that a stray TCP reset has closed, on both nodes (RFC 7857 §2.2).
#[test]
fn data_revives_a_session_after_a_stray_reset_and_a_takeover() {
    for strays in [&[RST][..], &[RST, SYN]] {
        let mut first = TestBench::active();
        let outside = first.open_tcp_connection(40_000);
        for flags in strays {
            first.assert_forwarded(
                LAN,
                frame_from_client(SERVER).tcp((40_000, 443), *flags, 9_999_999, 0, b""),
            );
        }
        let mut second = first.peer_after_takeover();
        for bench in [&mut first, &mut second] {
            assert_eq!(bench.session_count_after_seconds(200), 1);
            bench.assert_forwarded(
                WAN,
                frame_from_server().tcp((443, outside), ACK, 10, 2, b"data"),
            );
            assert_eq!(bench.session_count_after_seconds(1_800), 1);
        }
    }
}

#[test]
fn a_takeover_during_the_handshake_leaves_an_established_session() {
    let mut first = TestBench::active();
    let syn = first.assert_forwarded(
        LAN,
        frame_from_client(SERVER).tcp((40_000, 443), SYN, 1, 0, b""),
    );
    let mut second = first.peer_after_takeover();
    second.assert_forwarded(
        LAN,
        frame_from_client(SERVER).tcp((40_000, 443), ACK, 2, 10, b"x"),
    );
    second.assert_forwarded(
        WAN,
        frame_from_server().tcp((443, source_port(&syn)), ACK, 10, 3, b""),
    );
    assert_eq!(second.session_count_after_seconds(1_800), 1);
}
