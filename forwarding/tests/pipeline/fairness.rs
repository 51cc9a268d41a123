//! Tests that a greedy host is limited and named, and that other hosts are still served.

use forwarding::{Outcome, PuntService};
use neighbor::Event;
use types::{DropReason, Host, MacAddr, Resource};

use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_HOST, GATEWAY, LAN, LAN_VIRTUAL_MAC, SERVER, TestBench, from_client,
};

const OTHER: &str = "192.0.2.10";
const OTHER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 10]);

fn from_other(dst: &str) -> FrameBuilder {
    FrameBuilder::new(OTHER_MAC, LAN_VIRTUAL_MAC, OTHER, dst)
}

#[track_caller]
fn assert_only_client_is_named(bench: &TestBench, resource: Resource) {
    let hits = bench.shared.limit_hits.recent(bench.now);
    let named: Vec<_> = hits.iter().map(|it| (it.resource, it.host)).collect();
    assert_eq!(named, [(resource, Host::Ip(CLIENT.parse().unwrap()))]);
}

#[test]
fn a_sweep_leaves_neighbor_resolution_to_other_hosts() {
    let mut bench = TestBench::active();
    for number in 0..3_000 {
        let dead = format!("198.51.100.{}", 20 + number % 200);
        let _queued_or_dropped = bench.receive(LAN, from_client(&dead).udp(40_000, 161, b"x"));
    }
    bench.out.neighbor_events.clear();
    let frame = from_other("198.51.100.10").udp(40_000, 22, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Waiting));
    assert!(matches!(
        bench.out.neighbor_events[..],
        [Event::Needed { .. }]
    ));
    assert_only_client_is_named(&bench, Resource::NeighborResolution);
}

#[test]
fn an_arp_flood_leaves_the_neighbor_actor_to_other_hosts() {
    let mut bench = TestBench::active();
    let request = |sender| arp_frame(1, MacAddr::BROADCAST, sender, (MacAddr::ZERO, GATEWAY));
    for _ in 0..5_000 {
        let answered = bench.receive(LAN, request((CLIENT_MAC, CLIENT)));
        assert_eq!(answered, Ok(Outcome::Sent));
    }
    assert_eq!(bench.out.neighbor_events.len(), 1_000);
    bench.receive(LAN, request((OTHER_MAC, OTHER))).unwrap();
    assert_eq!(bench.out.neighbor_events.len(), 1_001);
    assert_only_client_is_named(&bench, Resource::NeighborMessages);
}

#[test]
fn a_flood_leaves_the_punt_rate_and_queue_to_other_hosts() {
    let mut bench = TestBench::active();
    let mut service = bench.shared.punt.subscribe(PuntService::Host);
    service.set_filter(|candidate| candidate.is_local.into());
    let flood = from_client(GATEWAY).udp(123, 123, b"time");
    // The service reads nothing meanwhile.
    for _ in 0..10 {
        for _ in 0..1_000 {
            let _queued_or_dropped = bench.receive(LAN, flood.clone());
        }
        let frame = from_other(GATEWAY).udp(123, 123, b"time");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
        bench.advance(std::time::Duration::from_secs(1));
    }
    assert!(bench.drop_count(DropReason::PuntRateLimited) > 0);
    assert_eq!(
        bench.receive(LAN, flood.clone()),
        Err(DropReason::QueueFull)
    );
    assert_only_client_is_named(&bench, Resource::PuntedPackets);
    while service.try_next().is_some() {}
    assert_eq!(bench.receive(LAN, flood), Ok(Outcome::Consumed));
}

#[test]
fn a_flood_leaves_icmp_errors_to_other_hosts() {
    let mut bench = TestBench::active();
    for _ in 0..1_000 {
        let frame = from_client(DMZ_HOST).ttl(1).udp(1, 2, b"x");
        assert_eq!(bench.receive(LAN, frame), Err(DropReason::TtlExceeded));
    }
    bench.take_sent();
    let frame = from_other(DMZ_HOST).ttl(1).udp(1, 2, b"x");
    assert_eq!(bench.receive(LAN, frame), Err(DropReason::TtlExceeded));
    assert_eq!(bench.only_sent().1[..6], OTHER_MAC.0);
    assert_only_client_is_named(&bench, Resource::IcmpErrors);
}

#[test]
fn fragments_without_a_first_leave_the_tracker_and_queue_to_other_hosts() {
    let mut bench = TestBench::active();
    for id in 0..5_000 {
        let build = FrameBuilder {
            id,
            ..from_client(SERVER)
        };
        let _held_or_dropped = bench.receive(LAN, build.fragment(40, false).ip_frame(17, &[0; 8]));
    }
    let datagram = from_other(SERVER).udp_datagram(40_000, 53, &[9; 50]);
    let last = from_other(SERVER).fragment(40, false);
    let held = bench.receive(LAN, last.ip_frame(17, &datagram[40..]));
    assert_eq!(held, Ok(Outcome::Waiting));
    let first = from_other(SERVER).fragment(0, true);
    let sent = bench.receive(LAN, first.ip_frame(17, &datagram[..40]));
    assert_eq!((sent, bench.take_sent().len()), (Ok(Outcome::Sent), 2));
    assert_only_client_is_named(&bench, Resource::Fragments);
}

#[test]
fn a_host_at_its_session_limit_is_named() {
    let mut bench = TestBench::with_edited_plan(1, |plan| plan.limits.max_per_host = Some(100));
    for port in 40_000..40_200 {
        let _sent_or_dropped = bench.receive(LAN, from_client(SERVER).udp(port, 53, b"x"));
    }
    assert_only_client_is_named(&bench, Resource::Sessions);
}
