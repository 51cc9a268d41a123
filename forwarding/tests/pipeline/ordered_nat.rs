//! The source actions of NAT rules, on four shards and on both nodes.

use session::policy::{FieldCondition, NatRule, PortMode, SourceNatAction, SourceNatAddress};

use crate::support::frames::FrameBuilder;
use crate::support::ordered_nat::{set_nat_rules, source_rule};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, LAN_VIRTUAL_MAC, SERVER,
    SERVER_MAC, SOURCE_NAT_IP, TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, source_port,
};

const FIXED_SOURCE_NAT_IP: &str = "203.0.113.25";
/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 40_000..40_016;

fn bench_with_source_nat_rules(rules: Vec<NatRule<SourceNatAction>>) -> TestBench {
    TestBench::with_edited_plan(4, |plan| set_nat_rules(plan, rules, Vec::new()))
}

fn commit_source_nat_rules(bench: &mut TestBench, rules: Vec<NatRule<SourceNatAction>>) {
    let mut plan = bench.topology.plan.clone();
    set_nat_rules(&mut plan, rules, Vec::new());
    bench.reconfigure(plan);
    bench.revalidate();
}

fn fixed_address_nat_rule(port_mode: PortMode) -> NatRule<SourceNatAction> {
    source_rule(
        2,
        SourceNatAddress::Fixed(FIXED_SOURCE_NAT_IP.parse().unwrap()),
        port_mode,
    )
}

/// Checks that the client's flows to `remote` leave from `source` with their own ports, and get their replies.
#[track_caller]
fn assert_translated_source(bench: &mut TestBench, remote: &str, source: &str) {
    let (link, ours, theirs) = if remote == SERVER {
        (WAN, WAN_VIRTUAL_MAC, SERVER_MAC)
    } else {
        (DMZ, DMZ_DEVICE_MAC, DMZ_MAC)
    };
    for port in SOURCE_PORTS {
        let sent = bench.assert_forwarded(LAN, frame_from_client(remote).udp(port, 7, b"q"));
        let expected = FrameBuilder::new(ours, theirs, source, remote).ttl(63);
        assert_eq!(sent, expected.udp(port, 7, b"q"));
        let reply = FrameBuilder::new(theirs, ours, remote, source).udp(7, port, b"a");
        let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, remote, CLIENT).ttl(63);
        assert_eq!(
            bench.assert_forwarded(link, reply),
            expected.udp(7, port, b"a")
        );
    }
}

#[test]
fn source_nat_rules_choose_the_address_and_their_sessions_survive_a_takeover() {
    let rule = |egress, address| source_rule(egress, address, PortMode::Keep);
    for (rule, remote, source) in [
        (rule(2, SourceNatAddress::Original), SERVER, CLIENT),
        (
            fixed_address_nat_rule(PortMode::Keep),
            SERVER,
            FIXED_SOURCE_NAT_IP,
        ),
        (rule(3, SourceNatAddress::Egress), DMZ_HOST, "198.51.100.1"),
        (rule(3, SourceNatAddress::Original), SERVER, SOURCE_NAT_IP),
    ] {
        let mut bench = bench_with_source_nat_rules(vec![rule]);
        assert_translated_source(&mut bench, remote, source);
        let mut next = bench.peer_after_takeover();
        assert_translated_source(&mut next, remote, source);
        assert!(next.counters.iter().all(|it| it.sessions_opened.get() == 0));
    }
}

#[test]
fn first_matching_nat_rule_decides_the_source_address() {
    for (ports, source) in [
        ((0, 39_999), FIXED_SOURCE_NAT_IP),
        ((40_000, 40_015), CLIENT),
    ] {
        let mut exempt = source_rule(2, SourceNatAddress::Original, PortMode::Keep);
        exempt.conditions.source_port = FieldCondition::matching_values_in(ports.into());
        let mut bench =
            bench_with_source_nat_rules(vec![exempt, fixed_address_nat_rule(PortMode::Keep)]);
        assert_translated_source(&mut bench, SERVER, source);
    }
}

#[test]
fn sessions_survive_a_new_nat_rule_but_end_when_no_rule_gives_their_address() {
    let mut bench = bench_with_source_nat_rules(vec![fixed_address_nat_rule(PortMode::Keep)]);
    assert_translated_source(&mut bench, SERVER, FIXED_SOURCE_NAT_IP);
    let exempt = source_rule(2, SourceNatAddress::Original, PortMode::Keep);
    commit_source_nat_rules(
        &mut bench,
        vec![exempt, fixed_address_nat_rule(PortMode::Keep)],
    );
    assert_translated_source(&mut bench, SERVER, FIXED_SOURCE_NAT_IP);
    commit_source_nat_rules(&mut bench, Vec::new());
    assert_eq!(bench.session_count(), 0);
    assert_translated_source(&mut bench, SERVER, SOURCE_NAT_IP);
}

#[test]
fn random_port_mode_applies_to_a_rule_with_a_fixed_nat_address() {
    let mut bench = bench_with_source_nat_rules(vec![fixed_address_nat_rule(PortMode::Random)]);
    let is_kept = |port: &u16| {
        source_port(&bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(*port, 7, b"")))
            == *port
    };
    assert!(SOURCE_PORTS.filter(is_kept).count() < 4);
}
