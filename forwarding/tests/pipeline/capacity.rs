//! Tests of port sharing, eviction and limits. With random ports, the test bench has 512.

use std::time::Duration;

use types::DropReason;

use crate::support::frames::FrameBuilder;
use crate::support::ordered_nat::use_random_ports;
use crate::support::{
    DMZ_HOST, LAN, SERVER, SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client,
    frame_from_other_client, frame_from_server, source_port,
};

fn send_udp_returning_nat_port(bench: &mut TestBench, from: u16, to: u16) -> u16 {
    source_port(&bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(from, to, b"x")))
}

fn open_and_close_tcp(bench: &mut TestBench, port: u16) {
    let outside = bench.open_tcp_connection(port);
    bench.assert_forwarded(
        WAN,
        frame_from_server().tcp((443, outside), 0x11, 10, 2, b""),
    );
    bench.assert_forwarded(
        LAN,
        frame_from_client(SERVER).tcp((port, 443), 0x11, 2, 11, b""),
    );
    bench.assert_forwarded(
        WAN,
        frame_from_server().tcp((443, outside), 0x10, 11, 3, b""),
    );
}

#[test]
fn nat_ports_are_reused_across_destinations_on_every_shard_and_after_a_takeover() {
    let mut first = TestBench::with_edited_plan(4, |plan| {
        plan.limits.max_sessions = 10_000;
        use_random_ports(plan);
    });
    let flows: Vec<_> = (10_000..14_000)
        .map(|port| {
            (
                port,
                send_udp_returning_nat_port(&mut first, port, 1 + port % 20),
            )
        })
        .collect();
    let mut second = first.peer_after_takeover();
    for bench in [&mut first, &mut second] {
        for (inside, outside) in &flows {
            let reply = bench.assert_forwarded(
                WAN,
                frame_from_server().udp(1 + inside % 20, *outside, b"y"),
            );
            assert_eq!(reply[36..38], inside.to_be_bytes());
        }
    }
}

/// Checks that the mapping stays endpoint-independent on a shared port (RFC 4787 REQ-1), which UDP hole punching needs.
#[test]
fn inside_endpoint_keeps_its_shared_nat_port_for_other_destinations() {
    let mut bench = TestBench::with_edited_plan(1, use_random_ports);
    for port in 10_000..10_512 {
        send_udp_returning_nat_port(&mut bench, port, 53);
    }
    let stable = (20_000..20_050).filter(|port| {
        send_udp_returning_nat_port(&mut bench, *port, 3478)
            == send_udp_returning_nat_port(&mut bench, *port, *port)
    });
    // The filter of the port's holder has a false positive for one destination in 64.
    assert!(stable.count() >= 46);
}

#[test]
fn new_sessions_evict_closed_connections_but_not_open_ones() {
    for (max_sessions, max_per_host) in [(1_000, None), (100, None), (1_000, Some(100))] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            plan.limits.max_sessions = max_sessions;
            plan.limits.max_sessions_per_host = max_per_host;
            use_random_ports(plan);
        });
        let open = bench.open_tcp_connection(9_000);
        for port in 10_000..13_000 {
            open_and_close_tcp(&mut bench, port);
        }
        let data = bench.assert_forwarded(
            WAN,
            frame_from_server().tcp((443, open), 0x10, 10, 2, b"data"),
        );
        assert_eq!(data[36..38], 9_000_u16.to_be_bytes());
    }
}

#[test]
fn flooding_host_is_refused_while_another_host_still_opens_sessions() {
    for (max_sessions, max_per_host, reason) in [
        (1_000, None, DropReason::NatExhausted),
        (400, None, DropReason::SessionTableFull),
        (1_000, Some(100), DropReason::HostLimit),
    ] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            plan.limits.max_sessions = max_sessions;
            plan.limits.max_sessions_per_host = max_per_host;
            use_random_ports(plan);
        });
        for port in 10_000..11_000 {
            let result = bench.receive(LAN, frame_from_client(SERVER).udp(port, 53, b"x"));
            bench.take_sent_frames();
            if port >= 10_960 {
                assert_eq!(result, Err(reason));
                bench.assert_forwarded(LAN, frame_from_other_client().udp(port, 53, b"x"));
            }
        }
    }
}

/// Creates a node with a table for 100 sessions, in which one client has `count` established connections. Also returns
/// their outside ports.
fn bench_with_connections(count: u16) -> (TestBench, Vec<u16>) {
    let mut bench = TestBench::with_edited_plan(1, |plan| plan.limits.max_sessions = 100);
    let ports = (0..count)
        .map(|it| bench.open_tcp_connection(10_000 + it))
        .collect();
    (bench, ports)
}

/// Sends one datagram from each of 200 WAN hosts to the DMZ, and returns how many open a session.
fn sessions_opened_by_wan_flood(bench: &mut TestBench) -> usize {
    let is_admitted = |host: &u16| {
        let source = format!("203.0.113.{}", 30 + host);
        let frame = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, &source, DMZ_HOST);
        let result = bench.receive(WAN, frame.udp(20_000, 5_000, b"x"));
        bench.take_sent_frames();
        assert!(matches!(result, Ok(_) | Err(DropReason::SessionTableFull)));
        result.is_ok()
    };
    (0..200).filter(is_admitted).count()
}

/// Counts the client's TCP connections on the outside `ports` that still forward data.
fn count_live_connections(bench: &mut TestBench, ports: &[u16]) -> usize {
    let is_alive = |port: &&u16| {
        let data = frame_from_server().tcp((443, **port), 0x10, 10, 2, b"data");
        let result = bench.receive(WAN, data);
        let sent = bench.take_sent_frames();
        result.is_ok() && sent.iter().any(|(port, _)| *port == LAN)
    };
    ports.iter().filter(is_alive).count()
}

#[test]
fn full_table_evicts_only_unanswered_sessions_for_inbound_flows() {
    for (established, admitted) in [(60, 200), (100, 0)] {
        let (mut bench, ports) = bench_with_connections(established);
        assert_eq!(sessions_opened_by_wan_flood(&mut bench), admitted);
        assert_eq!(count_live_connections(&mut bench, &ports), ports.len());
    }
}

#[test]
fn full_table_evicts_established_session_for_lan_host_only_if_none_is_unanswered() {
    for (established, left) in [(60, 60), (100, 99)] {
        let (mut bench, ports) = bench_with_connections(established);
        sessions_opened_by_wan_flood(&mut bench);
        bench.assert_forwarded(LAN, frame_from_other_client().udp(9_000, 53, b"x"));
        assert_eq!(count_live_connections(&mut bench, &ports), left);
    }
}

#[test]
fn changing_the_session_limit_keeps_existing_sessions() {
    let mut bench = TestBench::with_edited_plan(1, |plan| plan.limits.max_sessions = 10);
    let outside = send_udp_returning_nat_port(&mut bench, 9_000, 53);
    for max_sessions in [500, 10] {
        let mut plan = bench.topology.plan.clone();
        plan.limits.max_sessions = max_sessions;
        bench.reconfigure(plan);
        for port in 10_000..10_499 {
            send_udp_returning_nat_port(&mut bench, port, 53);
        }
        assert_eq!(send_udp_returning_nat_port(&mut bench, 9_000, 53), outside);
        let another = frame_from_client(SERVER).udp(20_000, 53, b"x");
        assert_eq!(
            bench.receive(LAN, another),
            Err(DropReason::SessionTableFull)
        );
    }
}

#[test]
fn closed_and_reset_connections_have_their_own_timeouts() {
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        plan.limits.tcp_time_wait_timeout = Duration::from_secs(5);
        plan.limits.tcp_closing_timeout = Duration::from_secs(20);
    });
    open_and_close_tcp(&mut bench, 10_000);
    for (port, flags) in [(10_001, 0x04), (10_002, 0x11)] {
        bench.open_tcp_connection(port);
        bench.assert_forwarded(
            LAN,
            frame_from_client(SERVER).tcp((port, 443), flags, 2, 10, b""),
        );
    }
    assert_eq!(
        [4, 2, 15, 1_000].map(|it| bench.session_count_after_seconds(it)),
        [3, 2, 1, 1]
    );
}
