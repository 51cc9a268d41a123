//! Rules for PPPoE and IPv6 uplinks, and the effect of what their providers assign.

use std::net::IpAddr;

use config::valid::{
    Ipv6Lease, LeasedAddress, NetworkInterface, PppoeSession, Router, UplinkLeases,
};
use types::{EnforcedMss, Giid, MacAddr};

use super::support::TestConfig;

const WAN: &str = "device-interface wan network-interface wan";
const WAN_INTERFACE_ID: Giid = Giid(2);

/// The baseline site with a PPPoE uplink that also has the settings in `lines`.
fn pppoe_site(lines: &[&str]) -> TestConfig {
    let site = TestConfig::baseline()
        .without_lines_starting(&format!("A {WAN} address"))
        .without_lines_starting(&format!("B {WAN} address"))
        .with_lines_replaced(
            "R service-route internet use-learned-routes",
            "R service-route internet next-hop a wan interface wan",
        );
    let lines = ["pppoe user-name office"].iter().chain(lines);
    lines.fold(site, |site, line| {
        site.with_line_on_both_nodes(&format!("{WAN} {line}"))
    })
}

fn router_with(lines: &[&str], leases: &UplinkLeases) -> Router {
    let valid = pppoe_site(lines).validate().unwrap();
    valid.router("pair").unwrap().with_leases(leases)
}

fn wan(router: &Router) -> &NetworkInterface {
    router
        .all_interfaces()
        .find(|it| it.giid == WAN_INTERFACE_ID)
        .unwrap()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

#[test]
fn pppoe_lowers_the_default_mtu_and_clamps_the_mss() {
    let settings = |lines| {
        let router = router_with(lines, &UplinkLeases::default());
        (wan(&router).mtu, wan(&router).enforced_mss)
    };
    assert_eq!(settings(&[]), (1492, EnforcedMss::Automatic));
    assert_eq!(
        settings(&["mtu 1500", "enforced-mss disabled"]),
        (1500, EnforcedMss::Disabled)
    );
}

#[test]
fn unusable_uplink_settings_are_rejected() {
    let long = format!("pppoe service-name {}", "ü".repeat(128));
    for (lines, reason) in [
        (&["dhcp v4"][..], "also a DHCP client"),
        (
            &["address 203.0.113.1 prefix-length 24"],
            "the provider assigns",
        ),
        (&["mtu 1501"], "at most 1500"),
        (&[long.as_str()], "more than 255 bytes"),
        (&["ipv6-client duid 00:04"], "not a DUID"),
        (
            &[
                "ipv6-client address-mode none",
                "ipv6-client prefix-delegation false",
            ],
            "neither an address",
        ),
        (&["router-advertisement true"], "would go to the provider"),
    ] {
        let problems = format!("{:?}", pppoe_site(lines).validate().unwrap_err());
        assert!(problems.contains(reason), "{problems}");
    }
    let one_half = pppoe_site(&[]).with_line(&format!("A {WAN} mtu 1500"));
    assert!(one_half.validate().is_err());
}

#[test]
fn different_passwords_are_reported_without_their_values() {
    let site = pppoe_site(&[])
        .with_line(&format!("A {WAN} pppoe password canary1"))
        .with_line(&format!("B {WAN} pppoe password canary2"));
    let problems = format!("{:?}", site.validate().unwrap_err());
    assert!(
        problems.contains("differs") && !problems.contains("canary"),
        "{problems}"
    );
}

#[test]
fn provider_cannot_name_a_gateway_or_resolver_in_the_lan() {
    let lan_host = [192, 0, 2, 77].into();
    let session = PppoeSession {
        id: 7,
        concentrator: MacAddr([2, 0, 0, 0, 0, 9]),
        magic_number: 1,
        mtu: 1480,
        ipv4: Some(LeasedAddress {
            address: "203.0.113.50/32".parse().unwrap(),
            gateway: Some(lan_host),
            resolvers: vec![lan_host, [198, 51, 100, 53].into()],
            ..LeasedAddress::default()
        }),
    };
    let mut leases = UplinkLeases::default();
    leases.pppoe.insert(WAN_INTERFACE_ID, session);
    let router = router_with(&[], &leases);
    assert_eq!(wan(&router).addresses[0].gateway, Some(ip("192.0.0.8")));
    assert_eq!(wan(&router).mtu, 1480);
    assert_eq!(router.upstream_dns_servers, [ip("198.51.100.53")]);
}

/// Whether the uplink uses the address `assigned` while the LAN has the further settings in `lan_lines`.
fn uses_assigned_address(lan_lines: &[&str], assigned: &str) -> bool {
    let site = lan_lines.iter().fold(pppoe_site(&[]), |site, line| {
        site.with_line_on_both_nodes(&format!(
            "device-interface lan network-interface lan {line}"
        ))
    });
    let lease = LeasedAddress {
        address: format!("{assigned}/32").parse().unwrap(),
        ..LeasedAddress::default()
    };
    let mut leases = UplinkLeases::default();
    leases.held_pppoe_addresses.insert(WAN_INTERFACE_ID, lease);
    let valid = site.validate().unwrap();
    let router = valid.router("pair").unwrap().with_leases(&leases);
    let interfaces = router.all_interfaces();
    let mut uplinks = interfaces.filter(|it| it.giid == WAN_INTERFACE_ID);
    uplinks.all(|it| {
        it.addresses
            .iter()
            .any(|it| it.interface.ip == ip(assigned))
    })
}

#[test]
fn pppoe_address_may_be_from_a_routed_block() {
    let block = ["address 198.51.100.6 prefix-length 29"];
    for assigned in ["198.51.100.0", "198.51.100.1", "198.51.100.6"] {
        assert!(uses_assigned_address(&block, assigned), "{assigned}");
    }
    assert!(!uses_assigned_address(&block, "198.51.100.7"));
}

#[test]
fn provider_cannot_take_the_address_of_a_private_network_a_node_or_a_known_host() {
    let lan = [
        "address 192.168.1.1 prefix-length 24",
        "address 100.64.0.1 prefix-length 24",
        "address 192.0.2.1 host-service dhcp-server address-pool 192.0.2.100 end-address 192.0.2.199",
    ];
    for assigned in [
        "192.168.1.1",
        "192.168.1.10",
        "100.64.0.10",
        "192.0.2.2",
        "192.0.2.3",
        "192.0.2.150",
    ] {
        assert!(!uses_assigned_address(&lan, assigned), "{assigned}");
    }
    assert!(uses_assigned_address(&lan, "192.168.2.10"));
}

#[test]
fn resolvers_outlast_their_pppoe_session() {
    let mut leases = UplinkLeases::default();
    leases
        .last_pppoe_resolvers
        .insert(WAN_INTERFACE_ID, vec![[198, 51, 100, 53].into()]);
    assert_eq!(
        router_with(&[], &leases).upstream_dns_servers,
        [ip("198.51.100.53")]
    );
}

#[test]
fn uplink_without_an_ipv6_address_takes_one_from_its_prefix() {
    let lease = Ipv6Lease {
        link_local: "fe80::a:b".parse().unwrap(),
        router: "fe80::1".parse().ok(),
        addresses: Vec::new(),
        prefix: "2001:db8:0:100::/56".parse().ok(),
        stale_prefixes: Vec::new(),
        resolvers: Vec::new(),
        mtu: None,
    };
    let mut leases = UplinkLeases::default();
    leases.ipv6.insert(WAN_INTERFACE_ID, lease);
    let router = router_with(&["ipv6-client enabled true"], &leases);
    let address = wan(&router).addresses[0];
    assert_eq!(address.interface.ip, ip("2001:db8:0:1ff::a:b"));
    assert_eq!(address.gateway, Some(ip("fe80::1")));
    assert!(
        wan(&router_with(&["ipv6-client enabled false"], &leases))
            .addresses
            .is_empty()
    );
}
