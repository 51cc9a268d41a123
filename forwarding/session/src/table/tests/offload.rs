//! Tests of when flows are offloaded and evicted.

use super::*;

const FORWARD: Direction = Direction::Forward;
const REVERSE: Direction = Direction::Reverse;

fn evicted_flows(table: &mut Table) -> Vec<FlowKey> {
    let flows = core::iter::from_fn(|| table.next_evicted_flow());
    let mut keys: Vec<_> = flows.map(|flow| flow.key).collect();
    keys.reverse();
    keys
}

#[test]
fn a_direction_is_taught_with_its_second_packet_and_again_when_packets_keep_coming() {
    let mut table = active();
    let slot = table.open(udp(1), at(0)).unwrap();
    let offloaded: Vec<u32> = (1..=20)
        .filter(|_| {
            table.touch(hit(slot, FORWARD), None, 100, at(0));
            table.offload_flow(hit(slot, FORWARD), 1, |_| false)
        })
        .collect();
    assert_eq!(offloaded, [2, 4, 8, 16]);
    let forward = udp(1).forward;
    assert_eq!(
        evicted_flows(&mut table),
        [forward; 3],
        "before each next time"
    );
    table.touch(hit(slot, FORWARD), None, 100, at(0));
    assert!(
        table.offload_flow(hit(slot, FORWARD), 2, |_| false),
        "another configuration"
    );
    assert!(
        !table.offload_flow(hit(slot, REVERSE), 2, |_| false),
        "nothing came back yet"
    );
    assert_eq!(evicted_flows(&mut table), [forward]);

    table.remove(slot);
    assert_eq!(evicted_flows(&mut table), [forward]);
    assert_eq!(evicted_flows(&mut table), [], "told once");
}

/// What is taken back from the fast path belongs to the session it was of, and to nobody who has its keys now.
#[test]
fn packets_that_the_fast_path_counted_are_the_sessions_own() {
    let mut table = active();
    let slot = table.open(tcp(1, Syn), at(0)).unwrap();
    for (direction, segment) in [(FORWARD, Syn), (REVERSE, SynAck), (FORWARD, Ack)] {
        table.touch(hit(slot, direction), Some(segment), 60, at(0));
    }
    assert!(table.offload_flow(hit(slot, FORWARD), 1, |_| false));
    table.touch(hit(slot, REVERSE), Some(Fin), 60, at(1));
    let flow = table.next_evicted_flow().unwrap();
    let repeated = OffloadUsage {
        volume: Volume {
            packets: 7,
            bytes: 700,
        },
        last: Some(at(5)),
    };
    let same = table.goes_on(&flow).unwrap();
    assert_eq!(same, hit(slot, FORWARD));
    table.credit(same, repeated);
    let session = table.get(slot).unwrap();
    let counted = session.volume(FORWARD);
    assert_eq!((counted.packets, counted.bytes), (9, 820));
    assert_eq!(session.last_seen(), at(5));

    table.remove(slot);
    assert_eq!(table.goes_on(&flow), None);
    let again = NewSession {
        id: SessionId(77),
        ..tcp(1, Syn)
    };
    table.open(again, at(9)).unwrap();
    assert_eq!(table.goes_on(&flow), None, "another session with its keys");
}

#[test]
fn a_connection_is_taught_between_its_handshake_and_its_first_fin() {
    let mut table = active();
    let slot = table.open(tcp(1, Syn), at(0)).unwrap();
    let step = |table: &mut Table, direction, segment| {
        table.touch(hit(slot, direction), Some(segment), 60, at(0));
        table.offload_flow(hit(slot, direction), 1, |_| false)
    };
    assert!(!step(&mut table, FORWARD, Syn) && !step(&mut table, REVERSE, SynAck));
    assert!(step(&mut table, FORWARD, Ack), "the handshake is complete");
    assert!(step(&mut table, REVERSE, Ack));
    assert_eq!(evicted_flows(&mut table), []);
    assert!(!step(&mut table, REVERSE, Fin));
    let new = tcp(1, Syn);
    assert_eq!(evicted_flows(&mut table), [new.forward, new.reverse]);
    assert!(!step(&mut table, FORWARD, Ack), "the rest is followed here");
}

#[test]
fn packets_that_only_the_fast_path_saw_keep_a_session_alive() {
    let mut table = active();
    let slot = table.open(udp(1), at(0)).unwrap();
    for _ in 0..2 {
        table.touch(hit(slot, FORWARD), None, 100, at(0));
    }
    let mut asked = 0;
    let mut expire = |table: &mut Table, now, seen| {
        let mut gone = Vec::new();
        while table.expire(now, 10, &mut gone, |_| {
            asked += 1;
            seen
        }) {}
        gone.len()
    };
    assert!(table.offload_flow(hit(slot, FORWARD), 1, |_| false));
    assert_eq!(expire(&mut table, at(11), Some(at(8))), 0);
    assert_eq!(
        expire(&mut table, at(17), Some(at(8))),
        0,
        "its time runs from then"
    );
    assert_eq!(expire(&mut table, at(19), Some(at(8))), 1);
    assert_eq!(asked, 2, "only when it would end otherwise");
}

/// What a standby is told makes it hot: the other node's sessions are known to its fast path before it takes over.
#[test]
fn a_standby_teaches_what_it_is_told_and_takes_it_back() {
    let mut table = Table::new(1000, hasher());
    let mut gone = Vec::new();
    let Installed::Added(slot) = table.install(&put(1, A, 1), at(0), &mut gone) else {
        panic!("a new session");
    };
    assert!(
        table.offload_replicated(slot, FORWARD, 1) && table.offload_replicated(slot, REVERSE, 1)
    );
    assert!(!table.offload_replicated(slot, FORWARD, 1), "once");
    let installed = table.install(&put(1, A, 2), at(0), &mut gone);
    assert_eq!(installed, Installed::Updated(slot));
    assert!(
        !table.offload_replicated(slot, FORWARD, 1),
        "nothing has changed"
    );
    assert_eq!(evicted_flows(&mut table), []);
    table.install(&remove(1, A, 3), at(0), &mut gone);
    assert_eq!(evicted_flows(&mut table), [udp(1).forward, udp(1).reverse]);
}
