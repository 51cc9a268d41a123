//! Tests that a greedy host is limited and named, and that other hosts are still served.

use forwarding::{Outcome, PuntService};
use neighbor::Event;
use types::{DropReason, Host, MacAddr, Resource};

use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_HOST, LAN, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, SERVER, TestBench,
    frame_from_client,
};

const OTHER_HOST_IP: &str = "192.0.2.10";
const OTHER_HOST_MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 10]);

fn from_other_host(dst: &str) -> FrameBuilder {
    FrameBuilder::new(OTHER_HOST_MAC, LAN_VIRTUAL_MAC, OTHER_HOST_IP, dst)
}

#[track_caller]
fn assert_only_client_hit_limit(bench: &TestBench, resource: Resource) {
    let hits = bench.shared.hosts_at_limits.recent_hits(bench.now);
    let named: Vec<_> = hits.iter().map(|it| (it.resource, it.host)).collect();
    assert_eq!(named, [(resource, Host::Ip(CLIENT.parse().unwrap()))]);
}

#[test]
fn one_hosts_address_scan_does_not_starve_neighbor_resolution_for_other_hosts() {
    let mut bench = TestBench::active();
    for number in 0..3_000 {
        let dead = format!("198.51.100.{}", 20 + number % 200);
        let _queued_or_dropped =
            bench.receive(LAN, frame_from_client(&dead).udp(40_000, 161, b"x"));
    }
    bench.outbox.neighbor_events.clear();
    let frame = from_other_host("198.51.100.10").udp(40_000, 22, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Waiting));
    assert!(matches!(
        bench.outbox.neighbor_events[..],
        [Event::Needed { .. }]
    ));
    assert_only_client_hit_limit(&bench, Resource::NeighborResolution);
}

#[test]
fn one_hosts_arp_flood_does_not_starve_arp_processing_for_other_hosts() {
    let mut bench = TestBench::active();
    let request = |sender| {
        arp_frame(
            1,
            MacAddr::BROADCAST,
            sender,
            (MacAddr::ZERO, LAN_GATEWAY_IP),
        )
    };
    for _ in 0..5_000 {
        let answered = bench.receive(LAN, request((CLIENT_MAC, CLIENT)));
        assert_eq!(answered, Ok(Outcome::Sent));
    }
    assert_eq!(bench.outbox.neighbor_events.len(), 1_000);
    bench
        .receive(LAN, request((OTHER_HOST_MAC, OTHER_HOST_IP)))
        .unwrap();
    assert_eq!(bench.outbox.neighbor_events.len(), 1_001);
    assert_only_client_hit_limit(&bench, Resource::NeighborMessages);
}

#[test]
fn one_hosts_flood_does_not_use_up_the_punt_rate_limit_or_queue_of_other_hosts() {
    let mut bench = TestBench::active();
    let mut service = bench.shared.punt_dispatcher.subscribe(PuntService::Host);
    service.set_filter(|candidate| candidate.is_local.into());
    let flood = frame_from_client(LAN_GATEWAY_IP).udp(123, 123, b"time");
    // The service reads nothing meanwhile.
    for _ in 0..10 {
        for _ in 0..1_000 {
            let _queued_or_dropped = bench.receive(LAN, flood.clone());
        }
        let frame = from_other_host(LAN_GATEWAY_IP).udp(123, 123, b"time");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Consumed));
        bench.advance(std::time::Duration::from_secs(1));
    }
    assert!(bench.drop_count(DropReason::PuntRateLimited) > 0);
    assert_eq!(
        bench.receive(LAN, flood.clone()),
        Err(DropReason::QueueFull)
    );
    assert_only_client_hit_limit(&bench, Resource::PuntedPackets);
    while service.try_next().is_some() {}
    assert_eq!(bench.receive(LAN, flood), Ok(Outcome::Consumed));
}

#[test]
fn one_hosts_flood_does_not_use_up_the_icmp_error_rate_limit_of_other_hosts() {
    let mut bench = TestBench::active();
    for _ in 0..1_000 {
        let frame = frame_from_client(DMZ_HOST).ttl(1).udp(1, 2, b"x");
        assert_eq!(bench.receive(LAN, frame), Err(DropReason::TtlExceeded));
    }
    bench.take_sent_frames();
    let frame = from_other_host(DMZ_HOST).ttl(1).udp(1, 2, b"x");
    assert_eq!(bench.receive(LAN, frame), Err(DropReason::TtlExceeded));
    assert_eq!(bench.take_single_sent_frame().1[..6], OTHER_HOST_MAC.0);
    assert_only_client_hit_limit(&bench, Resource::IcmpErrors);
}

#[test]
fn one_hosts_flood_of_non_first_fragments_does_not_block_fragments_of_other_hosts() {
    let mut bench = TestBench::active();
    for id in 0..5_000 {
        let build = FrameBuilder {
            id,
            ..frame_from_client(SERVER)
        };
        let _held_or_dropped = bench.receive(LAN, build.fragment(40, false).ip_frame(17, &[0; 8]));
    }
    let datagram = from_other_host(SERVER).udp_datagram(40_000, 53, &[9; 50]);
    let last = from_other_host(SERVER).fragment(40, false);
    let held = bench.receive(LAN, last.ip_frame(17, &datagram[40..]));
    assert_eq!(held, Ok(Outcome::Waiting));
    let first = from_other_host(SERVER).fragment(0, true);
    let sent = bench.receive(LAN, first.ip_frame(17, &datagram[..40]));
    assert_eq!(
        (sent, bench.take_sent_frames().len()),
        (Ok(Outcome::Sent), 2)
    );
    assert_only_client_hit_limit(&bench, Resource::Fragments);
}

#[test]
fn host_that_reaches_its_session_limit_is_reported() {
    let mut bench =
        TestBench::with_edited_plan(1, |plan| plan.limits.max_sessions_per_host = Some(100));
    for port in 40_000..40_200 {
        let _sent_or_dropped = bench.receive(LAN, frame_from_client(SERVER).udp(port, 53, b"x"));
    }
    assert_only_client_hit_limit(&bench, Resource::Sessions);
}
