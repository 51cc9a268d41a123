//! Tests of the VyOS importer. The interop suite `imports` compares its rules with `trace`.

mod routing;
mod tunnels;

use import::{ImportError, ImportResult, NoteKind, convert_vyos};

use crate::{assert_contains, fill_placeholders, note_subjects};

pub(crate) const ZONES: &str = include_str!("../fuzz/seeds/vyos/zones");
pub(crate) const INTERFACE_CHAINS: &str = include_str!("../fuzz/seeds/vyos/interface-chains");
const PARTNERS: &str = include_str!("../fuzz/seeds/vyos/partners");

/// Imports `base` and further commands. Each of `groups` is a path, and the settings below it separated by semicolons.
fn import_with(base: &str, groups: &[(&str, &str)]) -> ImportResult {
    let commands = groups.iter().flat_map(|(path, settings)| {
        settings
            .split(';')
            .map(move |it| format!("set {path} {it}\n"))
    });
    convert_vyos(&[base.to_owned(), commands.collect()].concat()).unwrap()
}

/// As [`import_with`] for [`PARTNERS`], and asserts that the result is valid and has the `expected` words.
fn assert_converts(groups: &[(&str, &str)], expected: &[&str]) -> ImportResult {
    let import = import_with(PARTNERS, groups);
    fill_placeholders(&import, &[]);
    assert_contains(&import, expected);
    import
}

pub(crate) fn zones_with(paths: &[&str]) -> ImportResult {
    convert_vyos(&format!("{ZONES}set {}", paths.join("\nset "))).unwrap()
}

#[test]
fn commands_of_a_vrrp_pair_import_as_valid() {
    let import = convert_vyos(ZONES).unwrap();
    fill_placeholders(&import, &[]);
    assert_contains(
        &import,
        &[
            "dhcp v4 tenant eth0 source-nat true",
            "vrid 7 unicast-peer 198.18.1.3",
            "end-address 198.18.1.149 exit address-pool 198.18.1.151",
            "dns-forwarder true",
            "allowed-ip 198.18.40.2/32",
            "destination-port 444 action destination-nat to-address 198.18.20.80 to-port 8000",
            "egress-interface eth0 source 198.18.0.0/16 action source-nat",
            "egress-interface eth0 action no-nat",
        ],
    );
    assert!(!format!("{import:?}").contains("swordfish"));
}

#[test]
fn config_boot_of_version_1_3_keeps_its_tunnel_and_route_filter() {
    let import = convert_vyos(INTERFACE_CHAINS).unwrap();
    fill_placeholders(&import, &["198.18.1.2", "198.18.1.3"]);
    assert_contains(
        &import,
        &[
            "remote-address 198.19.9.9 local-address 203.0.113.2 pre-shared-key swordfish",
            "ike-proposal aes128-sha256-modp2048 esp-proposal aes256-sha256-modp2048",
            "neighbor-as 64501 inbound-policy CLOUD",
            "match 198.19.64.0/20 up-to 24",
            "partners {all}",
        ],
    );
}

#[test]
fn restrictions_that_tandem_lacks_need_a_decision() {
    for path in [
        "firewall ipv4 name PUBLIC rule 1 time monthdays 1",
        "firewall ipv4 name PUBLIC rule 1 source mac-address 02:00:00:00:00:01",
        "firewall ipv4 name PUBLIC rule 1 source group address-group UNDEFINED",
        "firewall ipv4 name PUBLIC rule 1 destination address 198.18.20.81",
        "firewall ipv4 name PUBLIC rule 1 destination address-mask 0.0.0.255",
        "firewall ipv4 name PUBLIC rule 3 action queue",
        "firewall ipv4 prerouting raw rule 1 action drop",
        "firewall group port-group WEB port unknown-service",
        "firewall zone LAN from WAN firewall name UNDEFINED",
        "firewall global-options state-policy related action drop",
        "interfaces ethernet eth1 ip disable-forwarding",
        "interfaces ethernet eth1 vrf red",
        "nat destination rule 1 packet-type host",
        "policy route VPN rule 1 set table 9",
        "vpn ipsec site-to-site peer work tunnel 1 remote prefix 198.19.0.0/24",
    ] {
        let import = zones_with(&[path]);
        assert!(
            !import.is_valid() && import.configuration.contains("SUPPLY"),
            "{path}"
        );
    }
}

#[test]
fn rules_that_drop_replies_need_a_decision_whose_line_can_be_deleted() {
    let import =
        convert_vyos(&ZONES.replace("state-policy established", "state-policy related")).unwrap();
    let (decisions, rest): (Vec<_>, Vec<_>) = import
        .configuration
        .lines()
        .partition(|it| it.contains("SUPPLY"));
    assert!(!import.is_valid() && decisions.iter().all(|it| it.contains("replies")));
    config::check(&rest.join("\n")).unwrap();
}

#[test]
fn forward_without_a_destination_and_its_hairpin_rule_become_nat_rules() {
    let rule = |number, interface| {
        [
            "protocol tcp",
            "destination port 80",
            "translation address 198.18.20.80",
            interface,
        ]
        .map(|it| format!("set nat destination rule {number} {it}\n"))
        .concat()
    };
    let text = [
        INTERFACE_CHAINS,
        &rule(1, "inbound-interface eth0"),
        &rule(2, "inbound-interface eth1"),
        "set nat destination rule 2 destination address 203.0.113.2",
    ]
    .concat();
    let import = convert_vyos(&text).unwrap();
    fill_placeholders(&import, &["198.18.1.2", "198.18.1.3"]);
    assert_contains(
        &import,
        &[
            "ingress-interface eth0 protocol tcp destination-port 80 action destination-nat to-address 198.18.20.80",
            "ingress-interface eth1 destination 203.0.113.2 protocol tcp destination-port 80 action destination-nat",
        ],
    );
}

#[test]
fn forward_keeps_its_source_port() {
    let import = zones_with(&["nat destination rule 1 source port 99"]);
    assert_contains(
        &import,
        &["source-port 99 destination-port 444 action destination-nat"],
    );
}

#[test]
fn long_description_is_cut() {
    assert!(
        zones_with(&[&format!(
            "interfaces ethernet eth1 description {}",
            "é".repeat(999)
        )])
        .is_valid()
    );
}

#[test]
fn wan_failover_prefers_the_greater_weight() {
    let import = zones_with(&[
        "interfaces ethernet eth2 address 198.51.100.2/24",
        "load-balancing wan interface-health eth0 nexthop dhcp",
        "load-balancing wan interface-health eth2 nexthop 198.51.100.254",
        "load-balancing wan rule 1 failover",
        "load-balancing wan rule 1 inbound-interface eth1",
        "load-balancing wan rule 1 interface eth0",
        "load-balancing wan rule 1 interface eth2 weight 10",
    ]);
    fill_placeholders(&import, &[]);
    assert_contains(
        &import,
        &["eth1-via-eth0 priority 255", "eth1-via-eth2 priority 246"],
    );
}

#[test]
fn default_route_through_a_tunnel_gets_no_fallback_to_the_uplink() {
    let import = zones_with(&["protocols static route 0.0.0.0/0 interface wg0"]);
    fill_placeholders(&import, &[]);
    assert_contains(
        &import,
        &["static-route 0.0.0.0/0 1 next-hop-interface a wg0"],
    );
    assert!(!import.configuration.contains("internet-via-eth0"));

    let backup = zones_with(&[
        "interfaces ethernet eth2 address 198.51.100.2/24",
        "protocols static route 0.0.0.0/0 next-hop 198.51.100.254",
        "protocols static route 0.0.0.0/0 interface wg0 distance 20",
    ]);
    fill_placeholders(&backup, &[]);
    assert_contains(
        &backup,
        &["internet-via-eth2", "internet-via-wg0", "direct true"],
    );
    assert!(!backup.configuration.contains("internet-via-eth0"));
}

#[test]
fn syntax_errors_and_jump_loops_are_refused() {
    for text in [
        "}",
        "{",
        "firewall {\n",
        "/* a",
        "delete firewall",
        "set a 'b\nset c 'd'",
        "set a \"b\nset c d\"",
        &"a { ".repeat(10_000),
    ] {
        assert!(
            matches!(convert_vyos(text), Err(ImportError::Syntax(1, _))),
            "{text}"
        );
    }
    let jump = "set firewall ipv4 name ALL rule 1";
    let text = format!("{ZONES}{jump} action jump\n{jump} jump-target ALL");
    assert!(matches!(convert_vyos(&text), Err(ImportError::TooLarge(_))));
}

#[test]
fn rule_for_destination_nat_allows_only_the_forwarded_ports() {
    let import =
        zones_with(&["firewall ipv4 name PUBLIC rule 1 connection-status nat destination"]);
    assert_contains(
        &import,
        &["delete this line to accept that the rule matches the server ports"],
    );
    assert_contains(
        &import,
        &["destination 198.18.20.80 protocol tcp destination-port 8000 action allow"],
    );
}

#[test]
fn loopback_address_stays_an_address_of_the_router() {
    let import = zones_with(&["interfaces dummy dum0 address 198.18.99.1/32"]);
    fill_placeholders(&import, &[]);
    assert_contains(&import, &["address 198.18.99.1 prefix-length 32"]);
}

#[test]
fn home_router_with_a_login_throttle_needs_only_node_addresses() {
    let import = import_with(
        "delete system login user old\n",
        &[
            (
                "interfaces ethernet",
                "eth0 address dhcp; eth1 address 198.18.1.1/24",
            ),
            ("service", "ssh port 22"),
            ("firewall ipv4 input filter", "default-action drop"),
            (
                "firewall ipv4 input filter rule 1",
                "action jump; jump-target OLD; action drop; state invalid",
            ),
            (
                "firewall ipv4 input filter rule 2",
                "action drop; recent count 3; recent time minute",
            ),
            (
                "firewall ipv4 input filter rule 3",
                "action accept; protocol tcp; destination port 22; limit rate 9/minute",
            ),
        ],
    );
    fill_placeholders(&import, &["198.18.1.2", "198.18.1.3"]);
    assert_contains(&import, &["protocol tcp destination-port 22 action allow"]);
    assert_eq!(
        note_subjects(&import, NoteKind::Security),
        [
            "firewall ipv4 input filter rule 2",
            "firewall ipv4 input filter rule 3"
        ]
    );
    assert_eq!(
        note_subjects(&import, NoteKind::Reachability),
        ["service ssh"]
    );
}

#[test]
fn time_conditions_become_schedules() {
    assert_converts(
        &[(
            "firewall ipv4 name IN rule 3 time",
            "startdate 2027-03-01; starttime 08:00:00; stoptime 23:59:59",
        )],
        &[
            "time-zone Europe/Berlin period \"mon,tue,wed,thu,fri 00:00-06:00\" period \"mon,tue,wed,thu,fri 22:00-24:00\"",
            "protocol udp schedule time-1 action reject",
            "starts 2027-03-01T08:00:00 period \"mon-sun 00:00-24:00\"",
        ],
    );
}

#[test]
fn output_chain_and_local_zone_filter_the_routers_own_flows() {
    assert_converts(
        &[
            (
                "firewall ipv4 output filter rule 1",
                "action reject; protocol tcp; destination port 25",
            ),
            ("firewall zone LOCAL", "local-zone"),
        ],
        &[
            "source router source !::/0 protocol tcp destination-port 25 action reject",
            "egress-interface eth0 egress-interface partner source router source !::/0 action allow",
            "egress-interface eth2 egress-interface partner source router source !::/0 action drop",
        ],
    );
}

#[test]
fn undefined_group_becomes_a_set_to_fill() {
    let import = zones_with(&["firewall ipv4 name PUBLIC rule 1 source group address-group LATER"]);
    fill_placeholders(&import, &["198.19.7.0/24"]);
    assert_contains(&import, &["address-set LATER", "source LATER"]);
}

#[test]
fn network_services_keep_their_settings() {
    assert_converts(
        &[
            (
                "service broadcast-relay id 1",
                "port 1900; interface eth1; interface eth2",
            ),
            (
                "service dns forwarding",
                "listen-address 198.18.1.1; allow-from 198.18.0.0/16; name-server 198.19.53.53; dnssec validate",
            ),
            (
                "service dns forwarding authoritative-domain lan.example records",
                "a nas address 198.18.1.9",
            ),
            (
                "service dns dynamic name home",
                "address interface eth0; protocol dyndns2; host-name home.example.net; username me; password swordfish",
            ),
            (
                "qos",
                "interface eth0 egress UP; policy cake UP bandwidth 20Mbit",
            ),
        ],
        &[
            "broadcast-relay relay-1 port 1900 interface eth1 interface eth2",
            "rebind-protection false dnssec true",
            "record nas.lan.example address 198.18.1.9",
            "url https://members.dyndns.org user me",
            "upload-rate 20mbit",
            "time server time.example.net",
            "link-local-address fe80::1 dns-forwarder true ntp-server true",
            "source !198.18.1.0/25 destination router destination-port 123 action drop",
        ],
    );
}

#[test]
fn translated_prefixes_become_one_to_one_nat() {
    assert_converts(
        &[
            (
                "nat static rule 1",
                "inbound-interface eth0; destination address 203.0.113.9; translation address 198.18.2.9",
            ),
            (
                "nat66 source rule 1",
                "outbound-interface name eth0; source prefix 2001:db8:11::/64; translation address 2001:db8:77::/64",
            ),
            (
                "nat66 destination rule 1",
                "inbound-interface name eth0; destination address 2001:db8:77::/64; translation address 2001:db8:11::/64",
            ),
        ],
        &[
            "bidirectional-nat 198.18.2.9/32 remote-ip 203.0.113.9/32",
            "bidirectional-nat 2001:db8:11::/64 remote-ip 2001:db8:77::/64",
        ],
    );
}

#[test]
fn lost_network_settings_have_the_rank_of_reachability() {
    for path in [
        "protocols rip",
        "vpn l2tp",
        "service dhcpv6-server x",
        "protocols static table",
        "system conntrack modules",
    ] {
        let import = zones_with(&[&format!("{path} name swordfish")]);
        assert_eq!(note_subjects(&import, NoteKind::Reachability), [path]);
        assert!(!format!("{import:?}").contains("swordfish"));
    }
}
