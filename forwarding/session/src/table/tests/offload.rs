//! Tests of when flows are offloaded and evicted.

use super::*;

const FORWARD: Direction = Direction::Forward;
const REVERSE: Direction = Direction::Reverse;

fn evicted_flows(table: &mut SessionTable) -> Vec<FlowKey> {
    let flows = core::iter::from_fn(|| table.pop_fast_path_removal());
    let mut keys: Vec<_> = flows.map(|flow| flow.key).collect();
    keys.reverse();
    keys
}

#[test]
fn flow_is_offloaded_on_second_packet_and_retried_with_backoff() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    let offloaded: Vec<u32> = (1..=20)
        .filter(|_| {
            table.record_packet(session_match(slot, FORWARD), None, 100, at_second(0));
            table.try_mark_offloaded(session_match(slot, FORWARD), 1, 1, |_| false)
        })
        .collect();
    assert_eq!(offloaded, [2, 4, 8, 16]);
    let forward = new_udp_session(1).forward;
    assert_eq!(
        evicted_flows(&mut table),
        [forward; 3],
        "evicted before each retry"
    );
    table.record_packet(session_match(slot, FORWARD), None, 100, at_second(0));
    assert!(
        table.try_mark_offloaded(session_match(slot, FORWARD), 1, 2, |_| false),
        "another configuration"
    );
    assert!(
        !table.try_mark_offloaded(session_match(slot, REVERSE), 1, 2, |_| false),
        "nothing came back yet"
    );
    assert_eq!(evicted_flows(&mut table), [forward]);

    table.remove(slot);
    assert_eq!(evicted_flows(&mut table), [forward]);
    assert_eq!(evicted_flows(&mut table), [], "evicted only once");
}

/// The counters of an evicted flow are credited to its original session, never to a newer session with the same keys.
#[test]
fn fast_path_counters_are_credited_to_the_original_session() {
    let mut table = active_table();
    let slot = table.open(new_tcp_session(1, Syn), at_second(0)).unwrap();
    for (direction, segment) in [(FORWARD, Syn), (REVERSE, SynAck), (FORWARD, Ack)] {
        table.record_packet(
            session_match(slot, direction),
            Some(segment),
            60,
            at_second(0),
        );
    }
    assert!(table.try_mark_offloaded(session_match(slot, FORWARD), 1, 1, |_| false));
    table.record_packet(session_match(slot, REVERSE), Some(Fin), 60, at_second(1));
    let flow = table.pop_fast_path_removal().unwrap();
    let offload_usage = OffloadUsage {
        volume: TrafficCounts {
            packets: 7,
            bytes: 700,
        },
        last_packet_at: Some(at_second(5)),
    };
    assert!(table.wants_counters_of(&flow));
    table.credit_evicted_flow(&flow, offload_usage);
    let session = table.get(slot).unwrap();
    let counted = session.traffic_counts(FORWARD);
    assert_eq!((counted.packets, counted.bytes), (9, 820));
    assert_eq!(session.last_seen(), at_second(5));

    table.remove(slot);
    assert!(!table.wants_counters_of(&flow));
    let again = NewSession {
        id: SessionId(77),
        ..new_tcp_session(1, Syn)
    };
    table.open(again, at_second(9)).unwrap();
    assert!(
        !table.wants_counters_of(&flow),
        "another session with its keys"
    );
}

#[test]
fn offload_is_rechecked_even_if_gro_frames_skip_the_exact_packet_count() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    let hit = session_match(slot, FORWARD);
    table.record_packet(hit, None, 100, at_second(0));
    let (packets, bytes) = (100, 100_000);
    let rechecks = (1..=40).filter(|_| {
        table.record_packets(hit, None, TrafficCounts { packets, bytes }, at_second(0));
        table.try_mark_offloaded(hit, packets, 1, |_| false)
    });
    assert_eq!(rechecks.collect::<Vec<_>>(), [1, 2, 3, 6, 11, 21, 31]);
}

#[test]
fn tcp_flow_is_offloaded_between_handshake_and_first_fin() {
    let mut table = active_table();
    let slot = table.open(new_tcp_session(1, Syn), at_second(0)).unwrap();
    let step = |table: &mut SessionTable, direction, segment| {
        table.record_packet(
            session_match(slot, direction),
            Some(segment),
            60,
            at_second(0),
        );
        table.try_mark_offloaded(session_match(slot, direction), 1, 1, |_| false)
    };
    assert!(!step(&mut table, FORWARD, Syn) && !step(&mut table, REVERSE, SynAck));
    assert!(step(&mut table, FORWARD, Ack), "the handshake is complete");
    assert!(step(&mut table, REVERSE, Ack));
    assert_eq!(evicted_flows(&mut table), []);
    assert!(!step(&mut table, REVERSE, Fin));
    let new = new_tcp_session(1, Syn);
    assert_eq!(evicted_flows(&mut table), [new.forward, new.reverse]);
    assert!(
        !step(&mut table, FORWARD, Ack),
        "the close is tracked in user space"
    );
}

#[test]
fn packets_that_only_the_fast_path_saw_keep_a_session_alive() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    for _ in 0..2 {
        table.record_packet(session_match(slot, FORWARD), None, 100, at_second(0));
    }
    let mut fast_path_reads = 0;
    let mut expire = |table: &mut SessionTable, now, seen| {
        let mut gone = Vec::new();
        while table.expire_idle_sessions(now, 10, &mut gone, |_| {
            fast_path_reads += 1;
            seen
        }) {}
        gone.len()
    };
    assert!(table.try_mark_offloaded(session_match(slot, FORWARD), 1, 1, |_| false));
    assert_eq!(expire(&mut table, at_second(11), Some(at_second(8))), 0);
    assert_eq!(
        expire(&mut table, at_second(17), Some(at_second(8))),
        0,
        "the timeout runs from the last fast path packet"
    );
    assert_eq!(expire(&mut table, at_second(19), Some(at_second(8))), 1);
    assert_eq!(fast_path_reads, 2, "only when it would end otherwise");
}

/// A hot standby offloads replicated sessions to its fast path before it takes over.
#[test]
fn standby_offloads_replicated_sessions_and_evicts_removed_ones() {
    let mut table = SessionTable::new(1000, seeded_hasher());
    let mut gone = Vec::new();
    let InstallOutcome::Added(slot) = table.apply_replicated_change(
        &replicated_session_put(1, NODE_A_AND_EPOCH, 1),
        at_second(0),
        &mut gone,
    ) else {
        panic!("a new session");
    };
    assert!(
        table.try_mark_replicated_offloaded(slot, FORWARD, 1)
            && table.try_mark_replicated_offloaded(slot, REVERSE, 1)
    );
    assert!(
        !table.try_mark_replicated_offloaded(slot, FORWARD, 1),
        "once"
    );
    let installed = table.apply_replicated_change(
        &replicated_session_put(1, NODE_A_AND_EPOCH, 2),
        at_second(0),
        &mut gone,
    );
    assert_eq!(installed, InstallOutcome::Updated(slot));
    assert!(
        !table.try_mark_replicated_offloaded(slot, FORWARD, 1),
        "nothing has changed"
    );
    assert_eq!(evicted_flows(&mut table), []);
    table.apply_replicated_change(
        &remove_change(1, NODE_A_AND_EPOCH, 3),
        at_second(0),
        &mut gone,
    );
    assert_eq!(
        evicted_flows(&mut table),
        [new_udp_session(1).forward, new_udp_session(1).reverse]
    );
}
