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
