//! `destination-nat` rules, on four shards and on both nodes.

use std::sync::Arc;

use forwarding::Plan;
use session::policy::{
    Action, DestinationNatAction, FieldCondition, Firewall, FirewallRule, FlowMatch, NatRule,
    Policy, RangeSet,
};
use types::DropReason;

use crate::support::frames::FrameBuilder;
use crate::support::plan::fib_with_routes;
use crate::support::rules::{UNROUTED_HOST, multi_wan_rules, public_service, uplink_route};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP,
    TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, source_port,
};

/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 40_000..40_016;

fn host(address: &str) -> RangeSet {
    RangeSet::of_prefixes([format!("{address}/32").parse().unwrap()])
}

/// Sends all flows of `source` to port 80 of `target`, and allows the flows to `allowed`.
fn translate(plan: &mut Plan, (source, target): (&str, &str), allowed: &str) {
    let [source, destination] =
        [source, allowed].map(|it| FieldCondition::matching_values_in(host(it)));
    let action = DestinationNatAction {
        address: target.parse().unwrap(),
        port: Some(80),
    };
    let rule = NatRule::new(
        10,
        FlowMatch {
            source,
            ..FlowMatch::default()
        },
        action,
    );
    let allow = FirewallRule::new(
        1,
        Action::Allow,
        FlowMatch {
            destination,
            ..FlowMatch::default()
        },
        allowed,
    );
    let policy = Policy::clone(&plan.policy).with_destination_nat(vec![rule]);
    plan.policy = Arc::new(policy.with_firewall(Firewall::new(vec![allow])));
}

fn request(public: &str, port: u16) -> Vec<u8> {
    FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, public).udp(port, 8080, b"q")
}

#[track_caller]
fn assert_round_trips(bench: &mut TestBench, public: &str) {
    for port in SOURCE_PORTS {
        let inside = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
        assert_eq!(
            bench.assert_forwarded(WAN, request(public, port)),
            inside.udp(port, 80, b"q")
        );
        let outside = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, public, SERVER).ttl(63);
        let reply = frame_from_client(SERVER).udp(80, port, b"a");
        assert_eq!(
            bench.assert_forwarded(LAN, reply),
            outside.udp(8080, port, b"a")
        );
    }
}

#[test]
fn sessions_survive_a_takeover_and_a_commit_and_end_with_their_rule() {
    for public in [SOURCE_NAT_IP, DMZ_HOST, CLIENT] {
        let mut first =
            TestBench::with_edited_plan(4, |it| translate(it, (SERVER, CLIENT), CLIENT));
        assert_round_trips(&mut first, public);
        let mut bench = first.peer_after_takeover();
        for (source, sessions) in [(SERVER, SOURCE_PORTS.len()), (DMZ_HOST, 0)] {
            assert_eq!(bench.session_count(), SOURCE_PORTS.len());
            assert_round_trips(&mut bench, public);
            let mut plan = bench.topology.plan.clone();
            translate(&mut plan, (source, CLIENT), CLIENT);
            bench.reconfigure(plan);
            bench.revalidate();
            assert_eq!(bench.session_count(), sessions, "{public}");
        }
    }
}

#[test]
fn translated_and_direct_flow_of_one_socket_both_get_their_replies() {
    for destinations in [[SERVER, UNROUTED_HOST], [UNROUTED_HOST, SERVER]] {
        let mut bench =
            TestBench::with_edited_plan(4, |it| translate(it, (CLIENT, SERVER), SERVER));
        let ports = destinations.map(|it| {
            source_port(&bench.assert_forwarded(LAN, frame_from_client(it).udp(40_000, 80, b"q")))
        });
        for mut node in [bench.peer_after_takeover(), bench] {
            for (destination, port) in destinations.into_iter().zip(ports) {
                let reply = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP);
                let expected =
                    FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, destination, CLIENT).ttl(63);
                assert_eq!(
                    node.assert_forwarded(WAN, reply.udp(80, port, b"a")),
                    expected.udp(80, 40_000, b"a")
                );
            }
        }
    }
}

#[test]
fn translated_and_direct_flow_of_one_socket_need_no_source_nat() {
    let (public, direct) = ((SOURCE_NAT_IP, 8080), (CLIENT, 80));
    for (source, destinations) in
        SOURCE_PORTS.zip([[public, direct], [direct, public]].into_iter().cycle())
    {
        let mut bench =
            TestBench::with_edited_plan(4, |it| translate(it, (SERVER, CLIENT), CLIENT));
        let ports = destinations.map(|(address, port)| {
            let request = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, SERVER, address);
            source_port(&bench.assert_forwarded(WAN, request.udp(source, port, b"q")))
        });
        for mut node in [bench.peer_after_takeover(), bench] {
            node.reconfigure(node.topology.plan.clone());
            node.revalidate();
            for ((address, port), seen) in destinations.into_iter().zip(ports) {
                let expected =
                    FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, address, SERVER).ttl(63);
                let reply = frame_from_client(SERVER).udp(80, seen, b"a");
                assert_eq!(
                    node.assert_forwarded(LAN, reply),
                    expected.udp(port, source, b"a")
                );
            }
        }
    }
}

#[test]
fn translated_flow_takes_the_uplink_that_the_service_of_its_target_prefers() {
    for (first, second, gateway) in [(SERVER, DMZ_HOST, SERVER_MAC), (DMZ_HOST, SERVER, DMZ_MAC)] {
        let routes = vec![uplink_route(first, 1, 1), uplink_route(second, 2, 1)];
        let mut bench =
            TestBench::with_rules(vec![public_service("0.0.0.0/0", routes)], multi_wan_rules());
        let mut plan = bench.topology.plan.clone();
        translate(&mut plan, (CLIENT, UNROUTED_HOST), UNROUTED_HOST);
        bench.reconfigure(plan);
        let sent =
            bench.assert_forwarded(LAN, frame_from_client("198.18.0.1").udp(40_000, 7, b"q"));
        assert_eq!(sent[..6], gateway.0);
    }
}

#[test]
fn translated_flow_needs_a_firewall_rule_for_its_target() {
    let mut bench =
        TestBench::with_edited_plan(1, |it| translate(it, (SERVER, CLIENT), SOURCE_NAT_IP));
    assert_eq!(
        bench.receive(WAN, request(SOURCE_NAT_IP, 40_000)),
        Err(DropReason::NoService)
    );
}

#[test]
fn rule_sends_no_flow_for_a_private_address_to_the_wan() {
    for (encrypted, is_refused) in [
        ("198.18.0.1", true),
        ("198.19.0.1", true),
        (DMZ_HOST, false),
    ] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            translate(plan, (CLIENT, "198.19.0.1"), "198.19.0.1");
            plan.fib = Arc::new(fib_with_routes(&[("0.0.0.0/0", 2, SERVER)]));
            let networks = Arc::make_mut(&mut plan.site_networks);
            networks.uplinks.insert(types::Giid(2));
            networks.private = host(encrypted);
        });
        let outcome = bench.receive(LAN, frame_from_client("198.18.0.1").udp(40_000, 7, b"q"));
        assert_eq!(
            outcome.err(),
            is_refused.then_some(DropReason::EncryptionRequired)
        );
    }
}
