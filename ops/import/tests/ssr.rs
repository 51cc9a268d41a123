//! Tests of the SSR importer.

use import::NoteKind::{Dropped, NeedsValue, Security};
use import::{ImportError, ImportResult};

use crate::{assert_contains, fill_placeholders, note_subjects};

pub(crate) const SSR_PAIR: &str = include_str!("../fuzz/seeds/ssr/pair");
pub(crate) const SSR_FLAT_LINES: &str = include_str!("../fuzz/seeds/ssr/flat");
const PLACEHOLDER_VALUES: [&str; 5] = [
    "eth0",
    "192.0.2.2",
    "eth1",
    "192.0.2.3",
    "0123456789abcdefghijklmnopqrstuv",
];
const NEIGHBOR_PATH: &str =
    "router edge routing default-instance routing-protocol bgp neighbor 203.0.113.2";

pub(crate) fn import_with(lines: &[&str]) -> ImportResult {
    let more: String = lines
        .iter()
        .flat_map(|it| ["config authority ", it, "\n"])
        .collect();
    import::convert_ssr(&[SSR_PAIR, SSR_FLAT_LINES, &more].concat()).unwrap()
}

#[test]
fn ssr_pair_with_shared_macs_is_valid_once_placeholders_are_filled() {
    let import = import::convert_ssr(SSR_PAIR).unwrap();
    assert_eq!(
        note_subjects(&import, Dropped),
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
    let valid = fill_placeholders(&import, &PLACEHOLDER_VALUES);
    let priorities: Vec<_> = valid.routers()[0]
        .nodes
        .iter()
        .map(|it| it.device_interfaces[0].vrrp.unwrap().priority)
        .collect();
    assert_eq!(priorities, [160, 140]);
}

#[test]
fn ssr_statements_in_flat_form_are_converted() {
    let import = import_with(&[]);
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
    fill_placeholders(&import, &PLACEHOLDER_VALUES);
    let import = import_with(&[
        "router edge peer far router-name hub",
        "router edge service-route far next-peer far",
    ]);
    assert_contains(&import, &["service-route far peer hub exit"]);
}

#[test]
fn service_keeps_its_payload_encryption_policy() {
    let import = import_with(&["service out security payroll"]);
    assert_contains(
        &import,
        &[
            "0.0.0.0/0 security payroll",
            "security payroll key 1 secret",
        ],
    );
    assert!(note_subjects(&import, Security).is_empty());
    assert_eq!(
        note_subjects(&import, NeedsValue).len(),
        PLACEHOLDER_VALUES.len() + 1
    );

    let import = import_with(&[
        "service out security open",
        "security open encrypt false",
        "security open hmac-mode disabled",
    ]);
    fill_placeholders(&import, &PLACEHOLDER_VALUES);
}

#[test]
fn dropped_security_setting_adds_a_review_placeholder() {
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
            &format!("{NEIGHBOR_PATH} neighbor-policy inbound-policy few"),
            "shutdown",
        ),
    ] {
        let import = import_with(&[line]);
        assert_eq!(note_subjects(&import, Security).len(), 1, "{line}");
        assert!(
            note_subjects(&import, NeedsValue)
                .iter()
                .any(|it| it.ends_with(switch)),
            "{line}"
        );
    }
}

#[test]
fn a_disabled_service_route_is_omitted() {
    let route =
        |state| import_with(&[&format!("router edge service-route tunnel enabled {state}")]);
    assert!(
        !route("false")
            .configuration
            .contains("service-route tunnel")
    );
    assert!(note_subjects(&route("false"), Dropped).contains(&"service-route tunnel"));
    assert_eq!(route("true"), import_with(&[]));
}

#[test]
fn target_address_becomes_nat_target_or_a_placeholder_if_ambiguous() {
    let hop = "router edge service-route out next-hop left uplink target-address";
    let (one, other) = (format!("{hop} 203.0.113.9"), format!("{hop} 203.0.113.8"));
    assert_contains(&import_with(&[&one]), &["nat-target 203.0.113.9"]);
    for second in [
        other.as_str(),
        "router edge service-route out nat-target 203.0.113.8",
        "router edge service-route out next-hop left staff gateway-ip 192.0.2.9",
    ] {
        assert_contains(&import_with(&[&one, second]), &["nat-target \"SUPPLY: "]);
    }
}

#[test]
fn dropped_routing_restriction_adds_a_review_placeholder() {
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
        let import = import_with(&[&format!("{routing} {line}")]);
        assert_contains(&import, &[withheld]);
        assert_eq!(note_subjects(&import, Security).len(), 1, "{line}");
        assert!(
            note_subjects(&import, NeedsValue).len() > PLACEHOLDER_VALUES.len(),
            "{line}"
        );
    }
    for line in [format!("{aggregate} false"), format!("{range} true")] {
        fill_placeholders(
            &import_with(&[&format!("{routing} {line}")]),
            &PLACEHOLDER_VALUES,
        );
    }
}

#[test]
fn bgp_neighbor_keeps_only_the_settings_of_its_address_family() {
    let import = import_with(&[
        &format!("{NEIGHBOR_PATH} address-family ipv6-unicast prefix-limit max-prefixes 900"),
        &format!("{NEIGHBOR_PATH} address-family ipv4-unicast prefix-limit max-prefixes 50"),
    ]);
    assert_contains(&import, &["maximum-prefixes 50"]);
    fill_placeholders(&import, &PLACEHOLDER_VALUES);
}

#[test]
fn dhcp_relay_limited_to_some_routers_adds_a_review_placeholder() {
    let mut lines = vec![
        "service relay application-type dhcp-relay",
        "service relay access-policy staff source staff",
        "router edge service-route relay service-name relay",
        "router edge service-route relay nat-target 198.51.100.9",
    ];
    assert_contains(&import_with(&lines), &["dhcp-relay 198.51.100.9"]);
    lines.push("service relay applies-to router router-name other");
    let import = import_with(&lines);
    assert_contains(&import, &["dhcp-relay \"SUPPLY: 198.51.100.9 "]);
    assert_eq!(note_subjects(&import, Security).len(), 1);
    assert!(note_subjects(&import, NeedsValue).len() > PLACEHOLDER_VALUES.len());
}

#[test]
fn unsupported_value_fails_validation_instead_of_using_the_default() {
    for line in [
        "service out access-policy staff permission reject",
        "service out transport sctp",
        "service out address blocked.example",
        &format!("{NEIGHBOR_PATH} auth-password (removed)"),
    ] {
        assert_eq!(
            note_subjects(&import_with(&[line]), NeedsValue).len(),
            PLACEHOLDER_VALUES.len() + 1,
            "{line}"
        );
    }
}

#[test]
fn dropped_secrets_are_not_printed() {
    let import = import_with(&[
        "security internal hmac-key c0ffee",
        "radius-server one secret c0ffee",
    ]);
    assert_eq!(
        note_subjects(&import, Security),
        ["radius-server one secret"]
    );
    assert!(!format!("{import:?}").contains("c0ffee"));
}

#[test]
fn ssr_file_with_syntax_errors_or_no_authority_is_rejected() {
    assert!(matches!(
        import::convert_ssr(""),
        Err(ImportError::Missing(_))
    ));
    for text in [
        "config\n authority\n exit",
        "exit",
        "config authority name \"open",
        &"port-range 1 ".repeat(10_000),
    ] {
        assert!(matches!(
            import::convert_ssr(text),
            Err(ImportError::Syntax(1, _))
        ));
    }
}

#[test]
fn static_route_keeps_its_interface_only_for_a_gateway_outside_the_subnets() {
    let route = "router edge routing default-instance static-route 198.18.9.0/24 7";
    for (gateway, is_kept) in [("198.19.255.1", true), ("203.0.113.2", false)] {
        let import = import_with(&[
            &format!("{route} next-hop {gateway}"),
            &format!("{route} next-hop-interface left uplink node left"),
        ]);
        let has_interface = import.configuration.contains("next-hop-interface");
        assert_eq!(has_interface, is_kept, "{}", import.configuration);
    }
}

#[test]
fn pppoe_prefix_delegation_and_transmit_cap_need_only_the_password() {
    let source = include_str!("../fuzz/seeds/ssr/broadband");
    let import = import::convert_ssr(source).unwrap();
    assert_contains(
        &import,
        &[
            "interface-name eth0",
            "pppoe user-name shop@isp.example",
            "shaping upload-rate 20000kbit",
            "ipv6-client prefix-delegation true address-mode dhcp",
            "router-advertisement true delegated-subnet wan subnet-id 3",
        ],
    );
    assert_eq!(note_subjects(&import, Dropped), [""; 0]);
    fill_placeholders(&import, &["swordfish"]);
    let too_long =
        import::convert_ssr(&source.replace("(removed)", &"swordfish".repeat(40))).unwrap();
    assert!(!too_long.is_valid() && !format!("{:?}", too_long.notes).contains("swordfish"));
}

#[test]
fn built_in_tenant_is_defined_where_it_is_used() {
    let import = import_with(&["service out access-policy _internal_ permission allow"]);
    assert_contains(&import, &["tenant _internal_ exit"]);
    assert!(
        note_subjects(&import, import::NoteKind::NeedsValue)
            .iter()
            .all(|it| !it.contains("_internal_"))
    );
}
