//! Tests that traffic is counted once, whether a worker or XDP forwards it.

use super::*;

const NO_TRAFFIC: (u64, u64, u64) = (0, 0, 0);

/// Scans the whole table for traffic at `second`, with the fast path reporting `packets` packets of 100 bytes per flow.
/// Returns forward bytes, reverse bytes and packets.
fn scan_and_sum_bytes_and_packets(
    table: &mut SessionTable,
    second: u64,
    packets: u64,
) -> (u64, u64, u64) {
    let bytes = packets * 100;
    let next = table.scan_traffic(at_second(second), |_, _| TrafficCounts { packets, bytes });
    assert_eq!(next, at_second(second + 1));
    let mut sum = Traffic::default();
    table
        .take_per_service_stats()
        .iter()
        .for_each(|it| sum.add(it.last_scan_traffic_and_duration.0));
    (sum.forward_bytes, sum.reverse_bytes, sum.packets)
}

/// Opens a session, counts two forward packets of 100 bytes, and offloads the forward flow.
fn open_offloaded(table: &mut SessionTable, number: u32) -> Slot {
    let slot = table.open(new_udp_session(number), at_second(0)).unwrap();
    for _ in 0..2 {
        table.record_packet(
            session_match(slot, Direction::Forward),
            None,
            100,
            at_second(0),
        );
    }
    assert!(table.try_mark_offloaded(session_match(slot, Direction::Forward), 1, 1, |_| false));
    slot
}

#[test]
fn scan_counts_new_traffic_from_slow_and_fast_path() {
    let mut table = active_table();
    let slot = open_offloaded(&mut table, 1);
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 1, 0),
        (200, 0, 2)
    );
    table.record_packet(
        session_match(slot, Direction::Reverse),
        None,
        1_000,
        at_second(1),
    );
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 3, 10),
        (1_000, 1_000, 11)
    );
    assert_eq!(table.bandwidth_bps(slot), 8_000);
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 4, 10),
        NO_TRAFFIC
    );
    assert_eq!(table.bandwidth_bps(slot), 0);
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 5, 0),
        NO_TRAFFIC,
        "the fast path has lost the flow"
    );
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 6, 1),
        (100, 0, 1)
    );
}

#[test]
fn unscanned_session_is_counted_on_removal_and_its_slot_is_reset() {
    let mut table = active_table();
    let first = open_offloaded(&mut table, 1);
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 1, 7),
        (900, 0, 9)
    );
    table.remove(first);
    let second = open_offloaded(&mut table, 2);
    assert_eq!(first, second);
    table.remove(second);
    table.count_ended_sessions();
    table.take_per_service_stats();
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 2, 0),
        (200, 0, 2)
    );
    assert_eq!(scan_and_sum_bytes_and_packets(&mut table, 3, 0), NO_TRAFFIC);
    assert_eq!(table.take_per_service_stats(), []);
}

#[test]
fn offloaded_traffic_after_the_last_scan_is_counted_when_the_session_ends() {
    let mut table = active_table();
    let slot = open_offloaded(&mut table, 1);
    scan_and_sum_bytes_and_packets(&mut table, 1, 7);
    table.remove(slot);
    let flow = table.pop_fast_path_removal().unwrap();
    assert!(table.wants_counters_of(&flow));
    let usage = OffloadUsage {
        volume: TrafficCounts {
            packets: 10,
            bytes: 1_000,
        },
        last_packet_at: Some(at_second(1)),
    };
    table.credit_evicted_flow(&flow, usage);
    table.count_ended_sessions();
    assert!(!table.wants_counters_of(&flow));
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 2, 0),
        (300, 0, 3)
    );
}

#[test]
fn traffic_is_not_recounted_after_migration_or_standby_period() {
    let (mut table, mut other) = (active_table(), active_table());
    let slot = open_offloaded(&mut table, 1);
    scan_and_sum_bytes_and_packets(&mut table, 1, 50);
    table.give_up_group_ownership(GroupId::First);
    assert_eq!(
        (
            scan_and_sum_bytes_and_packets(&mut table, 2, 50),
            table.bandwidth_bps(slot)
        ),
        (NO_TRAFFIC, 0)
    );
    table.take_group_ownership(GroupId::First, at_second(2));
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut table, 3, 51),
        (100, 0, 1)
    );
    other.insert_migrated(
        table.remove_slot_for_migration(slot.0).unwrap(),
        at_second(3),
        &mut Vec::new(),
    );
    assert_eq!(
        scan_and_sum_bytes_and_packets(&mut other, 4, 52),
        (100, 0, 1)
    );
}

#[test]
fn scan_reads_fast_path_counters_in_bounded_batches() {
    let mut table = active_table();
    for number in 1..=300 {
        open_offloaded(&mut table, number);
    }
    let mut now = at_second(1);
    let batches = [(); 3].map(|()| {
        let mut counter_reads = 0;
        now = table.scan_traffic(now, |_, _| {
            counter_reads += 1;
            TrafficCounts::default()
        });
        counter_reads
    });
    assert_eq!((batches, now), ([128, 128, 44], at_second(2)));
}

#[test]
fn rerouted_session_is_counted_on_its_new_egress_interface() {
    let mut table = active_table();
    let slot = open_offloaded(&mut table, 1);
    let mut hops = table.get(slot).unwrap().hops();
    hops.forward.interface = Giid(3);
    table.reroute(slot, hops, at_second(1));
    let shares = table.take_per_service_stats().into_iter();
    let used: Vec<_> = shares
        .filter(|it| it.sessions > 0)
        .map(|it| it.egress)
        .collect();
    assert_eq!(used, [Giid(3)]);
}

#[test]
fn client_sample_has_offloaded_uncollected_and_final_traffic_exactly_once() {
    let (mut table, new) = (active_table(), new_udp_session(1));
    let scope = std::sync::Arc::new(ClientScope {
        interfaces: [new.ingress].into(),
        addresses: crate::policy::RangeSet::all(),
    });
    table.set_client_scope(scope);
    let take = |table: &mut SessionTable| {
        let sample = table.take_client_sample()?;
        assert_eq!(sample.clients.len(), 1, "the server is not a client");
        let counts = sample.clients[&(new.ingress, new.forward.src.ip)];
        Some((
            counts.sessions,
            counts.upload_bytes,
            counts.download_bytes,
            sample.duration.as_secs(),
        ))
    };
    assert_eq!(take(&mut table), None);
    let slot = open_offloaded(&mut table, 1);
    scan_and_sum_bytes_and_packets(&mut table, 1, 3);
    scan_and_sum_bytes_and_packets(&mut table, 2, 10);
    assert_eq!(take(&mut table), Some((1, 1_200, 0, 2)));
    assert_eq!(take(&mut table), None);
    table.record_packet(
        session_match(slot, Direction::Reverse),
        None,
        700,
        at_second(2),
    );
    table.remove(slot);
    table.count_ended_sessions();
    scan_and_sum_bytes_and_packets(&mut table, 3, 0);
    assert_eq!(take(&mut table), Some((0, 0, 700, 1)));
}
