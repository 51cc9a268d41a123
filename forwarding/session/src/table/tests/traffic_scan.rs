//! Tests that traffic is counted once, whether a worker or XDP forwards it.

use super::*;

const NOTHING: (u64, u64, u64) = (0, 0, 0);

/// A round at this second, while the fast path has so many packets of 100 bytes of each flow: bytes of both directions, and packets.
fn round(table: &mut Table, second: u64, packets: u64) -> (u64, u64, u64) {
    let bytes = packets * 100;
    let next = table.survey(at(second), |_, _| Volume { packets, bytes });
    assert_eq!(next, at(second + 1));
    let mut sum = Traffic::default();
    table
        .take_shares()
        .iter()
        .for_each(|it| sum.add(it.carried.0));
    (sum.forward_bytes, sum.reverse_bytes, sum.packets)
}

/// A session whose opener has sent two packets of 100 bytes, and whose next ones the fast path repeats.
fn offloaded(table: &mut Table, number: u32) -> Slot {
    let slot = table.open(udp(number), at(0)).unwrap();
    for _ in 0..2 {
        table.touch(hit(slot, Direction::Forward), None, 100, at(0));
    }
    assert!(table.offload_flow(hit(slot, Direction::Forward), 1, |_| false));
    slot
}

#[test]
fn a_round_finds_what_has_come_since_the_last_one_on_either_path() {
    let mut table = active();
    let slot = offloaded(&mut table, 1);
    assert_eq!(round(&mut table, 1, 0), (200, 0, 2));
    table.touch(hit(slot, Direction::Reverse), None, 1_000, at(1));
    assert_eq!(round(&mut table, 3, 10), (1_000, 1_000, 11));
    assert_eq!(table.bandwidth(slot), 8_000);
    assert_eq!(round(&mut table, 4, 10), NOTHING);
    assert_eq!(table.bandwidth(slot), 0);
    assert_eq!(
        round(&mut table, 5, 0),
        NOTHING,
        "the fast path has lost the flow"
    );
    assert_eq!(round(&mut table, 6, 1), (100, 0, 1));
}

#[test]
fn a_session_that_has_no_turn_is_counted_at_its_end_and_leaves_nothing_to_the_next_one_in_its_place()
 {
    let mut table = active();
    let first = offloaded(&mut table, 1);
    assert_eq!(round(&mut table, 1, 7), (900, 0, 9));
    table.remove(first);
    let second = offloaded(&mut table, 2);
    assert_eq!(first, second);
    table.remove(second);
    table.take_shares();
    assert_eq!(round(&mut table, 2, 0), (200, 0, 2));
    assert_eq!(round(&mut table, 3, 0), NOTHING);
    assert_eq!(table.take_shares(), []);
}

#[test]
fn neither_another_table_nor_a_time_as_standby_makes_old_packets_new() {
    let (mut table, mut other) = (active(), active());
    let slot = offloaded(&mut table, 1);
    round(&mut table, 1, 50);
    table.pause(GroupId::First);
    assert_eq!(
        (round(&mut table, 2, 50), table.bandwidth(slot)),
        (NOTHING, 0)
    );
    table.adopt(GroupId::First, at(2));
    assert_eq!(round(&mut table, 3, 51), (100, 0, 1));
    other.take_over(table.give_place(slot.0).unwrap(), at(3), &mut Vec::new());
    assert_eq!(round(&mut other, 4, 52), (100, 0, 1));
}

#[test]
fn many_sessions_are_asked_about_in_small_pieces() {
    let mut table = active();
    for number in 1..=300 {
        offloaded(&mut table, number);
    }
    let mut now = at(1);
    let pieces = [(); 3].map(|()| {
        let mut questions = 0;
        now = table.survey(now, |_, _| {
            questions += 1;
            Volume::default()
        });
        questions
    });
    assert_eq!((pieces, now), ([128, 128, 44], at(2)));
}

#[test]
fn a_session_that_leaves_elsewhere_is_counted_there() {
    let mut table = active();
    let slot = offloaded(&mut table, 1);
    let mut hops = table.get(slot).unwrap().hops();
    hops.forward.interface = Giid(3);
    table.reroute(slot, hops, at(1));
    let shares = table.take_shares().into_iter();
    let used: Vec<_> = shares
        .filter(|it| it.sessions > 0)
        .map(|it| it.egress)
        .collect();
    assert_eq!(used, [Giid(3)]);
}
