//! Tests of first-packet queuing under overload.

use std::sync::Arc;
use std::time::Duration;

use forwarding::Outcome;
use forwarding::model::plan::{PortIndex, Topology};
use types::{DropReason, Name, NodeId};

use crate::support::frames::Build;
use crate::support::{
    Bench, DMZ, DMZ_DEVICE, DMZ_HOST, DMZ_MAC, LAN, LAN_DEVICE, SERVER, WAN_DEVICE, from_client,
    plan,
};

/// A datagram that begins a session of its own.
fn first(port: u16) -> Vec<u8> {
    from_client(SERVER).udp(port, 53, b"x")
}

/// Processes all queued first packets.
pub(crate) fn open_all(bench: &mut Bench) -> Vec<Result<Outcome, DropReason>> {
    let mut results = Vec::new();
    while let Some(mut input) = bench.shards[0].next_first() {
        results.push(bench.shards[0].process_first(&mut input, &mut bench.out));
    }
    results
}

#[test]
fn known_sessions_go_before_new_ones_and_none_is_forgotten() {
    let mut bench = Bench::active();
    assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Sent));
    bench.shards[0].crowd(true);
    assert_eq!(bench.receive(LAN, first(40_001)), Ok(Outcome::Waiting));
    assert_eq!(bench.receive(LAN, first(40_002)), Ok(Outcome::Waiting));
    assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Sent));
    assert_eq!((bench.sent().len(), bench.sessions()), (2, 1));

    // Whoever comes when the crowd has gone does not overtake them.
    bench.shards[0].crowd(false);
    assert_eq!(bench.receive(LAN, first(40_003)), Ok(Outcome::Waiting));
    assert_eq!(open_all(&mut bench), [Ok(Outcome::Sent); 3]);
    assert_eq!((bench.sent().len(), bench.sessions()), (3, 4));
    assert_eq!(bench.counters[0].packets.get(), 5, "each counts once");

    bench.shards[0].crowd(false);
    assert_eq!(bench.receive(LAN, first(40_004)), Ok(Outcome::Sent));
}

#[test]
fn a_second_packet_waits_behind_the_first_and_both_are_of_one_session() {
    let mut bench = Bench::active();
    bench.shards[0].crowd(true);
    for _ in 0..2 {
        assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Waiting));
    }
    assert_eq!(open_all(&mut bench), [Ok(Outcome::Sent); 2]);
    assert_eq!((bench.sent().len(), bench.sessions()), (2, 1));
}

#[test]
fn what_policy_refuses_takes_nobodys_place() {
    let mut bench = Bench::active();
    bench.shards[0].crowd(true);
    let secret = from_client("198.51.100.66").udp(40_000, 53, b"x");
    assert!(bench.receive(LAN, secret).is_err());
    assert!(open_all(&mut bench).is_empty());
}

#[test]
fn who_has_waited_too_long_will_send_again() {
    let mut bench = Bench::active();
    bench.shards[0].crowd(true);
    assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Waiting));
    bench.advance(Duration::from_millis(1_001));
    assert_eq!(open_all(&mut bench), [Err(DropReason::QueueTimeout)]);
    assert_eq!(bench.drops(DropReason::QueueTimeout), 1);
    assert_eq!(bench.sessions(), 0);
}

#[test]
fn a_tenant_that_floods_waits_behind_itself() {
    let mut plan = plan(NodeId(1), 1);
    plan.limits.max_sessions = 100_000;
    for (interface, tenant) in plan.interfaces.iter_mut().zip(["flood", "none", "staff"]) {
        interface.tenant = Some(Name::from(tenant));
    }
    let mut bench = Bench::with(plan);
    bench.open(types::Epoch(9));
    bench.shards[0].crowd(true);
    let mut refused = 0;
    for port in 1_000..21_000 {
        refused += u32::from(bench.receive(LAN, first(port)) == Err(DropReason::QueueFull));
    }
    assert_eq!(refused, 20_000 - 16_384);
    let staff = Build::new(DMZ_MAC, DMZ_DEVICE, DMZ_HOST, SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(DMZ, staff), Ok(Outcome::Waiting));

    let turns = [0, 1].map(|_| bench.shards[0].next_first().unwrap().ingress);
    assert_eq!(turns, [LAN, DMZ], "the second turn is the other tenant's");
}

#[test]
fn a_node_that_stands_by_opens_nothing_that_waits() {
    let mut bench = Bench::active();
    bench.shards[0].crowd(true);
    assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Waiting));
    bench.close();
    assert_eq!(open_all(&mut bench), [Err(DropReason::Standby)]);
}

#[test]
fn who_waits_keeps_his_interface_when_the_configuration_changes() {
    let mut bench = Bench::active();
    bench.shards[0].crowd(true);
    assert_eq!(bench.receive(LAN, first(40_000)), Ok(Outcome::Waiting));
    let host = Build::new(DMZ_MAC, DMZ_DEVICE, DMZ_HOST, SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(DMZ, host), Ok(Outcome::Waiting));

    // Without the DMZ, and the others the other way round.
    let mut next = plan(NodeId(1), 1);
    next.interfaces.truncate(2);
    next.interfaces.reverse();
    let next = Topology::new(next, &[WAN_DEVICE, LAN_DEVICE]);
    bench.shards[0].reconfigure(Arc::new(next));
    let results = open_all(&mut bench);
    assert_eq!(results, [Ok(Outcome::Sent), Err(DropReason::NotForUs)]);
    let (port, _) = bench.only_sent();
    assert_eq!(port, PortIndex(0), "the WAN is the first one now");
}
