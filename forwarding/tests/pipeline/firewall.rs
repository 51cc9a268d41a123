//! Ordered rules, and the traffic that a service must not deliver.

use std::sync::Arc;
use std::time::Duration;

use forwarding::{Outcome, Plan, PuntService, PuntVerdict};
use session::policy::{
    Action, Condition, FirewallRule, FlowMatch, NatRules, RangeSet, RateLimit, Scope, ServiceInput,
    interface_key, transport_key,
};
use types::{DropReason, Giid, GroupId, Protocol, SessionSyncState};

use crate::support::frames::FrameBuilder;
use crate::support::rules::{REMOTE, forward, service, two_uplinks, uplink};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_HOST, DMZ_HOST_V6, EXTERNAL_IP, GATEWAY, LAN,
    LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC, TestBench, UTILITY_IP, WAN, WAN_VIRTUAL_MAC,
    from_client, from_server,
};

const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

fn internet() -> ServiceInput {
    service("0.0.0.0/0", vec![uplink(SERVER, 1, 1)])
}

fn site(services: Vec<ServiceInput>, rules: Vec<FirewallRule>) -> TestBench {
    let mut bench = TestBench::edited(1, |_| {});
    bench.commit(services, NatRules::default());
    bench.commit_firewall(rules);
    bench
}

fn everything(action: Action) -> FirewallRule {
    FirewallRule::new(99, action, FlowMatch::default(), "")
}

fn to(prefix: &str, action: Action) -> FirewallRule {
    let conditions = FlowMatch {
        destination: Condition::within(RangeSet::of_prefixes([prefix.parse().unwrap()])),
        ..FlowMatch::default()
    };
    FirewallRule::new(10, action, conditions, prefix)
}

fn udp(bench: &mut TestBench, destination: &str, port: u16) -> Result<Outcome, DropReason> {
    bench.receive(LAN, from_client(destination).udp(port, 53, b""))
}

#[test]
fn a_default_service_never_sends_an_inner_subnet_to_the_uplink() {
    for services in [
        vec![internet()],
        vec![service("198.51.100.0/24", vec![uplink(SERVER, 1, 1)])],
    ] {
        let mut bench = site(services, Vec::new());
        assert_eq!(
            udp(&mut bench, DMZ_HOST, 1),
            Err(DropReason::InnerDestination)
        );
        assert_eq!(bench.sent(), []);
    }
}

#[test]
fn one_allow_rule_connects_two_networks_with_or_without_a_service() {
    for services in [vec![internet()], Vec::new()] {
        let mut bench = site(services, vec![to("198.51.100.0/24", Action::Allow)]);
        assert_eq!(udp(&mut bench, DMZ_HOST, 1), Ok(Outcome::Sent));
        assert_eq!(bench.only_sent().0, DMZ);
        bench.commit_firewall(Vec::new());
        bench.revalidate();
        assert_eq!(bench.sessions(), 0);
    }
}

#[test]
fn the_first_matching_rule_decides_before_the_access_policy() {
    let closed = ServiceInput {
        scope: Scope::Private,
        ..internet()
    };
    let rules = vec![
        to("198.19.0.7/32", Action::Drop),
        to("198.19.0.0/24", Action::Allow),
    ];
    let mut bench = site(vec![closed], rules);
    assert_eq!(udp(&mut bench, REMOTE, 1), Err(DropReason::FirewallDropped));
    assert_eq!(bench.sent(), []);
    assert_eq!(udp(&mut bench, "198.19.0.8", 1), Ok(Outcome::Sent));
    assert_eq!(
        udp(&mut bench, "198.19.1.8", 1),
        Err(DropReason::AccessDenied)
    );
}

#[test]
fn rules_see_the_translated_destination() {
    let port = |port| {
        let key = transport_key(Protocol::UDP, port);
        let mut rule = to("192.0.2.9/32", Action::Drop);
        rule.conditions.transport = Condition::within((key, key).into());
        rule
    };
    for (rule, expected) in [
        (port(80), Err(DropReason::FirewallDropped)),
        (port(8080), Ok(Outcome::Sent)),
    ] {
        let mut bench = site(vec![forward(EXTERNAL_IP, 8080, &[CLIENT])], vec![rule]);
        assert_eq!(
            bench.receive(WAN, from_server().udp(9, 8080, b"")),
            expected
        );
    }
}

#[test]
fn reject_answers_with_a_reset_or_an_administrative_prohibition() {
    let mut bench = site(vec![internet()], vec![everything(Action::Reject)]);
    let rejected = Err(DropReason::FirewallRejected);
    for destination in [REMOTE, GATEWAY] {
        assert_eq!(
            bench.receive(LAN, from_client(destination).tcp((1, 25), SYN, 7, 0, b"")),
            rejected
        );
        assert_eq!(bench.only_sent().1[47], RST | ACK);
        assert_eq!(udp(&mut bench, destination, 1), rejected);
        assert_eq!(bench.only_sent().1[34..36], [3, 13]);
    }
    let v6 = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6);
    assert_eq!(bench.receive(LAN, v6.udp(1, 53, b"")), rejected);
    assert_eq!(bench.only_sent().1[54..56], [1, 1]);
}

#[test]
fn reject_is_silent_for_resets_spoofed_sources_and_sessions_that_may_still_arrive() {
    let mut bench = site(vec![internet()], vec![everything(Action::Reject)]);
    let spoofed = FrameBuilder::new(
        CLIENT_MAC,
        crate::support::LAN_VIRTUAL_MAC,
        DMZ_HOST,
        REMOTE,
    );
    let segment = |flags| from_client(REMOTE).tcp((1, 25), flags, 7, 1, b"");
    for frame in [segment(RST), spoofed.udp(1, 53, b"")] {
        assert!(bench.receive(LAN, frame).is_err());
    }
    bench
        .shared
        .set_coverage(GroupId::First, SessionSyncState::CatchingUp);
    assert!(bench.receive(LAN, segment(ACK)).is_err());
    assert_eq!(bench.sent(), []);
    bench
        .shared
        .set_coverage(GroupId::First, SessionSyncState::Complete);
    assert!(bench.receive(LAN, segment(ACK)).is_err());
    assert_eq!(bench.only_sent().1[47] & RST, RST);
}

#[test]
fn a_rate_limit_counts_only_new_sessions() {
    let limit = Some(Arc::new(RateLimit::shared(5)));
    let rules = vec![FirewallRule {
        limit,
        ..everything(Action::Allow)
    }];
    let mut bench = site(vec![internet()], rules.clone());
    let passed = |bench: &mut TestBench| {
        (1..=20)
            .filter(|it| udp(bench, REMOTE, *it).is_ok())
            .count()
    };
    assert_eq!(passed(&mut bench), 5);
    assert_eq!(bench.drops(DropReason::FirewallRateLimited), 15);
    bench.advance(Duration::from_secs(1));
    bench.commit_firewall(rules);
    bench.revalidate();
    assert_eq!(passed(&mut bench), 10);
}

#[test]
fn a_blackhole_route_beats_a_wider_service_and_stops_open_sessions() {
    let mut bench = site(vec![internet()], vec![everything(Action::Allow)]);
    assert_eq!(udp(&mut bench, REMOTE, 1), Ok(Outcome::Sent));
    let mut fib = fib::Fib::clone(&bench.topology.plan.fib);
    let blackhole = fib::Path::new(fib::Origin::Static, 1, fib::Target::Blackhole);
    fib.offer("198.19.0.7/32".parse().unwrap(), blackhole);
    bench.reconfigure(Plan {
        fib: Arc::new(fib),
        ..bench.topology.plan.clone()
    });
    for port in [1, 2] {
        assert_eq!(udp(&mut bench, REMOTE, port), Err(DropReason::NoRoute));
    }
    assert_eq!(udp(&mut bench, "198.19.0.8", 1), Ok(Outcome::Sent));
}

#[test]
fn deleting_a_service_ends_its_sessions_although_a_wider_one_matches() {
    let inner_route =
        crate::support::plan::routes(&[("198.19.0.0/24", 3, DMZ_HOST), ("0.0.0.0/0", 2, SERVER)]);
    for destination in [DMZ_HOST, REMOTE] {
        let mut bench = TestBench::edited(1, |plan| plan.fib = Arc::new(inner_route.clone()));
        let inside = [
            service("198.51.100.0/24", Vec::new()),
            service("198.19.0.0/24", Vec::new()),
        ];
        bench.commit(
            [vec![internet()], inside.into()].concat(),
            NatRules::default(),
        );
        assert_eq!(udp(&mut bench, destination, 1), Ok(Outcome::Sent));
        bench.commit(vec![internet()], NatRules::default());
        bench.revalidate();
        assert_eq!(bench.sessions(), 0, "{destination}");
    }
}

#[test]
fn a_session_keeps_a_backup_uplink_only_while_policy_permits_that_uplink() {
    let routes = |backup| {
        vec![service(
            "0.0.0.0/0",
            vec![uplink(SERVER, 2, 1), uplink(DMZ_HOST, backup, 1)],
        )]
    };
    let mut by_backup = everything(Action::Drop);
    let key = interface_key(Some(Giid(3)));
    by_backup.conditions.egress = Condition::within((key, key).into());
    for (services, rules, left) in [
        (routes(3), Vec::new(), 1),
        (routes(3), vec![by_backup], 0),
        (vec![internet()], Vec::new(), 0),
    ] {
        let mut bench = TestBench::with_rules(routes(1), two_uplinks());
        assert_eq!(udp(&mut bench, REMOTE, 1), Ok(Outcome::Sent));
        bench.commit(services, two_uplinks());
        bench.commit_firewall(rules);
        bench.revalidate();
        assert_eq!(bench.sessions(), left);
    }
}

#[test]
fn an_uplink_reaches_only_uplink_addresses_unless_a_rule_allows_more() {
    let mut bench = site(vec![internet()], Vec::new());
    let ping = |to| FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, to).echo(true, 1, b"");
    for inner in [GATEWAY, UTILITY_IP] {
        assert_eq!(
            bench.receive(WAN, ping(inner)),
            Err(DropReason::UnsolicitedInbound)
        );
        let syn = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, inner).tcp(
            (1, 22),
            SYN,
            1,
            0,
            b"",
        );
        assert_eq!(bench.receive(WAN, syn), Err(DropReason::UnsolicitedInbound));
    }
    assert_eq!(bench.sent(), []);
    assert_eq!(bench.receive(WAN, ping(EXTERNAL_IP)), Ok(Outcome::Sent));
    bench.commit_firewall(vec![
        to("192.0.2.1/32", Action::Allow),
        everything(Action::Drop),
    ]);
    assert_eq!(bench.receive(WAN, ping(GATEWAY)), Ok(Outcome::Sent));
    assert_eq!(
        bench.receive(WAN, ping(EXTERNAL_IP)),
        Err(DropReason::FirewallDropped)
    );
}

#[test]
fn rules_decide_about_local_services_but_not_about_answers_to_the_router() {
    let denied = Err(DropReason::HostServiceDenied);
    for (verdict, rules, expected) in [
        (
            PuntVerdict::Accept,
            vec![everything(Action::Drop)],
            Err(DropReason::FirewallDropped),
        ),
        (PuntVerdict::Restricted(0), Vec::new(), denied),
        (
            PuntVerdict::Restricted(0),
            vec![everything(Action::Allow)],
            Ok(Outcome::Consumed),
        ),
        (PuntVerdict::Deny, vec![everything(Action::Allow)], denied),
    ] {
        let mut bench = site(Vec::new(), rules);
        let host = bench.shared.punt.subscribe(PuntService::Host);
        host.set_filter(move |_| verdict);
        assert_eq!(udp(&mut bench, GATEWAY, 1), expected, "{verdict:?}");
    }
    let mut bench = site(Vec::new(), vec![everything(Action::Drop)]);
    let forwarder = bench.shared.punt.subscribe(PuntService::Dns);
    forwarder.set_filter(|_| PuntVerdict::Accept);
    assert_eq!(
        udp(&mut bench, GATEWAY, 1),
        Err(DropReason::FirewallDropped)
    );
    assert_eq!(
        bench.receive(WAN, from_server().udp(53, 40_000, b"")),
        Ok(Outcome::Consumed)
    );
}
