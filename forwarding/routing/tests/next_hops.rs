//! Tests that each stale next hop waits for its own neighbour, and for no other.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fib::{Fib, NextHop, Origin, Path, Target};
use ipnet::IpNet;
use proptest::prelude::*;
use routing::{BgpNeighborLocation, ConvergenceProgress, Event, Gateway, Neighbor, Rib};
use types::{Giid, Instant};
use wire::fpm::{Hop, Message, RouteNextHops, RouteProtocol};

const HOLD_TIME_S: u64 = 3_600;
/// Longer than either protocol takes to settle.
const SETTLING_TIME_S: u64 = 9;
const PROTOCOLS: [Origin; 2] = [Origin::Bgp, Origin::Ospf];

#[test]
fn equal_cost_next_hop_stays_until_its_own_neighbour_returns_without_it() {
    for origin in PROTOCOLS {
        let mut node = Node::after_takeover(origin, &[&[10, 11, 12]]);
        node.announce(origin, 0, &[10]);
        node.let_return(origin, &[10]);
        assert_eq!(node.hops(0), [10, 11, 12]);
        node.let_return(origin, &[10, 11]);
        assert_eq!(node.hops(0), [10, 12]);
        node.announce(origin, 0, &[10, 12]);
        assert_eq!(node.hops(0), [10, 12]);
        assert!(node.rib.stale().is_empty());
    }
}

#[test]
fn backup_of_any_protocol_waits_for_the_preferred_neighbour() {
    for (preferred, backup) in PROTOCOLS
        .into_iter()
        .flat_map(|a| PROTOCOLS.map(|b| (a, b)))
    {
        let mut node = Node::after_takeover(preferred, &[&[10], &[10]]);
        node.announce(backup, 0, &[11]);
        node.announce(backup, 1, &[11]);
        node.let_return(backup, &[11]);
        assert_eq!([node.hops(0), node.hops(1)], [[10], [10]]);
        node.announce(preferred, 0, &[10]);
        node.let_return(preferred, &[10]);
        assert_eq!([node.hops(0), node.hops(1)], [[10], [11]]);
    }
}

#[test]
fn withdrawal_of_an_announced_next_hop_applies_at_once_and_can_be_undone() {
    let mut node = Node::after_takeover(Origin::Bgp, &[&[10, 11]]);
    node.announce(Origin::Bgp, 0, &[10]);
    node.announce(Origin::Bgp, 0, &[]);
    assert_eq!(node.hops(0), [11]);
    node.announce(Origin::Bgp, 0, &[10]);
    assert_eq!(node.hops(0), [10, 11]);
}

#[test]
fn ospf_next_hop_that_comes_and_goes_before_its_neighbour_returns_stays() {
    let mut node = Node::after_takeover(Origin::Ospf, &[&[10]]);
    node.announce(Origin::Ospf, 0, &[10]);
    node.announce(Origin::Ospf, 0, &[11]);
    assert_eq!(node.hops(0), [10]);
    node.announce(Origin::Ospf, 0, &[10]);
    node.let_return(Origin::Ospf, &[10]);
    node.announce(Origin::Ospf, 0, &[11]);
    assert_eq!(node.hops(0), [11]);
}

#[test]
fn restarted_daemon_displaces_nothing_whether_or_not_zebra_first_withdraws_its_routes() {
    for (origin, is_withdrawn) in PROTOCOLS
        .into_iter()
        .flat_map(|it| [(it, true), (it, false)])
    {
        let mut node = Node::after_takeover(origin, &[]);
        node.announce(origin, 0, &[10, 11]);
        node.let_return(origin, &[10, 11]);
        node.handle(Event::DaemonExited(origin));
        if is_withdrawn {
            node.announce(origin, 0, &[]);
        }
        node.announce(origin, 0, &[10]);
        node.let_return(origin, &[10]);
        assert_eq!(node.hops(0), [10, 11]);
        node.advance(HOLD_TIME_S);
        assert_eq!(node.hops(0), [10]);
    }
}

#[test]
fn neighbour_has_not_returned_while_routes_arrive_or_if_its_session_ends_again() {
    let mut node = Node::after_takeover(Origin::Bgp, &[&[10], &[10], &[12]]);
    node.report_heard(Origin::Bgp, &[10], 0);
    node.advance(SETTLING_TIME_S);
    node.report_heard(Origin::Bgp, &[], 0);
    node.report_heard(Origin::Bgp, &[10], 0);
    node.advance(SETTLING_TIME_S);
    node.report_heard(Origin::Bgp, &[10], 1);
    node.announce(Origin::Bgp, 2, &[11]);
    node.report_heard(Origin::Bgp, &[10], 1);
    assert_eq!(node.hops(0), [10]);
    node.advance(SETTLING_TIME_S);
    // A route that flaps delays nothing.
    node.announce(Origin::Bgp, 2, &[]);
    node.announce(Origin::Bgp, 2, &[11]);
    node.report_heard(Origin::Bgp, &[10], 1);
    assert_eq!(node.hops(0), []);
}

#[test]
fn ospf_does_not_converge_without_the_neighbour_of_a_stale_next_hop() {
    let mut node = Node::after_takeover(Origin::Ospf, &[&[10, 11]]);
    node.announce(Origin::Ospf, 0, &[10]);
    for _ in 0..3 {
        node.let_return(Origin::Ospf, &[10]);
        let complete = ConvergenceProgress::Complete { routes: 1 };
        node.handle(Event::ProgressReported(Origin::Ospf, complete));
    }
    let awaited = node.rib.protocols()[&Origin::Ospf].unmet_conditions();
    assert_eq!(awaited, ["OSPF neighbor 203.0.113.11"]);
    assert_eq!(node.hops(0), [10, 11]);
}

#[test]
fn gateway_waits_for_the_multihop_neighbour_behind_it_and_a_third_party_for_its_link() {
    let mut node = Node::after_takeover(Origin::Bgp, &[&[10], &[11], &[19]]);
    let locations = vec![location(10, 10), location(11, 11), location(99, 10)];
    node.handle(Event::BgpNeighborsLocated(locations));
    node.let_return(Origin::Bgp, &[10, 11]);
    assert_eq!([0, 1, 2].map(|it| node.hops(it).len()), [1, 0, 1]);
    node.lose_bfd(Origin::Bgp, 99);
    assert!(node.rib.learnt().is_empty());
}

#[test]
fn bgp_next_hop_that_ospf_resolves_waits_for_the_ospf_neighbour() {
    let mut node = Node::after_takeover(Origin::Bgp, &[&[10, 11]]);
    let mut to_loopback = Fib::default();
    to_loopback.insert_if_better(prefix(1), path(Origin::Ospf, &[10, 11]));
    node.handle(Event::InheritedRoutes(to_loopback));
    node.handle(Event::BgpNeighborsLocated(vec![location(99, 10)]));
    node.announce(Origin::Ospf, 1, &[10]);
    node.announce(Origin::Bgp, 0, &[10]);
    for _ in 0..3 {
        node.let_return(Origin::Bgp, &[99]);
        let complete = ConvergenceProgress::Complete { routes: 1 };
        node.handle(Event::ProgressReported(Origin::Bgp, complete));
    }
    assert_eq!(node.hops(0), [10, 11]);
    node.let_return(Origin::Ospf, &[10, 11]);
    assert_eq!(node.hops(0), [10]);
}

#[test]
fn stale_next_hop_on_a_link_that_is_down_hides_no_backup() {
    let mut node = Node::after_takeover(Origin::Bgp, &[&[10], &[10]]);
    node.announce(Origin::Bgp, 0, &[20]);
    node.handle(Event::LinksDown([gateway(10).interface].into()));
    assert_eq!([node.hops(0), node.hops(1)], [[20], [10]]);
    node.handle(Event::LinksDown(BTreeSet::new()));
    assert_eq!([node.hops(0), node.hops(1)], [[10], [10]]);
}

#[test]
fn next_hops_on_the_interfaces_of_the_other_node_are_not_inherited() {
    let routes = table(Origin::Bgp, &[&[10, 20], &[20]]);
    let usable = routing::without_next_hops_on(&[gateway(20).interface], &routes);
    assert_eq!(usable, table(Origin::Bgp, &[&[10]]));
}

#[test]
fn routes_of_a_large_table_share_their_reduced_paths() {
    let mut node = Node::after_takeover(Origin::Bgp, &vec![&[10, 11, 12][..]; 20_000]);
    for number in 0..20_000 {
        node.announce(Origin::Bgp, number, &[10]);
    }
    node.lose_bfd(Origin::Bgp, 11);
    for table in [node.rib.learnt(), node.rib.stale()] {
        let paths: BTreeSet<_> = table.iter().map(|it| Arc::as_ptr(it.path)).collect();
        assert_eq!((table.len(), paths.len()), (20_000, 1));
    }
    assert_eq!(node.hops(19_999), [10, 12]);
}

#[derive(Clone, Debug)]
enum Step {
    Announce(u16, BTreeSet<u8>),
    Return(u8),
    LoseBfd(u8),
}

fn hosts() -> impl Strategy<Value = BTreeSet<u8>> {
    prop::collection::btree_set(10..14_u8, 0..4)
}

proptest! {
    /// A model of sets: a route has zebra's next hops, unless some of its copy are still unanswered.
    #[test]
    fn route_keeps_to_its_copy_exactly_while_a_next_hop_is_unanswered(
        origin in prop::sample::select(&PROTOCOLS[..]),
        copies in prop::collection::vec(hosts(), 3),
        steps in prop::collection::vec(prop_oneof![
            6 => (0..3_u16, hosts()).prop_map(|(number, hosts)| Step::Announce(number, hosts)),
            1 => (10..14_u8).prop_map(Step::Return),
            1 => (10..14_u8).prop_map(Step::LoseBfd),
        ], 0..30),
    ) {
        let lists: Vec<Vec<u8>> = copies.iter().map(|it| it.iter().copied().collect()).collect();
        let mut node = Node::after_takeover(origin, &lists.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let (mut unanswered, mut announced) = (copies.clone(), vec![BTreeSet::new(); 3]);
        for step in steps {
            match &step {
                Step::Announce(number, hosts) => {
                    node.announce(origin, *number, &Vec::from_iter(hosts.clone()));
                    if origin == Origin::Bgp {
                        unanswered[usize::from(*number)].retain(|it| !hosts.contains(it));
                    }
                    announced[usize::from(*number)].clone_from(hosts);
                }
                Step::Return(host) => node.let_return(origin, &[*host]),
                Step::LoseBfd(host) => node.lose_bfd(origin, *host),
            }
            for (number, left) in (0..).zip(&mut unanswered) {
                if let Step::Return(host) | Step::LoseBfd(host) = &step {
                    left.remove(host);
                }
                let (copy, current) = (&copies[usize::from(number)], &announced[usize::from(number)]);
                let expected = if left.is_subset(current) { current.clone() } else { &*left | &(copy & current) };
                prop_assert_eq!(node.hops(number), Vec::from_iter(expected));
            }
        }
        node.advance(HOLD_TIME_S);
        for (number, current) in (0..).zip(announced) {
            prop_assert_eq!(node.hops(number), Vec::from_iter(current));
        }
    }
}

/// A RIB with a clock. Prefixes are numbered. A gateway is the last byte of its address, and its tens are its link.
struct Node {
    rib: Rib,
    now: Instant,
}

impl Node {
    fn after_takeover(origin: Origin, routes: &[&[u8]]) -> Self {
        let mut node = Self {
            rib: Rib::default(),
            now: Instant::START,
        };
        let hold = Duration::from_secs(HOLD_TIME_S);
        node.handle(Event::Configured(PROTOCOLS.into(), hold));
        node.handle(Event::InheritedRoutes(table(origin, routes)));
        let locations = (10..14).map(|it| location(it, it));
        node.handle(Event::BgpNeighborsLocated(locations.collect()));
        node.handle(Event::ZebraConnected([(1, Giid(1)), (2, Giid(2))].into()));
        node
    }

    fn handle(&mut self, event: Event) {
        self.rib.handle(event, self.now);
    }

    fn advance(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.handle(Event::Tick);
    }

    /// Sends zebra's route through `hosts`, or a withdrawal if there are none.
    fn announce(&mut self, origin: Origin, number: u16, hosts: &[u8]) {
        let hops = hosts.iter().map(|it| gateway(*it)).map(|it| Hop {
            ifindex: it.interface.0.into(),
            gateway: Some(it.address),
            weight: 1,
        });
        let message = if hosts.is_empty() {
            Message::Withdrawal(prefix(number))
        } else {
            let is_bgp = origin == Origin::Bgp;
            Message::Route {
                prefix: prefix(number),
                protocol: if is_bgp {
                    RouteProtocol::BGP
                } else {
                    RouteProtocol::OSPF
                },
                via: RouteNextHops::Hops(hops.collect()),
            }
        };
        self.handle(Event::FpmMessages(vec![message], 2));
    }

    fn report_heard(&mut self, origin: Origin, hosts: &[u8], routes: usize) {
        self.handle(Event::NeighborsHeard {
            origin,
            neighbors: hosts.iter().map(|it| neighbor(origin, *it)).collect(),
            routes,
        });
    }

    fn let_return(&mut self, origin: Origin, hosts: &[u8]) {
        self.report_heard(origin, hosts, 0);
        self.advance(SETTLING_TIME_S);
        self.report_heard(origin, hosts, 0);
    }

    fn lose_bfd(&mut self, origin: Origin, host: u8) {
        self.handle(Event::NeighborUnreachable(neighbor(origin, host)));
    }

    fn hops(&self, number: u16) -> Vec<u8> {
        let path = self.rib.learnt().get(prefix(number));
        let hops = path.into_iter().flat_map(|it| it.target().hops());
        let host =
            |hop: &NextHop| (0..=u8::MAX).find(|it| hop.gateway == Some(gateway(*it).address));
        hops.map(|hop| host(hop).unwrap()).collect()
    }
}

fn prefix(number: u16) -> IpNet {
    let [high, low] = number.to_be_bytes();
    IpAddr::from([198, 19, high, low]).into()
}

fn gateway(host: u8) -> Gateway {
    Gateway {
        interface: Giid((host / 10).into()),
        address: [203, 0, 113, host].into(),
    }
}

fn neighbor(origin: Origin, host: u8) -> Neighbor {
    Neighbor {
        origin,
        address: gateway(host).address,
        interface: (origin == Origin::Ospf).then(|| gateway(host).interface),
    }
}

fn location(host: u8, via: u8) -> BgpNeighborLocation {
    BgpNeighborLocation {
        address: gateway(host).address,
        is_indirect: host != via,
        gateways: [gateway(via)].into(),
    }
}

fn path(origin: Origin, hosts: &[u8]) -> Path {
    let hops = hosts.iter().map(|it| gateway(*it)).map(|it| NextHop {
        interface: it.interface,
        gateway: Some(it.address),
        weight: 1,
    });
    let distance = if origin == Origin::Bgp { 20 } else { 110 };
    Path::new(origin, distance, Target::Hops(hops.collect())).with_learned_time(1)
}

/// A table with one prefix for each list of gateways that is not empty.
fn table(origin: Origin, routes: &[&[u8]]) -> Fib {
    let mut fib = Fib::default();
    for (number, hosts) in (0..).zip(routes).filter(|(_, it)| !it.is_empty()) {
        fib.insert_if_better(prefix(number), path(origin, hosts));
    }
    fib
}
