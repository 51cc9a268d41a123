//! Tests of existing sessions after a plan change.

use std::sync::Arc;
use std::time::Duration;

use forwarding::{NeighborKey, Outcome, Plan};
use session::table::Hops;
use types::{Direction, DropReason, Giid, Hop, MacAddr, NodeId, SessionChange};

use crate::support::frames::Build;
use crate::support::plan::routes;
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE, DMZ_HOST, DMZ_MAC, EPOCH, LAN, SERVER, SERVER_MAC,
    WAN, from_client, from_server, plan, source_port,
};

/// Another router in the DMZ.
const ROUTER: &str = "198.51.100.7";
const ROUTER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 3, 7]);
/// The gateway's own address there.
const DMZ_GATEWAY: &str = "198.51.100.1";

/// The bench's plan with `more` routes.
fn routed(more: &[(&str, u16, &str)]) -> Plan {
    Plan {
        fib: Arc::new(routes(more)),
        ..plan(NodeId(1), 1)
    }
}

/// To the server by the DMZ's router, behind the address there.
fn by_dmz() -> Plan {
    let mut plan = routed(&[("203.0.113.9/32", 3, ROUTER)]);
    plan.interfaces[2].source_nat = true;
    plan
}

/// The bench, with the DMZ's router among its neighbours.
fn bench() -> Bench {
    let mut bench = Bench::active();
    bench.know(&[
        (1, CLIENT, CLIENT_MAC),
        (2, SERVER, SERVER_MAC),
        (3, DMZ_HOST, DMZ_MAC),
        (3, ROUTER, ROUTER_MAC),
    ]);
    bench.begin();
    bench
}

fn ask(bench: &mut Bench, port: u16, dst: &str) -> Result<Outcome, DropReason> {
    bench.receive(LAN, from_client(dst).udp(port, 53, b"question"))
}

/// Where the only frame since the last call went, and from which port.
fn way(bench: &mut Bench) -> (forwarding::model::plan::PortIndex, MacAddr, u16) {
    let (port, sent) = bench.only_sent();
    let mac = MacAddr(sent[..6].try_into().unwrap());
    (port, mac, source_port(&sent))
}

/// Gives the shard all the time that it wants; how often it was asked, and how long that took.
fn modify_all(bench: &mut Bench) -> (u32, Duration) {
    let (begun, mut turns) = (bench.now, 0);
    while let Some(due) = bench.shards[0].revalidation_due() {
        bench.advance(due.saturating_since(bench.now));
        bench.shards[0].revalidate_some(&mut bench.out);
        turns += 1;
    }
    (turns, bench.now - begun)
}

#[test]
fn a_session_whose_route_changes_goes_on_by_the_new_one() {
    let mut bench = bench();
    for _ in 0..3 {
        assert_eq!(ask(&mut bench, 40_000, DMZ_HOST), Ok(Outcome::Sent));
    }
    bench.changes();
    bench.sent();
    bench.offloaded();

    bench.reconfigure(routed(&[("198.51.100.9/32", 3, ROUTER)]));
    assert_eq!(ask(&mut bench, 40_000, DMZ_HOST), Ok(Outcome::Sent));
    assert_eq!(way(&mut bench), (DMZ, ROUTER_MAC, 40_000));
    let [SessionChange::Put(record)] = &bench.changes()[..] else {
        panic!("the cluster hears of it");
    };
    assert_eq!(
        record.forward_hop.neighbor,
        ROUTER.parse::<std::net::IpAddr>().unwrap()
    );
    // The fast path forgets the former way before it learns the new one.
    assert_eq!(bench.out.evicted_flows, [record.forward]);
    let neighbor = NeighborKey {
        interface: Giid(3),
        ip: ROUTER.parse().unwrap(),
    };
    assert_eq!(bench.offloaded().last().unwrap().neighbor, neighbor);

    let answer = Build::new(ROUTER_MAC, DMZ_DEVICE, DMZ_HOST, CLIENT).udp(53, 40_000, b"answer");
    assert_eq!(bench.receive(DMZ, answer), Ok(Outcome::Sent));
    assert_eq!(bench.counters[0].modified.get(), 1);
}

/// The cluster hears of each, and new sessions must find room beside them.
#[test]
fn sessions_without_packets_follow_at_a_pace() {
    let mut bench = bench();
    for port in 0..600 {
        assert_eq!(ask(&mut bench, 20_000 + port, DMZ_HOST), Ok(Outcome::Sent));
    }
    bench.changes();
    bench.reconfigure(routed(&[]));
    let (turns, time) = modify_all(&mut bench);
    assert_eq!(
        (turns, time),
        (3, Duration::ZERO),
        "nothing has changed for them"
    );
    assert_eq!(bench.changes().len(), 0);

    bench.reconfigure(routed(&[("198.51.100.0/25", 3, ROUTER)]));
    let (turns, time) = modify_all(&mut bench);
    assert_eq!((turns, time), (3, Duration::from_micros(512 * 20)));
    assert_eq!(bench.changes().len(), 600);
    let counters = &bench.counters[0];
    assert_eq!(
        (counters.modified.get(), counters.to_modify.get()),
        (600, 0)
    );
    assert!(!bench.shards[0].revalidate_some(&mut bench.out));
}

#[test]
fn what_is_not_allowed_any_more_ends() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let (_, _, external) = way(&mut bench);
    let closed = Plan {
        policy: Arc::default(),
        ..plan(NodeId(1), 1)
    };
    bench.reconfigure(closed);
    assert_eq!(ask(&mut bench, 40_000, SERVER), Err(DropReason::NoService));
    assert_eq!(bench.sessions(), 0);
    let answer = from_server().udp(53, external, b"late");
    assert!(bench.receive(WAN, answer).is_err());
}

/// The server knows the session by its address at the WAN, and would not know it by another.
#[test]
fn a_translated_session_stays_where_it_is_while_new_ones_leave_elsewhere() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let known = way(&mut bench);
    bench.reconfigure(by_dmz());
    modify_all(&mut bench);
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    assert_eq!(way(&mut bench), known);
    let answer = from_server().udp(53, known.2, b"answer");
    assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    bench.sent();

    assert_eq!(ask(&mut bench, 40_001, SERVER), Ok(Outcome::Sent));
    let (port, mac, _) = way(&mut bench);
    assert_eq!((port, mac), (DMZ, ROUTER_MAC));
    assert_eq!(bench.counters[0].modified.get(), 0);
}

#[test]
fn it_leaves_when_the_next_hop_of_that_way_is_dead() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.sent();
    bench.reconfigure(by_dmz());
    modify_all(&mut bench);
    bench.know(&[(1, CLIENT, CLIENT_MAC), (3, ROUTER, ROUTER_MAC)]);
    bench.begin();
    for _ in 0..3 {
        assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Waiting));
    }
    let neighbor = NeighborKey {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    };
    bench.shards[0].neighbor_failed(neighbor, &mut bench.out);
    let mut all = bench.sent();
    assert_eq!(all.len(), 3, "whatever waited has another way");
    let (port, sent) = all.remove(0);
    assert_eq!((port, &sent[..6]), (DMZ, &ROUTER_MAC.0[..]));
    let gateway: std::net::Ipv4Addr = DMZ_GATEWAY.parse().unwrap();
    assert_eq!(sent[26..30], gateway.octets());
    assert_eq!(bench.drops(DropReason::NeighborUnreachable), 0);
    assert_eq!(bench.sessions(), 1);

    // Where there is no other way, a dead next hop ends no session.
    bench.know(&[(1, CLIENT, CLIENT_MAC)]);
    bench.begin();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Waiting));
    let neighbor = NeighborKey {
        interface: Giid(3),
        ip: ROUTER.parse().unwrap(),
    };
    bench.shards[0].neighbor_failed(neighbor, &mut bench.out);
    assert_eq!(bench.drops(DropReason::NeighborUnreachable), 1);
    assert_eq!(bench.sessions(), 1);
}

/// The other node has it, and perhaps a next hop that answers.
#[test]
fn who_lost_the_active_role_ends_no_session_for_a_dead_next_hop() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.reconfigure(by_dmz());
    modify_all(&mut bench);
    bench.know(&[(1, CLIENT, CLIENT_MAC), (3, ROUTER, ROUTER_MAC)]);
    bench.begin();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Waiting));
    bench.changes();
    bench.close();
    let neighbor = NeighborKey {
        interface: Giid(2),
        ip: SERVER.parse().unwrap(),
    };
    bench.shards[0].neighbor_failed(neighbor, &mut bench.out);
    assert_eq!((bench.sessions(), bench.changes().len()), (1, 0));
}

/// The route by another router was committed while packets waited for the dead one.
#[test]
fn what_waits_for_a_dead_next_hop_follows_a_commit() {
    for is_asked in [false, true] {
        let mut bench = bench();
        assert_eq!(ask(&mut bench, 40_000, DMZ_HOST), Ok(Outcome::Sent));
        bench.know(&[(1, CLIENT, CLIENT_MAC), (3, ROUTER, ROUTER_MAC)]);
        bench.begin();
        bench.sent();
        assert_eq!(ask(&mut bench, 40_000, DMZ_HOST), Ok(Outcome::Waiting));
        bench.reconfigure(routed(&[("198.51.100.9/32", 3, ROUTER)]));
        if is_asked {
            modify_all(&mut bench);
        }
        let opened = bench.counters[0].opened.get();
        let neighbor = NeighborKey {
            interface: Giid(3),
            ip: DMZ_HOST.parse().unwrap(),
        };
        bench.shards[0].neighbor_failed(neighbor, &mut bench.out);
        assert_eq!(way(&mut bench), (DMZ, ROUTER_MAC, 40_000));
        assert_eq!(
            bench.counters[0].opened.get(),
            opened,
            "it is the same session"
        );
    }
}

#[test]
fn it_begins_anew_elsewhere_when_its_address_is_gone() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    bench.sent();
    let mut next = by_dmz();
    next.interfaces[1].addresses[0].ip = "203.0.113.2".parse().unwrap();
    bench.reconfigure(next);
    assert_eq!(ask(&mut bench, 40_000, SERVER), Ok(Outcome::Sent));
    let (port, mac, _) = way(&mut bench);
    assert_eq!((port, mac, bench.sessions()), (DMZ, ROUTER_MAC, 1));
}

/// Only the word of the active node counts; what a standby has missed it does when it takes over.
#[test]
fn a_standby_modifies_nothing_until_it_takes_over() {
    let mut bench = bench();
    assert_eq!(ask(&mut bench, 40_000, DMZ_HOST), Ok(Outcome::Sent));
    bench.changes();
    bench.close();
    bench.reconfigure(routed(&[("198.51.100.9/32", 3, ROUTER)]));
    assert_eq!(bench.shards[0].revalidation_due(), None);
    assert!(!bench.shards[0].revalidate_some(&mut bench.out));
    assert_eq!(bench.counters[0].modified.get(), 0);
    bench.open(types::Epoch(EPOCH.0 + 1));
    modify_all(&mut bench);
    assert_eq!(bench.counters[0].modified.get(), 1);

    // The node that was active may never have received the commit.
    bench.close();
    bench.reconfigure(routed(&[]));
    bench.advance(Duration::from_mins(2));
    bench.open(types::Epoch(EPOCH.0 + 2));
    modify_all(&mut bench);
    assert_eq!(bench.counters[0].modified.get(), 2);
}

/// A table that is told of another way takes the former one back from the fast path.
#[test]
fn a_standby_learns_the_new_way_from_the_active_node() {
    let mut active = bench();
    assert_eq!(ask(&mut active, 40_000, DMZ_HOST), Ok(Outcome::Sent));
    let mut standby = Bench::standby();
    standby.shards[0].install(&active.changes(), &mut standby.out);
    let before = standby.offloaded();
    active.reconfigure(routed(&[("198.51.100.9/32", 3, ROUTER)]));
    modify_all(&mut active);
    standby.shards[0].install(&active.changes(), &mut standby.out);
    let after = standby.offloaded();
    assert_eq!(standby.out.evicted_flows, [before[0].arrives]);
    assert_eq!(
        after[0].neighbor.ip,
        ROUTER.parse::<std::net::IpAddr>().unwrap()
    );
    let slot = standby.shards[0].table().at(0).unwrap();
    let hop = |interface, neighbor: &str| Hop {
        interface: Giid(interface),
        neighbor: neighbor.parse().unwrap(),
    };
    let session = standby.shards[0].table().get(slot).unwrap();
    assert_eq!(
        session.hops(),
        Hops {
            forward: hop(3, ROUTER),
            reverse: hop(1, CLIENT),
        }
    );
    assert_eq!(
        session.key(Direction::Forward).src.ip,
        CLIENT.parse::<std::net::IpAddr>().unwrap()
    );
}

/// A node that forwards before it has caught up replays sessions that a later commit has ended.
#[test]
fn an_active_node_ends_a_replicated_session_that_its_policy_denies() {
    let mut former = bench();
    assert_eq!(ask(&mut former, 40_000, DMZ_HOST), Ok(Outcome::Sent));
    let (mut active, mut denying) = (bench(), routed(&[]));
    active.open(types::Epoch(EPOCH.0 + 0x100));
    denying.policy = Arc::default();
    active.reconfigure(denying);
    modify_all(&mut active);
    active.shards[0].install(&former.changes(), &mut active.out);
    assert!(active.offloaded().is_empty());
    assert!(ask(&mut active, 40_000, DMZ_HOST).is_err());
    assert!(matches!(
        active.changes()[..],
        [SessionChange::Remove { .. }]
    ));
}
