//! Tests of first-packet queuing under overload.

use std::sync::Arc;
use std::time::Duration;

use forwarding::Outcome;
use forwarding::model::plan::{PortIndex, Topology};
use types::{DropReason, Name, NodeId};

use crate::support::frames::FrameBuilder;
use crate::support::{
    DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_DEVICE_MAC, SERVER, TestBench, WAN_DEVICE_MAC,
    frame_from_client, plan,
};

/// A UDP datagram that opens a new session for each distinct `port`.
fn first_packet(port: u16) -> Vec<u8> {
    frame_from_client(SERVER).udp(port, 53, b"x")
}

/// Processes all queued first packets of shard 0, and returns their results.
pub(crate) fn process_queued_packets(bench: &mut TestBench) -> Vec<Result<Outcome, DropReason>> {
    let mut results = Vec::new();
    while let Some(mut input) = bench.shards[0].pop_first_packet() {
        results.push(bench.shards[0].process_first_packet(&mut input, &mut bench.outbox));
    }
    results
}

#[test]
fn overload_forwards_existing_sessions_and_queues_new_ones_without_loss() {
    let mut bench = TestBench::active();
    assert_eq!(bench.receive(LAN, first_packet(40_000)), Ok(Outcome::Sent));
    bench.shards[0].set_overloaded(true);
    assert_eq!(
        bench.receive(LAN, first_packet(40_001)),
        Ok(Outcome::Waiting)
    );
    assert_eq!(
        bench.receive(LAN, first_packet(40_002)),
        Ok(Outcome::Waiting)
    );
    assert_eq!(bench.receive(LAN, first_packet(40_000)), Ok(Outcome::Sent));
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (2, 1)
    );

    // A first packet that arrives after the overload has ended does not overtake the queued ones.
    bench.shards[0].set_overloaded(false);
    assert_eq!(
        bench.receive(LAN, first_packet(40_003)),
        Ok(Outcome::Waiting)
    );
    assert_eq!(process_queued_packets(&mut bench), [Ok(Outcome::Sent); 3]);
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (3, 4)
    );
    assert_eq!(
        bench.counters[0].frames_processed.get(),
        5,
        "each counts once"
    );

    bench.shards[0].set_overloaded(false);
    assert_eq!(bench.receive(LAN, first_packet(40_004)), Ok(Outcome::Sent));
}

#[test]
fn two_queued_packets_of_one_flow_open_one_session() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    for _ in 0..2 {
        assert_eq!(
            bench.receive(LAN, first_packet(40_000)),
            Ok(Outcome::Waiting)
        );
    }
    assert_eq!(process_queued_packets(&mut bench), [Ok(Outcome::Sent); 2]);
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (2, 1)
    );
}

#[test]
fn packet_denied_by_policy_is_not_queued() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    let secret = frame_from_client("198.51.100.66").udp(40_000, 53, b"x");
    assert!(bench.receive(LAN, secret).is_err());
    assert!(process_queued_packets(&mut bench).is_empty());
}

#[test]
fn queued_first_packet_is_dropped_after_the_queue_timeout() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    assert_eq!(
        bench.receive(LAN, first_packet(40_000)),
        Ok(Outcome::Waiting)
    );
    bench.advance(Duration::from_millis(1_001));
    assert_eq!(
        process_queued_packets(&mut bench),
        [Err(DropReason::QueueTimeout)]
    );
    assert_eq!(bench.drop_count(DropReason::QueueTimeout), 1);
    assert_eq!(bench.session_count(), 0);
}

#[test]
fn flooding_tenant_does_not_delay_first_packets_of_other_tenants() {
    let mut plan = plan(NodeId(1), 1);
    plan.limits.max_sessions = 100_000;
    for (interface, tenant) in plan.interfaces.iter_mut().zip(["flood", "none", "staff"]) {
        interface.tenant = Some(Name::from(tenant));
    }
    let mut bench = TestBench::with_plan(plan);
    bench.become_active(types::Epoch(9));
    bench.shards[0].set_overloaded(true);
    let mut refused = 0;
    for port in 1_000..21_000 {
        refused += u32::from(bench.receive(LAN, first_packet(port)) == Err(DropReason::QueueFull));
    }
    assert_eq!(refused, 20_000 - 16_384);
    let staff = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST, SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(DMZ, staff), Ok(Outcome::Waiting));

    let turns = [0, 1].map(|_| bench.shards[0].pop_first_packet().unwrap().ingress);
    assert_eq!(turns, [LAN, DMZ], "the other tenant is served second");
}

#[test]
fn queued_first_packets_are_dropped_after_becoming_standby() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    assert_eq!(
        bench.receive(LAN, first_packet(40_000)),
        Ok(Outcome::Waiting)
    );
    bench.become_standby();
    assert_eq!(
        process_queued_packets(&mut bench),
        [Err(DropReason::Standby)]
    );
}

#[test]
fn queued_packet_keeps_its_ingress_interface_across_reconfiguration() {
    let mut bench = TestBench::active();
    bench.shards[0].set_overloaded(true);
    assert_eq!(
        bench.receive(LAN, first_packet(40_000)),
        Ok(Outcome::Waiting)
    );
    let host = FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST, SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(DMZ, host), Ok(Outcome::Waiting));

    // Remove the DMZ, and swap the other two interfaces.
    let mut next = plan(NodeId(1), 1);
    next.interfaces.truncate(2);
    next.interfaces.reverse();
    let next = Topology::new(next, &[WAN_DEVICE_MAC, LAN_DEVICE_MAC]);
    bench.shards[0].reconfigure(Arc::new(next));
    let results = process_queued_packets(&mut bench);
    assert_eq!(results, [Ok(Outcome::Sent), Err(DropReason::NotForUs)]);
    let (port, _) = bench.take_single_sent_frame();
    assert_eq!(port, PortIndex(0), "the WAN is the first one now");
}
