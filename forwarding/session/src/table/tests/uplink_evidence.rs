use types::UplinkEvidence::{self, Answer, Arrival, Idle, Request, Stall};

use super::*;

const GATEWAY: Hop = Hop {
    interface: Giid(2),
    neighbor: std::net::IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 10)),
};

fn take_evidence(table: &mut SessionTable, link: &str) -> Vec<UplinkEvidence> {
    let uplinks = [(GATEWAY, vec![link.parse().unwrap()])].into();
    let samples = table.take_uplink_samples(&uplinks);
    samples.iter().map(|it| it.evidence).collect()
}

fn open_through_gateway(table: &mut SessionTable, number: u32) -> Slot {
    let new = NewSession {
        forward_hop: GATEWAY,
        ..new_udp_session(number)
    };
    table.open(new, at_second(0)).unwrap()
}

#[test]
fn an_offloaded_session_is_sampled_when_it_is_answered_stalls_and_idles() {
    const LINK: &str = "203.0.113.0/24";
    let mut table = active_table();
    take_evidence(&mut table, LINK);
    let slot = open_through_gateway(&mut table, 1);
    assert_eq!(take_evidence(&mut table, LINK), [Request]);
    for direction in [Direction::Forward, Direction::Reverse] {
        let hit = session_match(slot, direction);
        for _ in 0..2 {
            table.record_packet(hit, None, 100, at_second(0));
        }
        assert!(table.try_mark_offloaded(hit, 1, 1, |_| false));
    }
    assert_eq!(take_evidence(&mut table, LINK), [Answer]);
    let scans = [(1, 1, Answer), (2, 2, Answer), (3, 2, Stall), (3, 2, Idle)];
    for (second, (sent, received, evidence)) in (1..).zip(scans) {
        table.scan_traffic(at_second(second), |_, direction| {
            let packets = if direction == Direction::Forward {
                sent
            } else {
                received
            };
            TrafficCounts {
                packets,
                bytes: packets * 100,
            }
        });
        assert_eq!(take_evidence(&mut table, LINK), [evidence]);
    }
    for sender in [GATEWAY.neighbor, [198, 51, 100, 1].into()] {
        table.record_icmp_error(
            session_match(slot, Direction::Reverse),
            sender,
            at_second(5),
        );
    }
    assert_eq!(take_evidence(&mut table, LINK), [Arrival]);
}

#[test]
fn sessions_on_the_link_are_not_sampled_and_one_host_leaves_room_for_others() {
    let mut table = active_table();
    take_evidence(&mut table, "198.51.100.0/24");
    open_through_gateway(&mut table, 1_000);
    assert_eq!(take_evidence(&mut table, "203.0.113.0/24"), []);
    for number in (0..200).chain([256]) {
        open_through_gateway(&mut table, number);
    }
    assert_eq!(take_evidence(&mut table, "203.0.113.0/24").len(), 33);
}
