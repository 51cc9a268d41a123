//! `import::ssr`.

use import::NoteKind::{Dropped, Security, Supply};
use import::{Import, ImportError};

use crate::{assert_contains, subjects, supply};

pub(crate) const PAIR: &str = include_str!("../fuzz/seeds/ssr/pair");
pub(crate) const FLAT: &str = include_str!("../fuzz/seeds/ssr/flat");
const VALUES: [&str; 5] = [
    "eth0",
    "192.0.2.2",
    "eth1",
    "192.0.2.3",
    "0123456789abcdefghijklmnopqrstuv",
];
const NEIGHBOR: &str =
    "router edge routing default-instance routing-protocol bgp neighbor 203.0.113.2";

pub(crate) fn with(lines: &[&str]) -> Import {
    let more: String = lines
        .iter()
        .flat_map(|it| ["config authority ", it, "\n"])
        .collect();
    import::ssr(&[PAIR, FLAT, &more].concat()).unwrap()
}

#[test]
fn a_shared_mac_pair_is_valid_once_the_named_values_are_supplied() {
    let import = import::ssr(PAIR).unwrap();
    assert_eq!(
        subjects(&import, Dropped),
        [
            "location Hall 2, rack 4",
            "ntp",
            "device-interface sync",
            "device-interface sync"
        ]
    );
    assert_contains(
        &import,
        &[
            "access-policy 192.0.2.128/25 permission deny",
            "policy when-ready",
        ],
    );
    let valid = supply(&import, &VALUES);
    let priorities: Vec<_> = valid.routers()[0]
        .nodes
        .iter()
        .map(|it| it.device_interfaces[0].vrrp.unwrap().priority)
        .collect();
    assert_eq!(priorities, [160, 140]);
}

#[test]
fn flat_statements_are_translated() {
    let import = with(&[]);
    assert_contains(
        &import,
        &[
            "ip-protocol 47",
            "cable priority 10 exit",
            "radio never true",
            "use-learned-routes true",
            "default-instance router-id 203.0.113.1",
            "network 192.0.2.0/24 exit",
            "multihop-ttl 3",
        ],
    );
    supply(&import, &VALUES);
    let import = with(&[
        "router edge peer far router-name hub",
        "router edge service-route far next-peer far",
    ]);
    assert_contains(&import, &["service-route far peer hub exit"]);
}

#[test]
fn a_service_keeps_a_policy_that_protects_payload() {
    let import = with(&["service out security payroll"]);
    assert_contains(
        &import,
        &[
            "0.0.0.0/0 security payroll",
            "security payroll key 1 secret",
        ],
    );
    assert!(subjects(&import, Security).is_empty());
    assert_eq!(subjects(&import, Supply).len(), VALUES.len() + 1);

    let import = with(&[
        "service out security open",
        "security open encrypt false",
        "security open hmac-mode disabled",
    ]);
    supply(&import, &VALUES);
}

#[test]
fn a_lost_protection_needs_a_decision() {
    for (line, switch) in [
        ("tenant staff security internal", "service out enabled"),
        (
            "service out applies-to router router-name other",
            "service out enabled",
        ),
        (
            "service out access-policy staff idp-policy strict",
            "service out enabled",
        ),
        (
            "router edge node left device-interface trunk network-interface uplink filter-rule one action deny",
            "trunk enabled",
        ),
        (
            "router edge routing default-instance ospf 1 area 0.0.0.0 interface left staff authentication-trailer sha",
            "staff passive",
        ),
        (
            &format!("{NEIGHBOR} neighbor-policy inbound-policy few"),
            "shutdown",
        ),
    ] {
        let import = with(&[line]);
        assert_eq!(subjects(&import, Security).len(), 1, "{line}");
        assert!(
            subjects(&import, Supply)
                .iter()
                .any(|it| it.ends_with(switch)),
            "{line}"
        );
    }
}

#[test]
fn a_disabled_service_route_is_omitted() {
    let route = |state| with(&[&format!("router edge service-route tunnel enabled {state}")]);
    assert!(
        !route("false")
            .configuration
            .contains("service-route tunnel")
    );
    assert!(subjects(&route("false"), Dropped).contains(&"service-route tunnel"));
    assert_eq!(route("true"), with(&[]));
}

#[test]
fn a_target_address_becomes_the_nat_target_or_needs_a_decision() {
    let hop = "router edge service-route out next-hop left uplink target-address";
    let (one, other) = (format!("{hop} 203.0.113.9"), format!("{hop} 203.0.113.8"));
    assert_contains(&with(&[&one]), &["nat-target 203.0.113.9"]);
    for second in [
        other.as_str(),
        "router edge service-route out nat-target 203.0.113.8",
        "router edge service-route out next-hop left staff gateway-ip 192.0.2.9",
    ] {
        assert_contains(&with(&[&one, second]), &["nat-target \"SUPPLY: "]);
    }
}

#[test]
fn a_lost_routing_restriction_needs_a_decision() {
    let routing = "router edge routing default-instance";
    let bgp = "routing-protocol bgp address-family ipv4-unicast";
    let aggregate = format!("{bgp} aggregate-address 198.18.0.0/15 summary-only");
    let range = "ospf 1 area 0.0.0.0 summary-range 198.18.0.0/15 advertise";
    for (line, withheld) in [
        (
            "vrf red tenant-name staff",
            "router-id \"SUPPLY: 203.0.113.1 ",
        ),
        (
            &format!("{bgp} network 192.0.2.0/24 policy few"),
            "network \"SUPPLY: 192.0.2.0/24 ",
        ),
        (&aggregate, "local-as \"SUPPLY: 64500 "),
        (&format!("{aggregate} true"), "local-as \"SUPPLY: 64500 "),
        (&format!("{range} false"), "area \"SUPPLY: 0.0.0.0 "),
        (
            "routing-protocol bgp neighbor 203.0.113.2 address-family ipv6-unicast afi-safi ipv6-unicast",
            "shutdown \"SUPPLY: false ",
        ),
    ] {
        let import = with(&[&format!("{routing} {line}")]);
        assert_contains(&import, &[withheld]);
        assert_eq!(subjects(&import, Security).len(), 1, "{line}");
        assert!(subjects(&import, Supply).len() > VALUES.len(), "{line}");
    }
    for line in [format!("{aggregate} false"), format!("{range} true")] {
        supply(&with(&[&format!("{routing} {line}")]), &VALUES);
    }
}

#[test]
fn a_neighbor_keeps_only_the_settings_of_its_own_family() {
    let import = with(&[
        &format!("{NEIGHBOR} address-family ipv6-unicast prefix-limit max-prefixes 900"),
        &format!("{NEIGHBOR} address-family ipv4-unicast prefix-limit max-prefixes 50"),
    ]);
    assert_contains(&import, &["maximum-prefixes 50"]);
    supply(&import, &VALUES);
}

#[test]
fn a_relay_that_applies_to_some_routers_needs_a_decision() {
    let mut lines = vec![
        "service relay application-type dhcp-relay",
        "service relay access-policy staff source staff",
        "router edge service-route relay service-name relay",
        "router edge service-route relay nat-target 198.51.100.9",
    ];
    assert_contains(&with(&lines), &["dhcp-relay 198.51.100.9"]);
    lines.push("service relay applies-to router router-name other");
    let import = with(&lines);
    assert_contains(&import, &["dhcp-relay \"SUPPLY: 198.51.100.9 "]);
    assert_eq!(subjects(&import, Security).len(), 1);
    assert!(subjects(&import, Supply).len() > VALUES.len());
}

#[test]
fn an_unsupported_value_never_becomes_a_default() {
    for line in [
        "service out access-policy staff permission reject",
        "service out transport sctp",
        "service out address blocked.example",
        &format!("{NEIGHBOR} auth-password (removed)"),
    ] {
        assert_eq!(
            subjects(&with(&[line]), Supply).len(),
            VALUES.len() + 1,
            "{line}"
        );
    }
}

#[test]
fn dropped_secrets_are_not_printed() {
    let import = with(&[
        "security internal hmac-key c0ffee",
        "radius-server one secret c0ffee",
    ]);
    assert_eq!(subjects(&import, Security), ["radius-server one secret"]);
    assert!(!format!("{import:?}").contains("c0ffee"));
}

#[test]
fn broken_structure_is_refused() {
    assert!(matches!(import::ssr(""), Err(ImportError::Missing(_))));
    for text in [
        "config\n authority\n exit",
        "exit",
        "config authority name \"open",
        &"port-range 1 ".repeat(10_000),
    ] {
        assert!(matches!(import::ssr(text), Err(ImportError::Syntax(1, _))));
    }
}
