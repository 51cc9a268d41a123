//! Outbound flows from a forwarded port that must change their uplink, on four shards. Both uplinks have source NAT, and
//! the DMZ is the backup.

use std::sync::Arc;

use forwarding::model::plan::PortIndex;
use forwarding::model::trace::{TraceQuery, TraceRoute};
use forwarding::stats::sessions::Ending;
use forwarding::{NextHopLiveness, Outcome, Routing};
use types::{FlowKey, Giid, Hop, Protocol};

use crate::support::frames::FrameBuilder;
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, source_port,
};

const BACKUP_NAT_IP: &str = "198.51.100.1";
const PUBLIC_PORT: u16 = 8080;
/// The ports of the remote host: enough to spread the flows over every shard.
const REMOTE_PORTS: core::ops::Range<u16> = 9_000..9_016;

fn bench_with_forward_on_both_uplinks() -> TestBench {
    let mut bench =
        TestBench::with_edited_plan(4, |plan| plan.interfaces[2].is_source_nat_enabled = true);
    let routes = vec![uplink_route(SERVER, 1, 1), uplink_route(DMZ_HOST, 2, 1)];
    let services = vec![
        public_service("0.0.0.0/0", routes),
        port_forward_service(SOURCE_NAT_IP, PUBLIC_PORT, &[CLIENT]),
        port_forward_service(BACKUP_NAT_IP, PUBLIC_PORT, &[CLIENT]),
    ];
    bench.commit_policy(services, multi_wan_rules());
    bench
}

/// Publishes the state in which sessions end for `reason`: the WAN fails its probes, or failback from the DMZ is due.
fn make_sessions_leave(bench: &mut TestBench, reason: Option<Ending>) {
    let path = |giid, gateway: &str| {
        uplink_route(gateway, 1, 1).path_id(Hop {
            interface: Giid(giid),
            neighbor: gateway.parse().unwrap(),
        })
    };
    let mut next_hops = NextHopLiveness::default();
    match reason {
        Some(Ending::Failback) => {
            next_hops.paths_to_leave_for_failback = [path(3, DMZ_HOST)].into();
        }
        Some(_) => next_hops.failed_paths = [path(2, SERVER)].into(),
        None => {}
    }
    bench.shared.routing.store(Arc::new(Routing {
        next_hops: Arc::new(next_hops),
        ..Routing::default()
    }));
    bench.start_batch();
}

/// Sends a datagram from the server to `port` of the remote host, and returns the uplink by which it leaves.
#[track_caller]
fn send_from_server(bench: &mut TestBench, port: u16) -> PortIndex {
    let frame = frame_from_client(UNROUTED_HOST).udp(80, port, b"");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    let (uplink, sent) = bench.take_single_sent_frame();
    assert_eq!(source_port(&sent), PUBLIC_PORT);
    uplink
}

/// Sends a datagram from `port` of the remote host to the forward on `uplink`, and returns the source port that the
/// server sees.
#[track_caller]
fn send_from_remote_host(bench: &mut TestBench, uplink: PortIndex, port: u16) -> u16 {
    let remote = if uplink == WAN {
        FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, UNROUTED_HOST, SOURCE_NAT_IP)
    } else {
        FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, UNROUTED_HOST, BACKUP_NAT_IP)
    };
    let received = bench.assert_forwarded(uplink, remote.udp(port, PUBLIC_PORT, b"x"));
    let seen = source_port(&received);
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, UNROUTED_HOST, CLIENT).ttl(63);
    assert_eq!(received, expected.udp(seen, 80, b"x"));
    seen
}

#[test]
fn outbound_flow_moves_although_the_remote_host_still_sends_to_the_old_uplink() {
    for is_scanned_first in [false, true] {
        let mut bench = bench_with_forward_on_both_uplinks();
        for port in REMOTE_PORTS {
            assert_eq!(send_from_server(&mut bench, port), WAN);
        }
        for (reason, old, new) in [(Ending::PathDown, WAN, DMZ), (Ending::Failback, DMZ, WAN)] {
            make_sessions_leave(&mut bench, Some(reason));
            if is_scanned_first {
                bench.revalidate();
                assert_eq!(bench.session_count_after_seconds(60), REMOTE_PORTS.len());
            }
            for port in REMOTE_PORTS {
                for uplink in [old, new, old] {
                    assert_eq!(send_from_remote_host(&mut bench, uplink, port), port);
                    assert_eq!(send_from_server(&mut bench, port), new);
                }
            }
            assert_eq!(bench.session_count(), REMOTE_PORTS.len());
            let stats = bench.counters.iter().map(|it| &it.session_stats);
            let ended: u64 = stats.map(|it| it.ended_session_count(reason)).sum();
            assert_eq!(ended, REMOTE_PORTS.len() as u64);
        }
    }
}

#[test]
fn moved_flow_stays_on_its_new_uplink_after_a_takeover() {
    let mut bench = bench_with_forward_on_both_uplinks();
    for port in REMOTE_PORTS {
        send_from_server(&mut bench, port);
    }
    make_sessions_leave(&mut bench, Some(Ending::PathDown));
    bench.revalidate();
    let mut next = bench.peer_after_takeover();
    make_sessions_leave(&mut next, Some(Ending::PathDown));
    for port in REMOTE_PORTS {
        assert_eq!(send_from_remote_host(&mut next, WAN, port), port);
        assert_eq!(send_from_server(&mut next, port), DMZ);
    }
}

#[test]
fn inbound_flows_keep_the_backup_uplink_while_failback_is_due() {
    let mut bench = bench_with_forward_on_both_uplinks();
    assert_eq!(send_from_remote_host(&mut bench, DMZ, 7_000), 7_000);
    make_sessions_leave(&mut bench, Some(Ending::Failback));
    bench.revalidate();
    assert_eq!(send_from_server(&mut bench, 7_000), DMZ);
    assert_eq!(send_from_remote_host(&mut bench, DMZ, 7_001), 7_001);
    assert_eq!(send_from_server(&mut bench, 7_001), DMZ);

    // This remote host ignores the preferred uplink.
    assert_eq!(send_from_server(&mut bench, 7_002), WAN);
    let seen = send_from_remote_host(&mut bench, DMZ, 7_002);
    assert_eq!(send_from_server(&mut bench, seen), DMZ);
}

#[test]
fn remote_host_can_use_both_uplinks_while_neither_must_be_left() {
    let mut bench = bench_with_forward_on_both_uplinks();
    assert_eq!(send_from_server(&mut bench, 7_000), WAN);
    assert_eq!(send_from_remote_host(&mut bench, WAN, 7_000), 7_000);
    let seen = send_from_remote_host(&mut bench, DMZ, 7_000);
    assert_eq!(send_from_server(&mut bench, seen), DMZ);
    assert_eq!(send_from_server(&mut bench, 7_000), WAN);
}

#[test]
fn trace_names_the_route_that_an_existing_session_uses() {
    let mut bench = bench_with_forward_on_both_uplinks();
    make_sessions_leave(&mut bench, Some(Ending::PathDown));
    assert_eq!(send_from_server(&mut bench, 7_000), DMZ);
    make_sessions_leave(&mut bench, None);
    bench.revalidate();
    for (port, route, egress) in [(7_000, DMZ_HOST, "dmz"), (7_001, SERVER, "wan")] {
        let query = TraceQuery {
            key: FlowKey {
                src: types::Endpoint::new(CLIENT.parse().unwrap(), 80),
                dst: types::Endpoint::new(UNROUTED_HOST.parse().unwrap(), port),
                protocol: Protocol::UDP,
            },
            ingress: None,
            uncommitted_config: None,
        };
        let mut shards = bench.shards.iter_mut();
        let trace = shards.find_map(|it| it.trace(&query, &mut bench.outbox));
        let trace = trace.unwrap();
        assert_eq!(trace.route, Some(TraceRoute::Service(route.into())));
        assert_eq!(trace.egress, Some(egress.into()));
    }
}
