//! Stale prefixes, and the translation of a LAN's prefix on an uplink.

use std::sync::Arc;

use session::policy::{
    Action, FirewallRule, FlowMatch, InterfaceNatRules, NatRules, Policy, RangeSet, StaticMapping,
};
use types::{DropReason, Giid};

use crate::support::frames::FrameBuilder;
use crate::support::rules::public_service;
use crate::support::{
    CLIENT_MAC, CLIENT_V6, DMZ, DMZ_DEVICE_MAC, DMZ_HOST_V6, DMZ_MAC, LAN, LAN_GATEWAY_IPV6,
    LAN_VIRTUAL_MAC_V6, SERVER, SERVER_MAC, TestBench, WAN, WAN_VIRTUAL_MAC_V6, frame_from_client,
};

const LAN_SUBNET: &str = "2001:db8:1::/64";

fn from_client(destination: &str) -> FrameBuilder {
    FrameBuilder::new(CLIENT_MAC, LAN_VIRTUAL_MAC_V6, CLIENT_V6, destination)
}

fn from_remote_host(destination: &str) -> FrameBuilder {
    FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST_V6, destination)
}

#[test]
fn stale_prefix_ends_its_sessions_and_no_rule_allows_it() {
    let mut bench = TestBench::with_edited_plan(1, |_| {});
    bench.commit_firewall(vec![FirewallRule::new(
        1,
        Action::Allow,
        FlowMatch::default(),
        "",
    )]);
    let outbound = from_client(DMZ_HOST_V6).udp(1, 53, b"");
    let inbound = from_remote_host(CLIENT_V6).udp(2, 53, b"");
    bench.assert_forwarded(LAN, outbound.clone());
    bench.assert_forwarded(DMZ, inbound.clone());
    bench.assert_forwarded(LAN, frame_from_client(SERVER).udp(1, 53, b""));

    let mut plan = bench.topology.plan.clone();
    let stale = RangeSet::of_prefixes([LAN_SUBNET.parse().unwrap()]);
    plan.policy = Arc::new(Policy::clone(&plan.policy).with_stale_addresses(stale));
    bench.reconfigure(plan);
    bench.revalidate();
    assert_eq!(bench.session_count(), 1);
    for (port, frame, code) in [(LAN, outbound, 5), (DMZ, inbound, 0)] {
        assert_eq!(bench.receive(port, frame), Err(DropReason::StalePrefix));
        let (egress, error) = bench.take_single_sent_frame();
        assert_eq!((egress, error[54], error[55]), (port, 1, code));
    }
    let from_wan = FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC_V6, CLIENT_V6, DMZ_HOST_V6);
    for (port, frame) in [(WAN, from_wan), (LAN, from_client(LAN_GATEWAY_IPV6))] {
        assert_eq!(
            bench.receive(port, frame.echo(true, 1, b"")),
            Err(DropReason::StalePrefix)
        );
    }
    assert_eq!(bench.take_sent_frames(), []);
}

fn translation_to(public_prefix: &str) -> NatRules {
    let uplink = InterfaceNatRules {
        prefix_translations: vec![StaticMapping {
            inside_interface: Giid(1),
            outside_interface: Some(Giid(3)),
            inside_prefix: LAN_SUBNET.parse().unwrap(),
            public_prefix: public_prefix.parse().unwrap(),
        }],
        ..InterfaceNatRules::default()
    };
    NatRules::new([(Giid(3), uplink)].into(), &[])
}

#[test]
fn translated_session_survives_a_takeover_and_ends_with_its_public_prefix() {
    const PUBLIC: &str = "2001:db8:200::9";
    let services = || vec![public_service("2001:db8::/32", Vec::new())];
    let mut bench = TestBench::with_rules(services(), translation_to("2001:db8:200::/64"));
    let sent = FrameBuilder::new(DMZ_DEVICE_MAC, DMZ_MAC, PUBLIC, DMZ_HOST_V6).ttl(63);
    for port in 500..516 {
        assert_eq!(
            bench.assert_forwarded(LAN, from_client(DMZ_HOST_V6).udp(port, 53, b"q")),
            sent.udp(port, 53, b"q")
        );
    }
    let received =
        FrameBuilder::new(LAN_VIRTUAL_MAC_V6, CLIENT_MAC, DMZ_HOST_V6, CLIENT_V6).ttl(63);
    for mut node in [bench.peer_after_takeover(), bench] {
        for port in 500..516 {
            assert_eq!(
                node.assert_forwarded(DMZ, from_remote_host(PUBLIC).udp(53, port, b"a")),
                received.udp(53, port, b"a")
            );
        }
        node.commit_policy(services(), translation_to("2001:db8:300::/64"));
        node.revalidate();
        assert_eq!(node.session_count(), 0);
    }
}
