//! The source actions of NAT rules, on four shards and on both nodes.

use session::policy::{Condition, NatRule, PortMode, SourceAction, SourceAddress};

use crate::support::frames::FrameBuilder;
use crate::support::ordered_nat::{set_nat_rules, source_rule};
use crate::support::{
    CLIENT, CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, EXTERNAL_IP, LAN, LAN_VIRTUAL_MAC,
    SERVER, SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC, from_client, source_port,
};

const CHOSEN_IP: &str = "203.0.113.25";
/// The source ports of the test flows: enough to spread them over every shard.
const SOURCE_PORTS: core::ops::Range<u16> = 40_000..40_016;

fn bench_with(rules: Vec<NatRule<SourceAction>>) -> TestBench {
    TestBench::with_edited_plan(4, |plan| set_nat_rules(plan, rules, Vec::new()))
}

fn commit(bench: &mut TestBench, rules: Vec<NatRule<SourceAction>>) {
    let mut plan = bench.topology.plan.clone();
    set_nat_rules(&mut plan, rules, Vec::new());
    bench.reconfigure(plan);
    bench.revalidate();
}

fn chosen_address(port_mode: PortMode) -> NatRule<SourceAction> {
    source_rule(
        2,
        SourceAddress::Fixed(CHOSEN_IP.parse().unwrap()),
        port_mode,
    )
}

/// Checks that the client's flows to `remote` leave from `source` with their own ports, and get their replies.
#[track_caller]
fn assert_leaves_from(bench: &mut TestBench, remote: &str, source: &str) {
    let (link, ours, theirs) = if remote == SERVER {
        (WAN, WAN_VIRTUAL_MAC, SERVER_MAC)
    } else {
        (DMZ, DMZ_DEVICE_MAC, DMZ_MAC)
    };
    for port in SOURCE_PORTS {
        let sent = bench.assert_forwarded(LAN, from_client(remote).udp(port, 7, b"q"));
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
fn rules_choose_the_source_address_and_their_sessions_survive_a_takeover() {
    let rule = |egress, address| source_rule(egress, address, PortMode::Keep);
    for (rule, remote, source) in [
        (rule(2, SourceAddress::Original), SERVER, CLIENT),
        (chosen_address(PortMode::Keep), SERVER, CHOSEN_IP),
        (rule(3, SourceAddress::Egress), DMZ_HOST, "198.51.100.1"),
        (rule(3, SourceAddress::Original), SERVER, EXTERNAL_IP),
    ] {
        let mut bench = bench_with(vec![rule]);
        assert_leaves_from(&mut bench, remote, source);
        let mut next = bench.fail_over();
        assert_leaves_from(&mut next, remote, source);
        assert!(next.counters.iter().all(|it| it.sessions_opened.get() == 0));
    }
}

#[test]
fn the_first_matching_rule_decides() {
    for (ports, source) in [((0, 39_999), CHOSEN_IP), ((40_000, 40_015), CLIENT)] {
        let mut exempt = source_rule(2, SourceAddress::Original, PortMode::Keep);
        exempt.conditions.source_port = Condition::within(ports.into());
        let mut bench = bench_with(vec![exempt, chosen_address(PortMode::Keep)]);
        assert_leaves_from(&mut bench, SERVER, source);
    }
}

#[test]
fn sessions_outlast_a_new_rule_and_end_with_their_address() {
    let mut bench = bench_with(vec![chosen_address(PortMode::Keep)]);
    assert_leaves_from(&mut bench, SERVER, CHOSEN_IP);
    let exempt = source_rule(2, SourceAddress::Original, PortMode::Keep);
    commit(&mut bench, vec![exempt, chosen_address(PortMode::Keep)]);
    assert_leaves_from(&mut bench, SERVER, CHOSEN_IP);
    commit(&mut bench, Vec::new());
    assert_eq!(bench.session_count(), 0);
    assert_leaves_from(&mut bench, SERVER, EXTERNAL_IP);
}

#[test]
fn random_ports_apply_to_a_chosen_address() {
    let mut bench = bench_with(vec![chosen_address(PortMode::Random)]);
    let is_kept = |port: &u16| {
        source_port(&bench.assert_forwarded(LAN, from_client(SERVER).udp(*port, 7, b""))) == *port
    };
    assert!(SOURCE_PORTS.filter(is_kept).count() < 4);
}
