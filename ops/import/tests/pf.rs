//! Tests of the OPNsense and pfSense importers. The interop suite `imports` compares their rules with `trace`.

use import::NoteKind::{Dropped, NeedsValue};
use import::{ImportResult, convert_opnsense, convert_pfsense};

use crate::{assert_contains, fill_placeholders, note_subjects};

pub(crate) const OFFICE: &str = include_str!("../fuzz/seeds/pfsense/office");
pub(crate) const OFFICE_DEVICES: [&str; 3] = ["eth0", "eth1", "eth2"];
pub(crate) const BROADBAND: &str = include_str!("../fuzz/seeds/opnsense/broadband");
pub(crate) const LAN_RULE: &str = "<descr>LAN</descr>";

pub(crate) fn office_with(old: &str, new: &str) -> ImportResult {
    assert!(OFFICE.contains(old), "{old}");
    convert_pfsense(&OFFICE.replacen(old, new, 1)).unwrap()
}

#[test]
fn pfsense_pair_needs_only_its_device_names() {
    let import = convert_pfsense(OFFICE).unwrap();
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert_contains(
        &import,
        &[
            "vrid 7",
            "dnssec true",
            "source 198.19.9.9 destination router protocol udp destination-port 500",
            "tenant servers vlan 20",
            "address 198.18.1.1 prefix-length 24 utility-ip-address 198.18.1.2",
            "address 198.18.1.1 utility-ip-address 198.18.1.3",
            "address-pool 198.18.1.100 end-address 198.18.1.199",
            "static-assignment 198.18.1.9 link-layer-address 02:00:00:00:00:09 host-name printer",
            "record www.office.example address 198.18.20.80",
            "domain corp.example server 198.18.20.53",
            "internet-via-cable priority 2",
            "probe-address 198.19.53.53",
            "to-address 203.0.113.80 port-mode static",
            "bidirectional-nat 198.18.20.25/32 remote-ip 203.0.113.25/32",
            "ike-proposal aes256-sha256-modp2048 esp-proposal aes128gcm128-ecp256",
            "listen-port 51821 route-allowed-ips false peer laptop",
            "\"Sales & support\"",
        ],
    );
    assert!(note_subjects(&import, Dropped).contains(&"snmpd"));
    let notes = format!("{:?}", import.notes);
    assert!(!notes.contains("swordfish"));
}

#[test]
fn single_opnsense_machine_becomes_a_pair() {
    let import = convert_opnsense(BROADBAND).unwrap();
    fill_placeholders(&import, &["eth0", "eth1", "198.18.1.2", "198.18.1.3"]);
    assert_contains(
        &import,
        &[
            "built-in bogons",
            "vlan 7 pppoe user-name line password swordfish",
            "prefix-length-hint 56",
            "delegated-subnet wan subnet-id 3",
            "public-interface wan protocol udp public-port 5000-5009",
            "address-pool 198.18.1.100 end-address 198.18.1.199",
            "static-assignment 198.18.1.9",
            "address-pool 198.18.2.100",
            "peer phone",
            "local-id home.example remote-id work.example pre-shared-key swordfish",
            "address 169.254.10.1 prefix-length 30",
        ],
    );
}

#[test]
fn restrictions_that_tandem_lacks_need_a_decision() {
    for (old, new) in [
        (LAN_RULE, "<sched>evenings</sched>"),
        (LAN_RULE, "<gateway>OPENVPN</gateway>"),
        (LAN_RULE, "<protocol>tcp</protocol><gateway>CABLE</gateway>"),
        (LAN_RULE, "<type>block</type>"),
        (LAN_RULE, "<protocol>skip</protocol>"),
        (LAN_RULE, "<statetype>none</statetype>"),
        (LAN_RULE, "<prio>0</prio>"),
        ("<address>site</address><not/>", "<address/>"),
        ("<max/>", "<max>5</max>"),
        ("<address>site</address>", "<address>undefined</address>"),
        ("admins 198.19.7.0/24", "admins trusted"),
        ("admins 198.19.7.0/24", "admins !198.18.1.11"),
        ("<local-port>8000</local-port>", "<nordr/>"),
        ("<local-port>8000</local-port>", "<tagged>web</tagged>"),
        ("<port>2222</port>", "<port>2222-2229</port>"),
        ("<mode>vti</mode>", "<mode>transport</mode>"),
        ("<iketype>ikev2", "<iketype>ikev1"),
        ("<range>", "<staticarp/><range>"),
        ("<filter>", "<filter><layer7>deny</layer7>"),
        (
            "<snmpd>",
            "<captiveportal><guests><enable/></guests></captiveportal><snmpd>",
        ),
    ] {
        let import = office_with(old, new);
        assert!(
            import.configuration.matches("SUPPLY").count() > OFFICE_DEVICES.len(),
            "{new}"
        );
        assert!(
            note_subjects(&import, NeedsValue).len() > OFFICE_DEVICES.len(),
            "{new}"
        );
    }
}

#[test]
fn gateway_of_a_whole_interface_becomes_a_route_for_its_tenant() {
    let import = office_with(
        "<interface>opt2</interface>",
        "<interface>opt2</interface><gateway>CABLE</gateway>",
    );
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert_contains(
        &import,
        &[
            "tenant guests next-hop a cable gateway-ip 198.51.100.254",
            "ingress-interface guests egress-interface cable",
        ],
    );
}

#[test]
fn server_that_denies_unknown_clients_has_no_pool() {
    let import = office_with("<range>", "<denyunknown/><range>");
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert!(!import.configuration.contains("address-pool"));
}

#[test]
fn xml_beyond_the_limits_is_refused_with_the_cause() {
    let wrap = |body: &str| format!("<pfsense>{body}</pfsense>");
    for (text, cause) in [
        (
            format!("<!DOCTYPE pfsense [<!ENTITY a 'b'>]>{}", wrap("&a;")),
            "DOCTYPE",
        ),
        (
            format!(
                "<!DOCTYPE pfsense [<!ENTITY a SYSTEM 'other.xml'>]>{}",
                wrap("&a;")
            ),
            "DOCTYPE",
        ),
        (wrap("&a;"), "entity"),
        (
            wrap(&["<a>".repeat(100_000), "</a>".repeat(100_000)].concat()),
            "65,535 levels",
        ),
        (
            wrap(&["<a>".repeat(60_000), "</a>".repeat(60_000)].concat()),
            "nested too deeply",
        ),
        (wrap(&"<a/>".repeat(500_000)), "XML nodes"),
        (wrap(&" ".repeat(4 << 20)), "4 MiB"),
        (format!("<pfsense{}/>", " a='1'".repeat(300)), "attributes"),
        (OFFICE.replace("</pfsense>", ""), "ends inside"),
        (BROADBAND.to_owned(), "<opnsense>"),
        ("---- BEGIN config.xml ----".to_owned(), "encrypted"),
        (wrap(""), "no enabled Ethernet interface"),
    ] {
        let error = convert_pfsense(&text).unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn outbound_denial_on_an_uplink_loses_its_translated_source() {
    let import = office_with(
        "<direction>out</direction><interface>opt1",
        "<direction>out</direction><interface>wan",
    );
    assert_contains(
        &import,
        &[
            "ingress-interface lan egress-interface wan source subnet:lan source !::/0 protocol tcp destination-port 22 action drop",
        ],
    );
}

#[test]
fn forward_for_some_sources_is_a_nat_rule_that_keeps_its_position() {
    let restricted =
        "destination-port 2222 action destination-nat to-address 198.18.20.80 to-port 22";
    assert_contains(
        &convert_pfsense(OFFICE).unwrap(),
        &["server-port 8000", restricted],
    );
    let overlapping = office_with(
        "<port>443</port></destination><target>",
        "<port>2222</port></destination><target>",
    );
    fill_placeholders(&overlapping, &OFFICE_DEVICES);
    assert_contains(
        &overlapping,
        &[
            "to-address 198.18.20.80 to-port 8000 exit nat-rule",
            restricted,
        ],
    );
}

#[test]
fn forward_that_bypasses_inbound_rules_meets_the_outbound_ones() {
    let import = office_with(
        "<local-port>8000</local-port>",
        "<local-port>22</local-port><associated-rule-id>pass</associated-rule-id>",
    );
    assert_contains(
        &import,
        &[
            "delete this line to accept that a firewall rule allows the forward's flows",
            "rule 10 ingress-interface wan egress-interface servers source !trusted destination 198.18.20.80 protocol tcp destination-port 22 action drop",
        ],
    );
}

/// Asserts that the two `entries` reach the configuration in this order, whichever is first in the file.
fn assert_sorted(section: &str, entries: [String; 2], expected: [&str; 2]) {
    let [first, second] = entries;
    for both in [format!("{first}{second}"), format!("{second}{first}")] {
        let file = format!(
            "<opnsense><interfaces>
            <lan><enable>1</enable><if>igc0</if><ipaddr>192.0.2.1</ipaddr><subnet>24</subnet></lan>
            <wan><enable>1</enable><if>igc1</if><ipaddr>203.0.113.1</ipaddr><subnet>24</subnet></wan>
            </interfaces>{}</opnsense>",
            section.replace("ENTRIES", &both)
        );
        let text = convert_opnsense(&file).unwrap().configuration;
        let [one, other] = expected.map(|it| text.find(it).unwrap());
        assert!(one < other, "{text}");
    }
}

#[test]
fn opnsense_forwards_apply_by_sequence_and_then_by_uuid() {
    let forward = |uuid, sequence, host| {
        format!(
            "<rule uuid=\"{uuid}\"><sequence>{sequence}</sequence><interface>wan</interface><protocol>tcp</protocol>
            <source><network>198.18.5.0/24</network></source><destination><network>wanip</network><port>443</port></destination>
            <target>192.0.2.{host}</target></rule>"
        )
    };
    for [first, second] in [
        [("b", "90"), ("a", "100")],
        [("a9", "1"), ("a10", "1")],
        [("b", "900"), ("a", "")],
    ] {
        assert_sorted(
            "<nat>ENTRIES</nat>",
            [
                forward(first.0, first.1, 20),
                forward(second.0, second.1, 10),
            ],
            ["to-address 192.0.2.20", "to-address 192.0.2.10"],
        );
    }
}

#[test]
fn opnsense_mappings_and_domain_servers_follow_their_sequence() {
    let mapping = |sequence, host| {
        format!(
            "<rule><sequence>{sequence}</sequence><interface>wan</interface><source_net>192.0.2.{host}</source_net>
            <external>203.0.113.{host}</external></rule>"
        )
    };
    assert_sorted(
        "<OPNsense><Firewall><Filter><onetoone>ENTRIES</onetoone></Filter></Firewall></OPNsense>",
        [mapping(90, 20), mapping(100, 10)],
        [
            "bidirectional-nat 192.0.2.20",
            "bidirectional-nat 192.0.2.10",
        ],
    );
    let server = |sequence, host| {
        format!(
            "<domainoverrides><sequence>{sequence}</sequence><domain>office.example</domain><ip>192.0.2.{host}</ip></domainoverrides>"
        )
    };
    assert_sorted(
        "<dnsmasq><enable>1</enable>ENTRIES</dnsmasq>",
        [server(9, 20), server(10, 10)],
        ["server 192.0.2.20", "server 192.0.2.10"],
    );
}

#[test]
fn nodes_linux_is_allowed_before_the_first_rule_that_could_match_it() {
    assert_contains(
        &office_with("<ipv6allow/>", ""),
        &["Linux\" source router action allow exit rule 30 description \"IPv6 is not allowed\""],
    );
}

#[test]
fn forward_that_overlaps_an_earlier_nat_rule_follows_it() {
    let later = "<rule><interface>wan</interface><protocol>tcp</protocol><source><any/></source>
        <destination><network>wanip</network><port>2222</port></destination><target>198.18.20.81</target></rule><onetoone>";
    assert_contains(
        &office_with("<onetoone>", later),
        &[
            "to-port 22 exit nat-rule",
            "action destination-nat to-address 198.18.20.81",
        ],
    );
}

#[test]
fn outbound_rule_for_a_tag_applies_to_the_flows_of_the_rules_that_set_it() {
    let with_tagging_rule = |options| {
        let ends =
            "<ipprotocol>inet</ipprotocol><source><any/></source><destination><any/></destination>";
        let rules = format!(
            "<filter><rule><type>block</type><floating>yes</floating><quick>yes</quick><interface>opt3</interface><tagged>vpn</tagged>{ends}</rule>
            <rule><type>pass</type><interface>opt1</interface><tag>vpn</tag>{options}{ends}</rule>"
        );
        office_with("<filter>", &rules)
    };
    let import = with_tagging_rule("");
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert_contains(
        &import,
        &["ingress-interface servers egress-interface cable source 0.0.0.0/0 action drop"],
    );
    assert_eq!(
        import
            .configuration
            .matches(
                "egress-interface cable\n            source 0.0.0.0/0\n            action drop"
            )
            .count(),
        1
    );
    assert_contains(
        &with_tagging_rule("<floating>yes</floating>"),
        &["regardless of 'tagged'"],
    );
}

#[test]
fn list_of_addresses_may_name_interfaces_and_their_addresses() {
    let import = office_with(
        "<network>opt1ip</network>",
        "<network>web,opt1ip,__lan_network</network>",
    );
    assert_contains(
        &import,
        &["destination web destination 198.18.20.1 destination subnet:lan"],
    );
}
