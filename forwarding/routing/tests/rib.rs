//! Tests that the FIB is retained while the RIB is rebuilt (RFC 4724 §4.1).

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::time::Duration;

use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use proptest::prelude::*;
use routing::{ConvergenceProgress, Event, Neighbor, Rib, StaleRouteSweep, SweepCause};
use types::{Giid, Instant};
use wire::fpm::{Hop, Message, NextHopObject, RouteNextHops, RouteProtocol};

const STALE_ROUTE_HOLD_TIME: Duration = Duration::from_mins(2);
const DEVICE_IFINDEX: u32 = 7;

#[test]
fn takeover_adds_new_prefixes_at_once_and_sweeps_stale_routes_after_end_of_rib() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10), (2, 10), (3, 10)]);
    node.receive_fpm_messages([bgp_route(1, 10), bgp_route(2, 11), bgp_route(4, 10)]);
    assert_eq!(
        node.prefix_and_gateway_last_octets(),
        [(1, 10), (2, 10), (3, 10), (4, 10)]
    );
    assert_eq!(node.stale_prefix_last_octets(), [2, 3]);
    node.advance_seconds(100);
    let awaits = ConvergenceProgress::Waiting(vec!["End-of-RIB".to_owned()]);
    assert_eq!(
        node.handle(Event::ProgressReported(Origin::Bgp, awaits)),
        []
    );
    assert_eq!(
        node.report_convergence_complete(Origin::Bgp, 3),
        [],
        "more routes may still arrive"
    );
    node.advance_seconds(2);
    let sweep = StaleRouteSweep {
        origin: Origin::Bgp,
        cause: SweepCause::Converged,
        retention_time: Duration::from_secs(102),
        routes_removed: 1,
        routes_kept: 3,
    };
    assert_eq!(node.report_convergence_complete(Origin::Bgp, 3), [sweep]);
    assert_eq!(
        node.prefix_and_gateway_last_octets(),
        [(1, 10), (2, 11), (4, 10)]
    );
    let age = |number| {
        node.rib
            .learnt()
            .get(host_prefix(number))
            .unwrap()
            .learned_at_unix_s()
    };
    assert_eq!([age(1), age(2)], [Some(1), Some(2)]);
}

#[test]
fn stale_route_sweep_waits_while_routes_are_refreshed_or_still_due_from_zebra() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10), (2, 10), (3, 10)]);
    node.report_convergence_complete(Origin::Bgp, 0);
    node.advance_seconds(5);
    assert_eq!(node.report_convergence_complete(Origin::Bgp, 2), []);
    node.receive_fpm_messages([bgp_route(1, 10), bgp_route(2, 10)]);
    node.advance_seconds(1);
    assert_eq!(node.report_convergence_complete(Origin::Bgp, 2), []);
    node.receive_fpm_messages([bgp_route(9, 10)]);
    node.advance_seconds(1);
    assert_eq!(
        node.report_convergence_complete(Origin::Bgp, 3).len(),
        1,
        "new routes do not delay the sweep"
    );
}

#[test]
fn large_table_is_held_between_its_batches_and_beyond_the_hold_time() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10), (2, 10), (3, 10)]);
    let large_table = (0..50_000).map(|number| Message::Route {
        prefix: std::net::IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, number]).into(),
        protocol: RouteProtocol::BGP,
        via: RouteNextHops::Blackhole,
    });
    node.handle(Event::FpmMessages(large_table.collect(), 2));
    node.advance_seconds(118);
    for number in [1, 2] {
        node.receive_fpm_messages([bgp_route(number, 10)]);
        for _ in 0..4 {
            node.advance_seconds(1);
            assert_eq!(node.report_convergence_complete(Origin::Bgp, 50_000), []);
        }
    }
    assert_eq!(node.stale_prefix_last_octets(), [3]);
    assert_eq!(node.advance_seconds(1).len(), 1);
    assert!(node.rib.stale().is_empty());
}

#[test]
fn routes_are_held_for_as_long_as_bgpd_selects_paths() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10)]);
    node.converge(Origin::Ospf);
    for _ in 0..30 {
        let selecting = Event::ProgressReported(Origin::Bgp, ConvergenceProgress::Selecting);
        assert_eq!(node.handle(selecting), []);
        assert_eq!(node.advance_seconds(20), []);
    }
    assert_eq!(node.stale_prefix_last_octets(), [1]);
    assert_eq!(node.advance_seconds(10).len(), 1, "bgpd no longer answers");
}

#[test]
fn stale_routes_lose_an_unreachable_gateway_even_if_they_are_inherited_again() {
    let mut inherited = bgp_fib(&[(1, 10), (2, 11)]);
    let both = [1, 2].map(|it| inherited.get(host_prefix(it)).unwrap().target().hops());
    let multipath = Path::new(Origin::Bgp, 20, Target::Hops(both.concat()));
    inherited.insert_if_better(host_prefix(3), multipath);
    let mut node = RibFixture::with_inherited_routes(&[]);
    node.handle(Event::InheritedRoutes(inherited.clone()));
    let neighbor = Neighbor {
        origin: Origin::Bgp,
        address: [203, 0, 113, 10].into(),
        interface: Some(Giid(2)),
    };
    node.handle(Event::NeighborUnreachable(neighbor));
    assert_eq!(node.prefix_and_gateway_last_octets(), [(2, 11), (3, 11)]);
    node.handle(Event::InheritedRoutes(inherited));
    assert_eq!(node.prefix_and_gateway_last_octets(), [(2, 11), (3, 11)]);
    node.converge(Origin::Bgp);
    assert!(node.rib.unreachable_neighbors().is_empty());
}

#[test]
fn frr_restarts_do_not_extend_the_hold_time_of_stale_routes() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10)]);
    for _ in 0..7 {
        node.handle(Event::ZebraDisconnected);
        node.report_convergence_complete(Origin::Bgp, 0);
        assert_eq!(node.advance_seconds(17), []);
        assert_eq!(
            node.report_convergence_complete(Origin::Bgp, 0),
            [],
            "without zebra nothing has arrived"
        );
        node.connect_zebra();
    }
    assert_eq!(
        node.rib.next_deadline(),
        Some(Instant::START + STALE_ROUTE_HOLD_TIME)
    );
    let causes: Vec<_> = node
        .advance_seconds(1)
        .into_iter()
        .map(|it| (it.cause, it.routes_removed))
        .collect();
    let late = SweepCause::HoldTimeExpired(vec!["the routing stack".to_owned()]);
    assert_eq!(causes, [(late.clone(), 1), (late, 0)]);
    assert_eq!(
        (
            node.prefix_and_gateway_last_octets(),
            node.rib.next_deadline()
        ),
        (vec![], None)
    );
}

#[test]
fn routes_of_an_exited_daemon_are_retained_but_neighbour_withdrawals_apply() {
    let mut node = RibFixture::with_inherited_routes(&[]);
    node.receive_fpm_messages([
        bgp_route(1, 10),
        bgp_route(2, 10),
        bgp_route(3, 10),
        bgp_route(4, 10),
    ]);
    node.converge(Origin::Bgp);
    node.handle(Event::DaemonExited(Origin::Bgp));
    node.receive_fpm_messages([
        withdrawal_message(1),
        withdrawal_message(2),
        route_message(3, RouteProtocol::OSPF, route_target_via_host(12)),
    ]);
    assert_eq!(
        node.prefix_and_gateway_last_octets(),
        [(1, 10), (2, 10), (3, 10), (4, 10)]
    );
    assert_eq!(node.stale_prefix_last_octets(), [1, 2, 3]);
    node.receive_fpm_messages([bgp_route(2, 10), withdrawal_message(2)]);
    assert_eq!(
        node.prefix_and_gateway_last_octets(),
        [(1, 10), (3, 10), (4, 10)]
    );
    node.converge(Origin::Bgp);
    assert_eq!(node.prefix_and_gateway_last_octets(), [(3, 12), (4, 10)]);
}

#[test]
fn sweep_is_per_protocol_and_removes_all_routes_of_an_unconfigured_one() {
    let mut node = RibFixture::with_inherited_routes(&[]);
    node.receive_fpm_messages([
        bgp_route(1, 10),
        route_message(2, RouteProtocol::OSPF, route_target_via_host(12)),
        bgp_route(3, 10),
    ]);
    node.connect_zebra();
    node.receive_fpm_messages([bgp_route(3, 10)]);
    node.converge(Origin::Ospf);
    assert_eq!(node.prefix_and_gateway_last_octets(), [(1, 10), (3, 10)]);
    let sweeps = node.handle(Event::Configured(
        [Origin::Ospf].into(),
        STALE_ROUTE_HOLD_TIME,
    ));
    assert!(matches!(
        sweeps[..],
        [StaleRouteSweep {
            cause: SweepCause::NotConfigured,
            routes_removed: 2,
            ..
        }]
    ));
    assert_eq!(node.prefix_and_gateway_last_octets(), []);
}

#[test]
fn stale_route_is_used_until_the_next_hops_of_its_replacement_arrive() {
    let mut node = RibFixture::with_inherited_routes(&[(1, 10)]);
    node.receive_fpm_messages([route_message(
        1,
        RouteProtocol::BGP,
        RouteNextHops::Object(12),
    )]);
    node.receive_fpm_messages([Message::NextHopUpdate(
        12,
        Some(NextHopObject::Group(vec![(11, 1), (13, 3)])),
    )]);
    assert_eq!(
        (
            node.prefix_and_gateway_last_octets(),
            node.stale_prefix_last_octets()
        ),
        (vec![(1, 10)], vec![1])
    );
    node.receive_fpm_messages([next_hop_object(13, 23), next_hop_object(11, 10)]);
    assert_eq!(
        (
            node.prefix_and_gateway_last_octets(),
            node.stale_prefix_last_octets()
        ),
        (vec![(1, 10), (1, 23)], vec![])
    );
    let path = node.rib.learnt().get(host_prefix(1)).unwrap();
    assert!(path.target().hops().iter().map(|hop| hop.weight).eq([1, 3]));
}

#[test]
fn inherited_routes_add_missing_prefixes_only_before_convergence() {
    let mut node = RibFixture::with_inherited_routes(&[]);
    node.receive_fpm_messages([bgp_route(1, 11)]);
    node.handle(Event::InheritedRoutes(bgp_fib(&[(1, 10), (2, 10)])));
    assert_eq!(
        (
            node.prefix_and_gateway_last_octets(),
            node.stale_prefix_last_octets()
        ),
        (vec![(1, 11), (2, 10)], vec![2])
    );
    node.converge(Origin::Bgp);
    node.handle(Event::InheritedRoutes(bgp_fib(&[(2, 10)])));
    assert_eq!(node.prefix_and_gateway_last_octets(), [(1, 11)]);
}

proptest! {
    /// For any inherited routes and event sequence, the converged FIB has zebra's latest route for each prefix.
    #[test]
    fn converged_fib_equals_the_routes_of_the_current_zebra_connection(
        inherited in prop::collection::vec((0..8_u8, 0..4_u8), 0..8),
        events in prop::collection::vec(arbitrary_event(), 0..40),
    ) {
        let mut node = RibFixture::with_inherited_routes(&inherited);
        let (mut routes, mut objects) = (BTreeMap::new(), BTreeMap::new());
        for event in events {
            if matches!(event, Event::ZebraConnected(_)) {
                (routes, objects) = Default::default();
            }
            if let Event::FpmMessages(messages, _) = &event {
                for message in messages.clone() {
                    match message {
                        Message::Route { prefix, protocol: RouteProtocol::STATIC, .. }
                        | Message::Withdrawal(prefix) => drop(routes.remove(&prefix)),
                        Message::Route { prefix, via, .. } => drop(routes.insert(prefix, via)),
                        Message::NextHopUpdate(id, object) => drop(objects.insert(id, object)),
                    }
                }
            }
            node.handle(event);
            let learnt = node.rib.learnt();
            for route in node.rib.stale().iter() {
                let used = learnt.get(route.prefix).unwrap().target().hops();
                prop_assert!(route.path.target().hops().iter().all(|hop| used.contains(hop)));
            }
        }
        node.converge(Origin::Bgp);
        node.converge(Origin::Ospf);
        let mut expected = Vec::new();
        for (prefix, via) in routes {
            let hops = expected_hops(&via, &objects).into_iter().filter(|hop| hop.ifindex == DEVICE_IFINDEX);
            expected.extend(hops.map(|hop| (last_octet(prefix.addr()), last_octet(hop.gateway.unwrap()))));
        }
        expected.sort_unstable();
        expected.dedup();
        prop_assert_eq!((node.prefix_and_gateway_last_octets(), node.stale_prefix_last_octets()), (expected, vec![]));
    }
}

fn expected_hops(via: &RouteNextHops, objects: &BTreeMap<u32, Option<NextHopObject>>) -> Vec<Hop> {
    let single = |id: &u32| match objects.get(id) {
        Some(Some(NextHopObject::Hop(hop))) => Some(*hop),
        _ => None,
    };
    match via {
        RouteNextHops::Hops(hops) => hops.clone(),
        RouteNextHops::Blackhole => Vec::new(),
        RouteNextHops::Object(id) => match objects.get(id) {
            Some(Some(NextHopObject::Group(members))) => {
                members.iter().filter_map(|(id, _)| single(id)).collect()
            }
            _ => single(id).into_iter().collect(),
        },
    }
}

fn arbitrary_event() -> impl Strategy<Value = Event> {
    let protocol = prop::sample::select(
        &[
            RouteProtocol::BGP,
            RouteProtocol::OSPF,
            RouteProtocol::STATIC,
        ][..],
    );
    let elsewhere = RouteNextHops::Hops(vec![Hop {
        ifindex: 9,
        ..hop_via_host(1)
    }]);
    let via = prop_oneof![
        (0..4_u8).prop_map(route_target_via_host),
        (0..4_u32).prop_map(RouteNextHops::Object),
        Just(elsewhere)
    ];
    let group = prop::collection::vec((0..4_u32, Just(1)), 0..3).prop_map(NextHopObject::Group);
    let message = prop_oneof![
        4 => (0..8_u8, protocol, via).prop_map(|(number, protocol, via)| route_message(number, protocol, via)),
        2 => (0..8_u8).prop_map(withdrawal_message),
        2 => (0..4_u32, 0..4_u8).prop_map(|(id, host)| next_hop_object(id, host)),
        1 => (0..4_u32, prop::option::of(group)).prop_map(|(id, group)| Message::NextHopUpdate(id, group)),
    ];
    let batch = (prop::collection::vec(message, 1..5), 1..3_u32);
    prop_oneof![
        12 => batch.prop_map(|(messages, second)| Event::FpmMessages(messages, second)),
        1 => Just(Event::ZebraConnected([(DEVICE_IFINDEX, Giid(2))].into())),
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
    fn with_inherited_routes(routes: &[(u8, u8)]) -> Self {
        let mut node = Self {
            rib: Rib::default(),
            now: Instant::START,
        };
        node.handle(Event::Configured(
            [Origin::Bgp, Origin::Ospf].into(),
            STALE_ROUTE_HOLD_TIME,
        ));
        node.handle(Event::InheritedRoutes(bgp_fib(routes)));
        node.connect_zebra();
        node
    }

    fn handle(&mut self, event: Event) -> Vec<StaleRouteSweep> {
        self.rib.handle(event, self.now)
    }

    fn connect_zebra(&mut self) {
        self.handle(Event::ZebraConnected([(DEVICE_IFINDEX, Giid(2))].into()));
    }

    fn receive_fpm_messages<const N: usize>(&mut self, messages: [Message; N]) {
        assert_eq!(self.handle(Event::FpmMessages(messages.into(), 2)), []);
    }

    fn advance_seconds(&mut self, seconds: u64) -> Vec<StaleRouteSweep> {
        self.now += Duration::from_secs(seconds);
        self.handle(Event::Tick)
    }

    fn report_convergence_complete(
        &mut self,
        origin: Origin,
        routes: usize,
    ) -> Vec<StaleRouteSweep> {
        self.handle(Event::ProgressReported(
            origin,
            ConvergenceProgress::Complete { routes },
        ))
    }

    fn converge(&mut self, origin: Origin) {
        let neighbors = (0..=u8::MAX).map(|host| Neighbor {
            origin,
            address: [203, 0, 113, host].into(),
            interface: Some(Giid(2)),
        });
        self.handle(Event::NeighborsHeard {
            origin,
            neighbors: neighbors.collect(),
            routes: 0,
        });
        self.report_convergence_complete(origin, 0);
        self.advance_seconds(10);
        assert_eq!(self.report_convergence_complete(origin, 0).len(), 1);
    }

    fn prefix_and_gateway_last_octets(&self) -> Vec<(u8, u8)> {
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

    fn stale_prefix_last_octets(&self) -> Vec<u8> {
        let stale = self.rib.stale().iter();
        stale.map(|route| last_octet(route.prefix.addr())).collect()
    }
}

fn bgp_fib(routes: &[(u8, u8)]) -> Fib {
    let mut fib = Fib::default();
    for (number, host) in routes {
        let target = Target::single_hop(Giid(2), hop_via_host(*host).gateway);
        fib.insert_if_better(
            host_prefix(*number),
            Path::new(Origin::Bgp, 20, target).with_learned_time(1),
        );
    }
    fib
}

fn host_prefix(number: u8) -> IpNet {
    std::net::IpAddr::from([198, 51, 100, number]).into()
}

fn last_octet(address: std::net::IpAddr) -> u8 {
    let text = address.to_string();
    text.rsplit('.').next().unwrap().parse().unwrap()
}

fn hop_via_host(host: u8) -> Hop {
    Hop {
        ifindex: DEVICE_IFINDEX,
        gateway: Some([203, 0, 113, host].into()),
        weight: 1,
    }
}

fn route_target_via_host(host: u8) -> RouteNextHops {
    RouteNextHops::Hops(vec![hop_via_host(host)])
}

fn next_hop_object(id: u32, host: u8) -> Message {
    Message::NextHopUpdate(id, Some(NextHopObject::Hop(hop_via_host(host))))
}

fn route_message(number: u8, protocol: RouteProtocol, via: RouteNextHops) -> Message {
    let prefix = host_prefix(number);
    Message::Route {
        prefix,
        protocol,
        via,
    }
}

fn bgp_route(number: u8, host: u8) -> Message {
    route_message(number, RouteProtocol::BGP, route_target_via_host(host))
}

fn withdrawal_message(number: u8) -> Message {
    Message::Withdrawal(host_prefix(number))
}
