//! Tests that the FIB is retained while the RIB is rebuilt (RFC 4724 §4.1).

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::time::Duration;

use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use proptest::prelude::*;
use routing::{Event, Progress, Rib, Sweep, SweepCause};
use types::{Giid, Instant};
use wire::fpm::{Hop, Message, NextHopObject, Protocol, Via};

const HOLD: Duration = Duration::from_mins(2);
const DEVICE: u32 = 7;

#[test]
fn takeover_applies_updates_at_once_and_sweeps_stale_routes_after_end_of_rib() {
    let mut node = RibFixture::inheriting(&[(1, 10), (2, 10), (3, 10)]);
    node.receive([bgp(1, 10), bgp(2, 11), bgp(4, 10)]);
    assert_eq!(node.next_hops(), [(1, 10), (2, 11), (3, 10), (4, 10)]);
    assert_eq!(node.stale(), [3]);
    node.advance(100);
    let awaits = Progress::Awaits(vec!["End-of-RIB".to_owned()]);
    assert_eq!(node.handle(Event::Observed(Origin::Bgp, awaits)), []);
    assert_eq!(
        node.complete(Origin::Bgp, 3),
        [],
        "more routes may still arrive"
    );
    node.advance(2);
    let sweep = Sweep {
        origin: Origin::Bgp,
        cause: SweepCause::Converged,
        held_for: Duration::from_secs(102),
        swept: 1,
        kept: 3,
    };
    assert_eq!(node.complete(Origin::Bgp, 3), [sweep]);
    assert_eq!(node.next_hops(), [(1, 10), (2, 11), (4, 10)]);
    let age = |number| {
        node.rib
            .learnt()
            .get(prefix(number))
            .unwrap()
            .since_unix_s()
    };
    assert_eq!([age(1), age(2)], [Some(1), Some(2)]);
}

#[test]
fn sweep_waits_while_stale_routes_are_refreshed_or_zebra_has_more() {
    let mut node = RibFixture::inheriting(&[(1, 10), (2, 10), (3, 10)]);
    node.complete(Origin::Bgp, 0);
    node.advance(5);
    assert_eq!(node.complete(Origin::Bgp, 2), []);
    node.receive([bgp(1, 10), bgp(2, 10)]);
    node.advance(1);
    assert_eq!(node.complete(Origin::Bgp, 2), []);
    node.receive([bgp(9, 10)]);
    node.advance(1);
    assert_eq!(
        node.complete(Origin::Bgp, 3).len(),
        1,
        "new routes do not delay the sweep"
    );
}

#[test]
fn hold_time_expires_however_often_frr_restarts() {
    let mut node = RibFixture::inheriting(&[(1, 10)]);
    for _ in 0..7 {
        node.handle(Event::Disconnected);
        node.complete(Origin::Bgp, 0);
        assert_eq!(node.advance(17), []);
        assert_eq!(
            node.complete(Origin::Bgp, 0),
            [],
            "without zebra nothing has arrived"
        );
        node.connect();
    }
    assert_eq!(node.rib.next_deadline(), Some(Instant::START + HOLD));
    let causes: Vec<_> = node
        .advance(1)
        .into_iter()
        .map(|it| (it.cause, it.swept))
        .collect();
    let late = SweepCause::HoldTime(vec!["the routing stack".to_owned()]);
    assert_eq!(causes, [(late.clone(), 1), (late, 0)]);
    assert_eq!((node.next_hops(), node.rib.next_deadline()), (vec![], None));
}

#[test]
fn routes_of_an_exited_daemon_are_retained_but_neighbour_withdrawals_apply() {
    let mut node = RibFixture::inheriting(&[]);
    node.receive([bgp(1, 10), bgp(2, 10), bgp(3, 10), bgp(4, 10)]);
    node.converge(Origin::Bgp);
    node.handle(Event::DaemonExited(Origin::Bgp));
    node.receive([
        withdrawal(1),
        withdrawal(2),
        route(3, Protocol::OSPF, via_host(12)),
    ]);
    assert_eq!(node.next_hops(), [(1, 10), (2, 10), (3, 10), (4, 10)]);
    assert_eq!(node.stale(), [1, 2, 3]);
    node.receive([bgp(2, 10), withdrawal(2)]);
    assert_eq!(node.next_hops(), [(1, 10), (3, 10), (4, 10)]);
    node.converge(Origin::Bgp);
    assert_eq!(node.next_hops(), [(3, 12), (4, 10)]);
}

#[test]
fn sweep_is_per_protocol_and_removes_all_routes_of_an_unconfigured_one() {
    let mut node = RibFixture::inheriting(&[]);
    node.receive([
        bgp(1, 10),
        route(2, Protocol::OSPF, via_host(12)),
        bgp(3, 10),
    ]);
    node.connect();
    node.receive([bgp(3, 10)]);
    node.converge(Origin::Ospf);
    assert_eq!(node.next_hops(), [(1, 10), (3, 10)]);
    let sweeps = node.handle(Event::Configured([Origin::Ospf].into(), HOLD));
    assert!(matches!(
        sweeps[..],
        [Sweep {
            cause: SweepCause::NotConfigured,
            swept: 2,
            ..
        }]
    ));
    assert_eq!(node.next_hops(), []);
}

#[test]
fn stale_route_is_used_until_the_next_hops_of_its_replacement_arrive() {
    let mut node = RibFixture::inheriting(&[(1, 10)]);
    node.receive([route(1, Protocol::BGP, Via::Object(12))]);
    node.receive([Message::Object(
        12,
        Some(NextHopObject::Group(vec![(11, 1), (13, 3)])),
    )]);
    assert_eq!((node.next_hops(), node.stale()), (vec![(1, 10)], vec![1]));
    node.receive([object(13, 23), object(11, 21)]);
    assert_eq!(
        (node.next_hops(), node.stale()),
        (vec![(1, 21), (1, 23)], vec![])
    );
    let path = node.rib.learnt().get(prefix(1)).unwrap();
    assert!(path.target().hops().iter().map(|hop| hop.weight).eq([1, 3]));
}

#[test]
fn late_inherited_routes_fill_gaps_only_before_convergence() {
    let mut node = RibFixture::inheriting(&[]);
    node.receive([bgp(1, 11)]);
    node.handle(Event::Inherited(table(&[(1, 10), (2, 10)])));
    assert_eq!(
        (node.next_hops(), node.stale()),
        (vec![(1, 11), (2, 10)], vec![2])
    );
    node.converge(Origin::Bgp);
    node.handle(Event::Inherited(table(&[(2, 10)])));
    assert_eq!(node.next_hops(), [(1, 11)]);
}

proptest! {
    /// For any inherited routes and event sequence, the converged FIB has zebra's latest route for each prefix.
    #[test]
    fn converged_fib_equals_the_routes_of_the_current_zebra_connection(
        inherited in prop::collection::vec((0..8_u8, 0..4_u8), 0..8),
        events in prop::collection::vec(event(), 0..40),
    ) {
        let mut node = RibFixture::inheriting(&inherited);
        let (mut routes, mut objects) = (BTreeMap::new(), BTreeMap::new());
        for event in events {
            if matches!(event, Event::Connected(_)) {
                (routes, objects) = Default::default();
            }
            if let Event::FpmMessages(messages, _) = &event {
                for message in messages.clone() {
                    match message {
                        Message::Route { prefix, protocol: Protocol::STATIC, .. }
                        | Message::Withdrawal(prefix) => drop(routes.remove(&prefix)),
                        Message::Route { prefix, via, .. } => drop(routes.insert(prefix, via)),
                        Message::Object(id, object) => drop(objects.insert(id, object)),
                    }
                }
            }
            node.handle(event);
            let learnt = node.rib.learnt();
            prop_assert!(node.rib.stale().iter().all(|route| learnt.get(route.prefix) == Some(route.path)));
        }
        node.converge(Origin::Bgp);
        node.converge(Origin::Ospf);
        let mut expected = Vec::new();
        for (prefix, via) in routes {
            let hops = expected_hops(&via, &objects).into_iter().filter(|hop| hop.device == DEVICE);
            expected.extend(hops.map(|hop| (last_octet(prefix.addr()), last_octet(hop.gateway.unwrap()))));
        }
        expected.sort_unstable();
        expected.dedup();
        prop_assert_eq!((node.next_hops(), node.stale()), (expected, vec![]));
    }
}

fn expected_hops(via: &Via, objects: &BTreeMap<u32, Option<NextHopObject>>) -> Vec<Hop> {
    let single = |id: &u32| match objects.get(id) {
        Some(Some(NextHopObject::Hop(hop))) => Some(*hop),
        _ => None,
    };
    match via {
        Via::Hops(hops) => hops.clone(),
        Via::Blackhole => Vec::new(),
        Via::Object(id) => match objects.get(id) {
            Some(Some(NextHopObject::Group(members))) => {
                members.iter().filter_map(|(id, _)| single(id)).collect()
            }
            _ => single(id).into_iter().collect(),
        },
    }
}

fn event() -> impl Strategy<Value = Event> {
    let protocol = prop::sample::select(&[Protocol::BGP, Protocol::OSPF, Protocol::STATIC][..]);
    let elsewhere = Via::Hops(vec![Hop {
        device: 9,
        ..hop(1)
    }]);
    let via = prop_oneof![
        (0..4_u8).prop_map(via_host),
        (0..4_u32).prop_map(Via::Object),
        Just(elsewhere)
    ];
    let group = prop::collection::vec((0..4_u32, Just(1)), 0..3).prop_map(NextHopObject::Group);
    let message = prop_oneof![
        4 => (0..8_u8, protocol, via).prop_map(|(number, protocol, via)| route(number, protocol, via)),
        2 => (0..8_u8).prop_map(withdrawal),
        2 => (0..4_u32, 0..4_u8).prop_map(|(id, host)| object(id, host)),
        1 => (0..4_u32, prop::option::of(group)).prop_map(|(id, group)| Message::Object(id, group)),
    ];
    let batch = (prop::collection::vec(message, 1..5), 1..3_u32);
    prop_oneof![
        12 => batch.prop_map(|(messages, second)| Event::FpmMessages(messages, second)),
        1 => Just(Event::Connected([(DEVICE, Giid(2))].into())),
        1 => Just(Event::DaemonExited(Origin::Bgp)),
        1 => Just(Event::DaemonExited(Origin::Ospf)),
    ]
}

/// A RIB with a clock. Prefixes and gateways are identified by the last byte of their addresses.
struct RibFixture {
    rib: Rib,
    now: Instant,
}

impl RibFixture {
    fn inheriting(routes: &[(u8, u8)]) -> Self {
        let mut node = Self {
            rib: Rib::default(),
            now: Instant::START,
        };
        node.handle(Event::Configured([Origin::Bgp, Origin::Ospf].into(), HOLD));
        node.handle(Event::Inherited(table(routes)));
        node.connect();
        node
    }

    fn handle(&mut self, event: Event) -> Vec<Sweep> {
        self.rib.handle(event, self.now)
    }

    fn connect(&mut self) {
        self.handle(Event::Connected([(DEVICE, Giid(2))].into()));
    }

    fn receive<const N: usize>(&mut self, messages: [Message; N]) {
        assert_eq!(self.handle(Event::FpmMessages(messages.into(), 2)), []);
    }

    fn advance(&mut self, seconds: u64) -> Vec<Sweep> {
        self.now += Duration::from_secs(seconds);
        self.handle(Event::Tick)
    }

    fn complete(&mut self, origin: Origin, routes: usize) -> Vec<Sweep> {
        self.handle(Event::Observed(origin, Progress::Complete { routes }))
    }

    fn converge(&mut self, origin: Origin) {
        self.complete(origin, 0);
        self.advance(10);
        assert_eq!(self.complete(origin, 0).len(), 1);
    }

    fn next_hops(&self) -> Vec<(u8, u8)> {
        let routes = self.rib.learnt().iter();
        let ways = routes.flat_map(|route| {
            let hops = route.path.target().hops().iter();
            hops.map(move |hop| {
                (
                    last_octet(route.prefix.addr()),
                    last_octet(hop.gateway.unwrap()),
                )
            })
        });
        ways.collect()
    }

    fn stale(&self) -> Vec<u8> {
        let stale = self.rib.stale().iter();
        stale.map(|route| last_octet(route.prefix.addr())).collect()
    }
}

fn table(routes: &[(u8, u8)]) -> Fib {
    let mut fib = Fib::default();
    for (number, host) in routes {
        let target = Target::hop(Giid(2), hop(*host).gateway);
        fib.offer(
            prefix(*number),
            Path::new(Origin::Bgp, 20, target).learnt_at(1),
        );
    }
    fib
}

fn prefix(number: u8) -> IpNet {
    std::net::IpAddr::from([198, 51, 100, number]).into()
}

fn last_octet(address: std::net::IpAddr) -> u8 {
    let text = address.to_string();
    text.rsplit('.').next().unwrap().parse().unwrap()
}

fn hop(host: u8) -> Hop {
    Hop {
        device: DEVICE,
        gateway: Some([203, 0, 113, host].into()),
        weight: 1,
    }
}

fn via_host(host: u8) -> Via {
    Via::Hops(vec![hop(host)])
}

fn object(id: u32, host: u8) -> Message {
    Message::Object(id, Some(NextHopObject::Hop(hop(host))))
}

fn route(number: u8, protocol: Protocol, via: Via) -> Message {
    let prefix = prefix(number);
    Message::Route {
        prefix,
        protocol,
        via,
    }
}

fn bgp(number: u8, host: u8) -> Message {
    route(number, Protocol::BGP, via_host(host))
}

fn withdrawal(number: u8) -> Message {
    Message::Withdrawal(prefix(number))
}
