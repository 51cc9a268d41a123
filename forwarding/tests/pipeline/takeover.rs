//! Tests of standby and takeover: nothing is forwarded before the epoch fence opens, and all sessions work as soon as
//! it does.

use std::time::Duration;

use forwarding::Outcome;
use types::{DropReason, Epoch, MacAddr, NodeId, SessionChange};

use crate::support::frames::{FrameBuilder, arp_frame};
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, LAN, LAN_DEVICE_MAC, LAN_GATEWAY_IP, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_DEVICE_MAC, WAN_VIRTUAL_MAC, frame_from_client,
    frame_from_server, plan, source_port,
};

const NEXT_EPOCH: Epoch = Epoch(0x202);

/// Creates the active node with one UDP session of the client, and returns it with the session's external port.
fn active_with_session() -> (TestBench, u16) {
    let mut bench = TestBench::active();
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"question");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    let external = source_port(&bench.take_single_sent_frame().1);
    (bench, external)
}

/// Creates the standby node, and installs the `changes` that the active node published.
fn standby_with_changes(changes: &[SessionChange]) -> TestBench {
    let mut bench = TestBench::with_plan(plan(NodeId(2), 1));
    bench.shards[0].install_replicated_changes(changes, &mut bench.outbox);
    bench
}

#[test]
fn standby_forwards_no_packets_and_opens_no_sessions() {
    let mut bench = TestBench::standby();
    let to_virtual = frame_from_client(SERVER).udp(40_000, 53, b"question");
    let mut to_device = frame_from_client(SERVER);
    to_device.dst_mac = crate::support::LAN_DEVICE_MAC;
    for frame in [to_virtual, to_device.udp(40_000, 53, b"question")] {
        assert_eq!(bench.receive(LAN, frame), Err(DropReason::Standby));
    }
    assert!(bench.take_sent_frames().is_empty());
    assert_eq!(bench.session_count(), 0);
    assert_eq!(bench.drop_count(DropReason::Standby), 2);
}

#[test]
fn the_very_next_packet_after_a_takeover_is_forwarded_in_both_directions() {
    let (mut first, external) = active_with_session();
    let mut second = standby_with_changes(&first.take_session_changes());
    assert_eq!(second.session_count(), 1);

    first.become_standby();
    second.become_active(NEXT_EPOCH);

    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(second.receive(WAN, answer), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        second.take_single_sent_frame(),
        (LAN, expected.udp(53, 40_000, b"answer"))
    );
    let more = frame_from_client(SERVER).udp(40_000, 53, b"more");
    assert_eq!(second.receive(LAN, more), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63);
    assert_eq!(
        second.take_single_sent_frame(),
        (WAN, expected.udp(external, 53, b"more"))
    );
    assert!(
        second.outbox.neighbor_events.is_empty(),
        "no neighbour resolution is needed"
    );
}

/// Checks that a draining node stops sending from the virtual MAC address, which the switches have by then learned on
/// the peer node's port.
#[test]
fn draining_node_sends_from_its_device_mac_instead_of_the_virtual_mac() {
    let (mut bench, external) = active_with_session();
    bench.start_draining();

    let more = frame_from_client(SERVER).udp(40_000, 53, b"more");
    assert_eq!(bench.receive(LAN, more), Ok(Outcome::Sent));
    let expected = FrameBuilder::new(WAN_DEVICE_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63);
    assert_eq!(
        bench.take_single_sent_frame(),
        (WAN, expected.udp(external, 53, b"more"))
    );
    // The ARP reply carries the virtual MAC address, but its Ethernet source is the device's own address.
    let request = |sender| {
        let target = (MacAddr::ZERO, LAN_GATEWAY_IP);
        arp_frame(1, MacAddr::BROADCAST, (sender, CLIENT), target)
    };
    assert_eq!(bench.receive(LAN, request(CLIENT_MAC)), Ok(Outcome::Sent));
    let mut expected = arp_frame(
        2,
        CLIENT_MAC,
        (LAN_VIRTUAL_MAC, LAN_GATEWAY_IP),
        (CLIENT_MAC, CLIENT),
    );
    expected[6..12].copy_from_slice(&LAN_DEVICE_MAC.0);
    assert_eq!(bench.take_single_sent_frame(), (LAN, expected));
    // ICMP errors also use the device's MAC address as their source.
    let last = frame_from_client(SERVER).ttl(1).udp(40_000, 53, b"last");
    assert_eq!(bench.receive(LAN, last), Err(DropReason::TtlExceeded));
    let (_, error) = bench.take_single_sent_frame();
    assert_eq!(error[6..12], LAN_DEVICE_MAC.0);

    bench.become_standby();
    let late = frame_from_client(SERVER).udp(40_000, 53, b"late");
    assert_eq!(bench.receive(LAN, late), Err(DropReason::Standby));
}

#[test]
fn first_forwarded_packet_of_an_epoch_is_reported_once() {
    let mut bench = TestBench::active();
    for _ in 0..3 {
        let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    assert_eq!(bench.outbox.epochs_with_first_packet_sent, [EPOCH]);
    bench.become_standby();
    bench.become_active(NEXT_EPOCH);
    let ping = frame_from_client(crate::support::LAN_GATEWAY_IP).echo(true, 1, b"");
    assert_eq!(bench.receive(LAN, ping), Ok(Outcome::Sent));
    assert_eq!(
        bench.outbox.epochs_with_first_packet_sent,
        [EPOCH],
        "a local reply does not count as forwarding"
    );
    let frame = frame_from_client(SERVER).udp(40_000, 53, b"x");
    assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(
        bench.outbox.epochs_with_first_packet_sent,
        [EPOCH, NEXT_EPOCH]
    );
}

#[test]
fn session_records_carry_the_new_owner_and_epoch_after_a_takeover() {
    let (mut first, external) = active_with_session();
    let mut second = standby_with_changes(&first.take_session_changes());
    second.become_active(NEXT_EPOCH);
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(second.receive(WAN, answer), Ok(Outcome::Sent));

    let changes = second.take_session_changes();
    let [SessionChange::Put(record)] = changes.as_slice() else {
        panic!("{changes:?}");
    };
    assert_eq!((record.owner, record.epoch), (NodeId(2), NEXT_EPOCH));
    assert!(record.established);
}

#[test]
fn nat_ports_of_replicated_sessions_are_not_reallocated() {
    let (mut first, external) = active_with_session();
    let mut second = standby_with_changes(&first.take_session_changes());
    second.become_active(NEXT_EPOCH);
    let mut ports = vec![external];
    for client_port in 41_000..41_100 {
        let frame = frame_from_client(SERVER).udp(client_port, 53, b"x");
        assert_eq!(second.receive(LAN, frame), Ok(Outcome::Sent));
        ports.push(source_port(&second.take_single_sent_frame().1));
    }
    ports.sort_unstable();
    ports.dedup();
    assert_eq!(ports.len(), 101);
}

#[test]
fn expired_session_is_removed_from_the_standby_too() {
    let (mut first, external) = active_with_session();
    let mut second = standby_with_changes(&first.take_session_changes());
    first.advance(Duration::from_secs(1000));
    while first.shards[0].expire_sessions_and_frames(&mut first.outbox) {}
    assert_eq!(first.session_count(), 0);

    let changes = first.take_session_changes();
    assert!(
        matches!(changes.as_slice(), [SessionChange::Remove { .. }]),
        "{changes:?}"
    );
    second.shards[0].install_replicated_changes(&changes, &mut second.outbox);
    assert_eq!(second.session_count(), 0);
    second.become_active(NEXT_EPOCH);
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(
        second.receive(WAN, answer),
        Err(DropReason::UnsolicitedInbound)
    );
}

#[test]
fn standby_does_not_expire_sessions() {
    let (mut first, external) = active_with_session();
    let mut second = standby_with_changes(&first.take_session_changes());
    second.advance(Duration::from_secs(1000));
    while second.shards[0].expire_sessions_and_frames(&mut second.outbox) {}
    assert_eq!(second.session_count(), 1);
    second.become_active(NEXT_EPOCH);
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(second.receive(WAN, answer), Ok(Outcome::Sent));
}

#[test]
fn changes_refused_by_replication_are_retried_before_newer_ones() {
    let (mut bench, external) = active_with_session();
    let mut refused = Vec::new();
    bench.shards[0].publish_session_changes(|changes| {
        refused = changes.unpack().collect();
        Err(changes)
    });
    assert_eq!(refused.len(), 1);
    assert!(bench.shards[0].has_unpublished_changes());
    // The answer changes the session once more.
    let answer = frame_from_server().udp(53, external, b"answer");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));

    let changes = bench.take_session_changes();
    assert_eq!(changes[0], refused[0]);
    let SessionChange::Put(last) = changes.last().unwrap() else {
        panic!("{changes:?}");
    };
    assert!(last.established);
    assert!(!bench.shards[0].has_unpublished_changes());
}
