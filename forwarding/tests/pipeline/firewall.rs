//! Ordered rules, and the traffic that a service must not deliver.

use std::sync::Arc;
use std::time::Duration;

use forwarding::{Outcome, Plan, PuntService, PuntVerdict};
use session::policy::{
    Action, DefaultAccess, FieldCondition, FirewallRule, FlowMatch, NatRules, RangeSet, RateLimit,
    ServiceInput, interface_key, transport_key,
};
use types::{DropReason, Giid, GroupId, Protocol, SessionSyncState};

use crate::support::frames::FrameBuilder;
use crate::support::rules::{
    UNROUTED_HOST, multi_wan_rules, port_forward_service, public_service, uplink_route,
};
use crate::support::{
    CLIENT, CLIENT_MAC, CLIENT_V6, DMZ, DMZ_HOST, DMZ_HOST_V6, LAN, LAN_GATEWAY_IP,
    LAN_VIRTUAL_MAC_V6, PER_NODE_LAN_IP, SERVER, SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN,
    WAN_VIRTUAL_MAC, frame_from_client, frame_from_server,
};

const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

fn internet_service() -> ServiceInput {
    public_service("0.0.0.0/0", vec![uplink_route(SERVER, 1, 1)])
}

fn bench_with_firewall(services: Vec<ServiceInput>, rules: Vec<FirewallRule>) -> TestBench {
    let mut bench = TestBench::with_edited_plan(1, |_| {});
    bench.commit_policy(services, NatRules::default());
    bench.commit_firewall(rules);
    bench
}

fn catch_all_rule(action: Action) -> FirewallRule {
    FirewallRule::new(99, action, FlowMatch::default(), "")
}

fn destination_rule(prefix: &str, action: Action) -> FirewallRule {
    let conditions = FlowMatch {
        destination: FieldCondition::matching_values_in(RangeSet::of_prefixes([prefix
            .parse()
            .unwrap()])),
        ..FlowMatch::default()
    };
    FirewallRule::new(10, action, conditions, prefix)
}

fn send_udp_from_lan(
    bench: &mut TestBench,
    destination: &str,
    port: u16,
) -> Result<Outcome, DropReason> {
    bench.receive(LAN, frame_from_client(destination).udp(port, 53, b""))
}

#[test]
fn catch_all_service_never_routes_traffic_for_an_internal_subnet_to_the_uplink() {
    for services in [
        vec![internet_service()],
        vec![public_service("0.0.0.0/0", Vec::new())],
        vec![public_service(
            "198.51.100.0/24",
            vec![uplink_route(SERVER, 1, 1)],
        )],
    ] {
        let mut bench = bench_with_firewall(services, Vec::new());
        assert_eq!(
            send_udp_from_lan(&mut bench, DMZ_HOST, 1),
            Err(DropReason::InnerDestination)
        );
        assert_eq!(bench.take_sent_frames(), []);
    }
}

#[test]
fn one_allow_rule_connects_two_networks_with_or_without_a_service() {
    for services in [vec![internet_service()], Vec::new()] {
        let mut bench = bench_with_firewall(
            services,
            vec![destination_rule("198.51.100.0/24", Action::Allow)],
        );
        assert_eq!(
            send_udp_from_lan(&mut bench, DMZ_HOST, 1),
            Ok(Outcome::Sent)
        );
        assert_eq!(bench.take_single_sent_frame().0, DMZ);
        bench.commit_firewall(Vec::new());
        bench.revalidate();
        assert_eq!(bench.session_count(), 0);
    }
}

#[test]
fn the_first_matching_rule_decides_before_the_access_policy() {
    let closed = ServiceInput {
        default_access: DefaultAccess::Private,
        ..internet_service()
    };
    let rules = vec![
        destination_rule("198.19.0.7/32", Action::Drop),
        destination_rule("198.19.0.0/24", Action::Allow),
    ];
    let mut bench = bench_with_firewall(vec![closed], rules);
    assert_eq!(
        send_udp_from_lan(&mut bench, UNROUTED_HOST, 1),
        Err(DropReason::FirewallDropped)
    );
    assert_eq!(bench.take_sent_frames(), []);
    assert_eq!(
        send_udp_from_lan(&mut bench, "198.19.0.8", 1),
        Ok(Outcome::Sent)
    );
    assert_eq!(
        send_udp_from_lan(&mut bench, "198.19.1.8", 1),
        Err(DropReason::AccessDenied)
    );
}

#[test]
fn firewall_rules_match_the_translated_destination() {
    let port = |port| {
        let key = transport_key(Protocol::UDP, port);
        let mut rule = destination_rule("192.0.2.9/32", Action::Drop);
        rule.conditions.transport = FieldCondition::matching_values_in((key, key).into());
        rule
    };
    for (rule, expected) in [
        (port(80), Err(DropReason::FirewallDropped)),
        (port(8080), Ok(Outcome::Sent)),
    ] {
        let mut bench = bench_with_firewall(
            vec![port_forward_service(SOURCE_NAT_IP, 8080, &[CLIENT])],
            vec![rule],
        );
        assert_eq!(
            bench.receive(WAN, frame_from_server().udp(9, 8080, b"")),
            expected
        );
    }
}

#[test]
fn reject_rule_sends_tcp_reset_or_icmp_administratively_prohibited() {
    let mut bench = bench_with_firewall(
        vec![internet_service()],
        vec![catch_all_rule(Action::Reject)],
    );
    let rejected = Err(DropReason::FirewallRejected);
    for destination in [UNROUTED_HOST, LAN_GATEWAY_IP] {
        assert_eq!(
            bench.receive(
                LAN,
                frame_from_client(destination).tcp((1, 25), SYN, 7, 0, b"")
            ),
            rejected
        );
        assert_eq!(bench.take_single_sent_frame().1[47], RST | ACK);
        assert_eq!(send_udp_from_lan(&mut bench, destination, 1), rejected);
        assert_eq!(bench.take_single_sent_frame().1[34..36], [3, 13]);
    }
    let v6 = FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6);
    assert_eq!(bench.receive(LAN, v6.udp(1, 53, b"")), rejected);
    assert_eq!(bench.take_single_sent_frame().1[54..56], [1, 1]);
}

#[test]
fn reject_rule_sends_no_reply_to_resets_spoofed_sources_or_during_session_sync() {
    let mut bench = bench_with_firewall(
        vec![internet_service()],
        vec![catch_all_rule(Action::Reject)],
    );
    let spoofed = FrameBuilder::new(
        CLIENT_MAC,
        crate::support::LAN_VIRTUAL_MAC,
        DMZ_HOST,
        UNROUTED_HOST,
    );
    let segment = |flags| frame_from_client(UNROUTED_HOST).tcp((1, 25), flags, 7, 1, b"");
    for frame in [segment(RST), spoofed.udp(1, 53, b"")] {
        assert!(bench.receive(LAN, frame).is_err());
    }
    bench
        .shared
        .set_sync_state(GroupId::First, SessionSyncState::CatchingUp);
    assert!(bench.receive(LAN, segment(ACK)).is_err());
    assert_eq!(bench.take_sent_frames(), []);
    bench
        .shared
        .set_sync_state(GroupId::First, SessionSyncState::Complete);
    assert!(bench.receive(LAN, segment(ACK)).is_err());
    assert_eq!(bench.take_single_sent_frame().1[47] & RST, RST);
}

#[test]
fn firewall_rate_limit_counts_only_new_sessions() {
    let new_session_rate_limit = Some(Arc::new(RateLimit::for_all_sources(5)));
    let rules = vec![FirewallRule {
        new_session_rate_limit,
        ..catch_all_rule(Action::Allow)
    }];
    let mut bench = bench_with_firewall(vec![internet_service()], rules.clone());
    let passed = |bench: &mut TestBench| {
        (1..=20)
            .filter(|it| send_udp_from_lan(bench, UNROUTED_HOST, *it).is_ok())
            .count()
    };
    assert_eq!(passed(&mut bench), 5);
    assert_eq!(bench.drop_count(DropReason::FirewallRateLimited), 15);
    bench.advance(Duration::from_secs(1));
    bench.commit_firewall(rules);
    bench.revalidate();
    assert_eq!(passed(&mut bench), 10);
}

#[test]
fn rate_limit_rule_admits_nothing_and_limits_what_a_later_rule_allows() {
    let limit = FirewallRule {
        new_session_rate_limit: Some(Arc::new(RateLimit::for_all_sources(1))),
        ..catch_all_rule(Action::Allow)
    };
    let mut bench = bench_with_firewall(Vec::new(), vec![limit.clone()]);
    assert_eq!(
        send_udp_from_lan(&mut bench, DMZ_HOST, 1),
        Err(DropReason::NoService)
    );
    bench.commit_firewall(vec![limit, catch_all_rule(Action::Allow)]);
    assert_eq!(
        [1, 2].map(|port| send_udp_from_lan(&mut bench, DMZ_HOST, port)),
        [Ok(Outcome::Sent), Err(DropReason::FirewallRateLimited)]
    );
}

#[test]
fn a_blackhole_route_beats_a_wider_service_and_stops_open_sessions() {
    let mut bench = bench_with_firewall(
        vec![internet_service()],
        vec![catch_all_rule(Action::Allow)],
    );
    assert_eq!(
        send_udp_from_lan(&mut bench, UNROUTED_HOST, 1),
        Ok(Outcome::Sent)
    );
    let mut fib = fib::Fib::clone(&bench.topology.plan.fib);
    let blackhole = fib::Path::new(fib::Origin::Static, 1, fib::Target::Blackhole);
    fib.insert_if_better("198.19.0.7/32".parse().unwrap(), blackhole);
    bench.reconfigure(Plan {
        fib: Arc::new(fib),
        ..bench.topology.plan.clone()
    });
    for port in [1, 2] {
        assert_eq!(
            send_udp_from_lan(&mut bench, UNROUTED_HOST, port),
            Err(DropReason::NoRoute)
        );
    }
    assert_eq!(
        send_udp_from_lan(&mut bench, "198.19.0.8", 1),
        Ok(Outcome::Sent)
    );
}

#[test]
fn deleting_a_service_ends_its_sessions_although_a_wider_one_matches() {
    let inner_route = crate::support::plan::fib_with_routes(&[
        ("198.19.0.0/24", 3, DMZ_HOST),
        ("0.0.0.0/0", 2, SERVER),
    ]);
    for destination in [DMZ_HOST, UNROUTED_HOST] {
        let mut bench =
            TestBench::with_edited_plan(1, |plan| plan.fib = Arc::new(inner_route.clone()));
        let inside = [
            public_service("198.51.100.0/24", Vec::new()),
            public_service("198.19.0.0/24", Vec::new()),
        ];
        bench.commit_policy(
            [vec![internet_service()], inside.into()].concat(),
            NatRules::default(),
        );
        assert_eq!(
            send_udp_from_lan(&mut bench, destination, 1),
            Ok(Outcome::Sent)
        );
        bench.commit_policy(vec![internet_service()], NatRules::default());
        bench.revalidate();
        assert_eq!(bench.session_count(), 0, "{destination}");
    }
}

#[test]
fn a_session_keeps_a_backup_uplink_only_while_policy_permits_that_uplink() {
    let routes = |backup| {
        vec![public_service(
            "0.0.0.0/0",
            vec![
                uplink_route(SERVER, 2, 1),
                uplink_route(DMZ_HOST, backup, 1),
            ],
        )]
    };
    let mut by_backup = catch_all_rule(Action::Drop);
    let key = interface_key(Some(Giid(3)));
    by_backup.conditions.egress = FieldCondition::matching_values_in((key, key).into());
    for (services, rules, left) in [
        (routes(3), Vec::new(), 1),
        (routes(3), vec![by_backup], 0),
        (vec![internet_service()], Vec::new(), 0),
    ] {
        let mut bench = TestBench::with_rules(routes(1), multi_wan_rules());
        assert_eq!(
            send_udp_from_lan(&mut bench, UNROUTED_HOST, 1),
            Ok(Outcome::Sent)
        );
        bench.commit_policy(services, multi_wan_rules());
        bench.commit_firewall(rules);
        bench.revalidate();
        assert_eq!(bench.session_count(), left);
    }
}

#[test]
fn wan_host_cannot_reach_the_routers_lan_addresses_unless_a_rule_allows_it() {
    let mut bench = bench_with_firewall(vec![internet_service()], Vec::new());
    let ping = |to| FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, to).echo(true, 1, b"");
    for inner in [LAN_GATEWAY_IP, PER_NODE_LAN_IP] {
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
    assert_eq!(bench.take_sent_frames(), []);
    assert_eq!(bench.receive(WAN, ping(SOURCE_NAT_IP)), Ok(Outcome::Sent));
    bench.commit_firewall(vec![
        destination_rule("192.0.2.1/32", Action::Allow),
        catch_all_rule(Action::Drop),
    ]);
    assert_eq!(bench.receive(WAN, ping(LAN_GATEWAY_IP)), Ok(Outcome::Sent));
    assert_eq!(
        bench.receive(WAN, ping(SOURCE_NAT_IP)),
        Err(DropReason::FirewallDropped)
    );
}

#[test]
fn firewall_rules_filter_requests_to_local_services_but_not_replies_to_the_router() {
    let denied = Err(DropReason::HostServiceDenied);
    let mut to_router = destination_rule("192.0.2.1/32", Action::Allow);
    to_router.named.router_addresses = vec![to_router.conditions.destination.to_set().into()];
    for (verdict, rules, expected) in [
        (
            PuntVerdict::Accept,
            vec![catch_all_rule(Action::Drop)],
            Err(DropReason::FirewallDropped),
        ),
        (PuntVerdict::AcceptIfRuleAllows(0), Vec::new(), denied),
        (
            PuntVerdict::AcceptIfRuleAllows(0),
            vec![catch_all_rule(Action::Allow)],
            denied,
        ),
        (
            PuntVerdict::AcceptIfRuleAllows(0),
            vec![to_router],
            Ok(Outcome::Consumed),
        ),
        (
            PuntVerdict::Deny,
            vec![catch_all_rule(Action::Allow)],
            denied,
        ),
    ] {
        let mut bench = bench_with_firewall(Vec::new(), rules);
        let host = bench.shared.punt_dispatcher.subscribe(PuntService::Host);
        host.set_filter(move |_| verdict);
        assert_eq!(
            send_udp_from_lan(&mut bench, LAN_GATEWAY_IP, 1),
            expected,
            "{verdict:?}"
        );
    }
    let mut bench = bench_with_firewall(Vec::new(), vec![catch_all_rule(Action::Drop)]);
    let forwarder = bench.shared.punt_dispatcher.subscribe(PuntService::Dns);
    forwarder.set_filter(|_| PuntVerdict::Accept);
    assert_eq!(
        send_udp_from_lan(&mut bench, LAN_GATEWAY_IP, 1),
        Err(DropReason::FirewallDropped)
    );
    assert_eq!(
        bench.receive(WAN, frame_from_server().udp(53, 40_000, b"")),
        Ok(Outcome::Consumed)
    );
}
