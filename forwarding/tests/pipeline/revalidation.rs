//! Tests of existing sessions after a plan change.

use std::sync::Arc;
use std::time::Duration;

use forwarding::{NeighborKey, Outcome, Plan};
use session::table::Hops;
use types::{Direction, DropReason, Giid, Hop, MacAddr, NodeId, SessionChange};

use crate::support::frames::FrameBuilder;
use crate::support::plan::fib_with_routes;
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, EPOCH, LAN, SERVER, SERVER_MAC,
    TestBench, WAN, frame_from_client, frame_from_server, plan, source_port,
};

/// The address of a neighbouring router in the DMZ.
const DMZ_ROUTER: &str = "198.51.100.7";
const DMZ_ROUTER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 3, 7]);
/// The gateway's own address in the DMZ.
const OWN_DMZ_IP: &str = "198.51.100.1";

/// The default test plan with the additional routes `more`.
fn plan_with_routes(more: &[(&str, u16, &str)]) -> Plan {
    Plan {
        fib: Arc::new(fib_with_routes(more)),
        ..plan(NodeId(1), 1)
    }
}

/// A plan that routes the server through the DMZ's router, with source NAT on the DMZ interface.
fn plan_via_dmz() -> Plan {
    let mut plan = plan_with_routes(&[("203.0.113.9/32", 3, DMZ_ROUTER)]);
    plan.interfaces[2].is_source_nat_enabled = true;
    plan
}

/// An active test node that has the DMZ's router in its neighbour table.
fn bench_with_dmz_router() -> TestBench {
    let mut bench = TestBench::active();
    bench.set_neighbors(&[
        (1, CLIENT, CLIENT_MAC),
        (2, SERVER, SERVER_MAC),
        (3, DMZ_HOST, DMZ_MAC),
        (3, DMZ_ROUTER, DMZ_ROUTER_MAC),
    ]);
    bench.start_batch();
    bench
}

fn send_request(bench: &mut TestBench, port: u16, dst: &str) -> Result<Outcome, DropReason> {
    bench.receive(LAN, frame_from_client(dst).udp(port, 53, b"question"))
}

/// The egress port, destination MAC address and source port of the single frame sent since the last call.
fn sent_port_mac_and_source_port(
    bench: &mut TestBench,
) -> (forwarding::model::plan::PortIndex, MacAddr, u16) {
    let (port, sent) = bench.take_single_sent_frame();
    let mac = MacAddr(sent[..6].try_into().unwrap());
    (port, mac, source_port(&sent))
}

/// Runs revalidation to completion. Returns the number of batches and the elapsed time.
fn revalidate_all(bench: &mut TestBench) -> (u32, Duration) {
    let (started, mut batches) = (bench.now, 0);
    while let Some(due) = bench.shards[0].next_revalidation_at() {
        bench.advance(due.saturating_since(bench.now));
        bench.shards[0].revalidate_next_batch(&mut bench.outbox);
        batches += 1;
    }
    (batches, bench.now - started)
}

#[test]
fn existing_session_follows_a_route_change() {
    let mut bench = bench_with_dmz_router();
    for _ in 0..3 {
        assert_eq!(
            send_request(&mut bench, 40_000, DMZ_HOST),
            Ok(Outcome::Sent)
        );
    }
    bench.take_session_changes();
    bench.take_sent_frames();
    bench.take_offloaded_flows();

    bench.reconfigure(plan_with_routes(&[("198.51.100.9/32", 3, DMZ_ROUTER)]));
    assert_eq!(
        send_request(&mut bench, 40_000, DMZ_HOST),
        Ok(Outcome::Sent)
    );
    assert_eq!(
        sent_port_mac_and_source_port(&mut bench),
        (DMZ, DMZ_ROUTER_MAC, 40_000)
    );
    let [SessionChange::Put(record)] = &bench.take_session_changes()[..] else {
        panic!("the change is published");
    };
    assert_eq!(
        record.forward_hop.neighbor,
        DMZ_ROUTER.parse::<std::net::IpAddr>().unwrap()
    );
    // The old flow entry is evicted before the new one is offloaded.
    assert_eq!(bench.outbox.evicted_flows, [record.forward]);
    let neighbor = NeighborKey {
        interface: Giid(3),
        ip: DMZ_ROUTER.parse().unwrap(),
    };
    assert_eq!(
        bench.take_offloaded_flows().last().unwrap().neighbor,
        neighbor
    );

    let answer = FrameBuilder::new(DMZ_ROUTER_MAC, DMZ_DEVICE_MAC, DMZ_HOST, CLIENT)
        .udp(53, 40_000, b"answer");
    assert_eq!(bench.receive(DMZ, answer), Ok(Outcome::Sent));
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 1);
}

/// Checks that revalidation is rate limited, because each modified session is replicated and new sessions need capacity
/// too.
#[test]
fn idle_sessions_are_revalidated_at_a_limited_rate() {
    let mut bench = bench_with_dmz_router();
    for port in 0..600 {
        assert_eq!(
            send_request(&mut bench, 20_000 + port, DMZ_HOST),
            Ok(Outcome::Sent)
        );
    }
    bench.take_session_changes();
    bench.reconfigure(plan_with_routes(&[]));
    let (batches, time) = revalidate_all(&mut bench);
    assert_eq!(
        (batches, time),
        (3, Duration::ZERO),
        "nothing has changed for them"
    );
    assert_eq!(bench.take_session_changes().len(), 0);

    bench.reconfigure(plan_with_routes(&[("198.51.100.0/25", 3, DMZ_ROUTER)]));
    let (batches, time) = revalidate_all(&mut bench);
    assert_eq!((batches, time), (3, Duration::from_micros(512 * 20)));
    assert_eq!(bench.take_session_changes().len(), 600);
    let counters = &bench.counters[0];
    assert_eq!(
        (
            counters.sessions_rerouted_or_ended.get(),
            counters.sessions_pending_revalidation.get()
        ),
        (600, 0)
    );
    assert!(!bench.shards[0].revalidate_next_batch(&mut bench.outbox));
}

#[test]
fn new_policy_is_not_in_force_until_idle_sessions_are_checked() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let closed = || Plan {
        policy: Arc::default(),
        ..plan(NodeId(1), 1)
    };
    bench.reconfigure(closed());
    assert!(bench.shards[0].has_sessions_of_former_plan());
    revalidate_all(&mut bench);
    assert!(!bench.shards[0].has_sessions_of_former_plan());
    assert_eq!(bench.session_count(), 0);

    bench.become_standby();
    bench.reconfigure(closed());
    assert!(!bench.shards[0].has_sessions_of_former_plan());
}

#[test]
fn session_is_removed_when_the_new_policy_denies_it() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let (_, _, external) = sent_port_mac_and_source_port(&mut bench);
    let closed = Plan {
        policy: Arc::default(),
        ..plan(NodeId(1), 1)
    };
    bench.reconfigure(closed);
    assert_eq!(
        send_request(&mut bench, 40_000, SERVER),
        Err(DropReason::NoService)
    );
    assert_eq!(bench.session_count(), 0);
    let answer = frame_from_server().udp(53, external, b"late");
    assert!(bench.receive(WAN, answer).is_err());
}

/// Checks that a NAT session keeps its egress after a route change, because another NAT address would break it at the
/// server.
#[test]
fn nat_session_keeps_its_egress_while_new_sessions_use_the_new_route() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let known = sent_port_mac_and_source_port(&mut bench);
    bench.reconfigure(plan_via_dmz());
    revalidate_all(&mut bench);
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    assert_eq!(sent_port_mac_and_source_port(&mut bench), known);
    let answer = frame_from_server().udp(53, known.2, b"answer");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    bench.take_sent_frames();

    assert_eq!(send_request(&mut bench, 40_001, SERVER), Ok(Outcome::Sent));
    let (port, mac, _) = sent_port_mac_and_source_port(&mut bench);
    assert_eq!((port, mac), (DMZ, DMZ_ROUTER_MAC));
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 0);
}

#[test]
fn nat_session_moves_to_the_new_route_when_its_old_next_hop_fails() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.take_sent_frames();
    bench.reconfigure(plan_via_dmz());
    revalidate_all(&mut bench);
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (3, DMZ_ROUTER, DMZ_ROUTER_MAC)]);
    bench.start_batch();
    for _ in 0..3 {
        assert_eq!(
            send_request(&mut bench, 40_000, SERVER),
            Ok(Outcome::Waiting)
        );
    }
    let neighbor = NeighborKey {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    };
    bench.shards[0].on_neighbor_resolution_failed(neighbor, &mut bench.outbox);
    let mut all = bench.take_sent_frames();
    assert_eq!(all.len(), 3, "all queued packets take the new route");
    let (port, sent) = all.remove(0);
    assert_eq!((port, &sent[..6]), (DMZ, &DMZ_ROUTER_MAC.0[..]));
    let gateway: std::net::Ipv4Addr = OWN_DMZ_IP.parse().unwrap();
    assert_eq!(sent[26..30], gateway.octets());
    assert_eq!(bench.drop_count(DropReason::NeighborUnreachable), 0);
    assert_eq!(bench.session_count(), 1);

    // Without an alternative route, a failed next hop does not end the session.
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC)]);
    bench.start_batch();
    assert_eq!(
        send_request(&mut bench, 40_000, SERVER),
        Ok(Outcome::Waiting)
    );
    let neighbor = NeighborKey {
        interface: Giid(3),
        ip: DMZ_ROUTER.parse().unwrap(),
    };
    bench.shards[0].on_neighbor_resolution_failed(neighbor, &mut bench.outbox);
    assert_eq!(bench.drop_count(DropReason::NeighborUnreachable), 1);
    assert_eq!(bench.session_count(), 1);
}

/// Checks that a standby keeps a session whose next hop fails: the peer node owns it, and may be able to reach that
/// next hop.
#[test]
fn standby_removes_no_session_when_a_next_hop_fails() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.reconfigure(plan_via_dmz());
    revalidate_all(&mut bench);
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (3, DMZ_ROUTER, DMZ_ROUTER_MAC)]);
    bench.start_batch();
    assert_eq!(
        send_request(&mut bench, 40_000, SERVER),
        Ok(Outcome::Waiting)
    );
    bench.take_session_changes();
    bench.become_standby();
    let neighbor = NeighborKey {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    };
    bench.shards[0].on_neighbor_resolution_failed(neighbor, &mut bench.outbox);
    assert_eq!(
        (bench.session_count(), bench.take_session_changes().len()),
        (1, 0)
    );
}

/// Checks that packets queued for an unreachable next hop take a route through another router that is committed
/// meanwhile.
#[test]
fn packets_queued_for_a_failed_next_hop_take_a_newly_committed_route() {
    for is_revalidated in [false, true] {
        let mut bench = bench_with_dmz_router();
        assert_eq!(
            send_request(&mut bench, 40_000, DMZ_HOST),
            Ok(Outcome::Sent)
        );
        bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (3, DMZ_ROUTER, DMZ_ROUTER_MAC)]);
        bench.start_batch();
        bench.take_sent_frames();
        assert_eq!(
            send_request(&mut bench, 40_000, DMZ_HOST),
            Ok(Outcome::Waiting)
        );
        bench.reconfigure(plan_with_routes(&[("198.51.100.9/32", 3, DMZ_ROUTER)]));
        if is_revalidated {
            revalidate_all(&mut bench);
        }
        let opened = bench.counters[0].sessions_opened.get();
        let neighbor = NeighborKey {
            interface: Giid(3),
            ip: DMZ_HOST.parse().unwrap(),
        };
        bench.shards[0].on_neighbor_resolution_failed(neighbor, &mut bench.outbox);
        assert_eq!(
            sent_port_mac_and_source_port(&mut bench),
            (DMZ, DMZ_ROUTER_MAC, 40_000)
        );
        assert_eq!(
            bench.counters[0].sessions_opened.get(),
            opened,
            "it is the same session"
        );
    }
}

#[test]
fn session_is_reopened_on_the_new_route_when_its_nat_address_is_removed() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.take_sent_frames();
    let mut next = plan_via_dmz();
    next.interfaces[1].addresses[0].ip = "203.0.113.2".parse().unwrap();
    bench.reconfigure(next);
    assert_eq!(send_request(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let (port, mac, _) = sent_port_mac_and_source_port(&mut bench);
    assert_eq!((port, mac, bench.session_count()), (DMZ, DMZ_ROUTER_MAC, 1));
}

/// Only the active node changes sessions. A standby applies the plan changes that it skipped when it takes over.
#[test]
fn standby_revalidates_sessions_only_after_it_takes_over() {
    let mut bench = bench_with_dmz_router();
    assert_eq!(
        send_request(&mut bench, 40_000, DMZ_HOST),
        Ok(Outcome::Sent)
    );
    bench.take_session_changes();
    bench.become_standby();
    bench.reconfigure(plan_with_routes(&[("198.51.100.9/32", 3, DMZ_ROUTER)]));
    assert_eq!(bench.shards[0].next_revalidation_at(), None);
    assert!(!bench.shards[0].revalidate_next_batch(&mut bench.outbox));
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 0);
    bench.become_active(types::Epoch(EPOCH.0 + 1));
    revalidate_all(&mut bench);
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 1);

    // The node that was active may never have received the commit.
    bench.become_standby();
    bench.reconfigure(plan_with_routes(&[]));
    bench.advance(Duration::from_mins(2));
    bench.become_active(types::Epoch(EPOCH.0 + 2));
    revalidate_all(&mut bench);
    assert_eq!(bench.counters[0].sessions_rerouted_or_ended.get(), 2);
}

/// A replicated next-hop change evicts the old flow entry from the standby's fast path.
#[test]
fn standby_installs_a_replicated_next_hop_change() {
    let mut active = bench_with_dmz_router();
    assert_eq!(
        send_request(&mut active, 40_000, DMZ_HOST),
        Ok(Outcome::Sent)
    );
    let mut standby = TestBench::standby();
    standby.shards[0]
        .install_replicated_changes(&active.take_session_changes(), &mut standby.outbox);
    let before = standby.take_offloaded_flows();
    active.reconfigure(plan_with_routes(&[("198.51.100.9/32", 3, DMZ_ROUTER)]));
    revalidate_all(&mut active);
    standby.shards[0]
        .install_replicated_changes(&active.take_session_changes(), &mut standby.outbox);
    let after = standby.take_offloaded_flows();
    assert_eq!(standby.outbox.evicted_flows, [before[0].ingress_key]);
    assert_eq!(
        after[0].neighbor.ip,
        DMZ_ROUTER.parse::<std::net::IpAddr>().unwrap()
    );
    let slot = standby.shards[0].table().occupied_slot_at(0).unwrap();
    let hop = |interface, neighbor: &str| Hop {
        interface: Giid(interface),
        neighbor: neighbor.parse().unwrap(),
    };
    let session = standby.shards[0].table().get(slot).unwrap();
    assert_eq!(
        session.hops(),
        Hops {
            forward: hop(3, DMZ_ROUTER),
            reverse: hop(1, CLIENT),
        }
    );
    assert_eq!(
        session.key(Direction::Forward).src.ip,
        CLIENT.parse::<std::net::IpAddr>().unwrap()
    );
}

/// Checks that replicated sessions are revalidated on an active node, which may still be replaying sessions that a
/// later commit has denied.
#[test]
fn an_active_node_ends_a_replicated_session_that_its_policy_denies() {
    let mut former = bench_with_dmz_router();
    assert_eq!(
        send_request(&mut former, 40_000, DMZ_HOST),
        Ok(Outcome::Sent)
    );
    let (mut active, mut denying) = (bench_with_dmz_router(), plan_with_routes(&[]));
    active.become_active(types::Epoch(EPOCH.0 + 0x100));
    denying.policy = Arc::default();
    active.reconfigure(denying);
    revalidate_all(&mut active);
    active.shards[0].install_replicated_changes(&former.take_session_changes(), &mut active.outbox);
    assert!(active.take_offloaded_flows().is_empty());
    assert!(send_request(&mut active, 40_000, DMZ_HOST).is_err());
    assert!(matches!(
        active.take_session_changes()[..],
        [SessionChange::Remove { .. }]
    ));
}
