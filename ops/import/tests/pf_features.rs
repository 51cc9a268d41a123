//! Tests of the VPNs and services that the OPNsense and pfSense importers convert.

use import::NoteKind::{NeedsValue, Reachability, Security};
use import::{ImportResult, convert_opnsense, convert_pfsense};

use crate::pf::{OFFICE_DEVICES, office_with};
use crate::{assert_contains, fill_placeholders, note_subjects};

const VPNS: &str = include_str!("../fuzz/seeds/pfsense/vpns");
const SERVICES: &str = include_str!("../fuzz/seeds/opnsense/services");
const DEVICES_AND_NODES: [&str; 4] = ["eth0", "eth1", "198.18.1.2", "198.18.1.3"];

fn vpns_with(old: &str, new: &str) -> ImportResult {
    assert!(VPNS.contains(old), "{old}");
    convert_pfsense(&VPNS.replacen(old, new, 1)).unwrap()
}

fn services_with(old: &str, new: &str) -> ImportResult {
    assert!(SERVICES.contains(old), "{old}");
    convert_opnsense(&SERVICES.replacen(old, new, 1)).unwrap()
}

/// Asserts that `import` needs only device names and node addresses, and contains `expected`.
fn assert_complete(import: &ImportResult, expected: &[&str]) {
    fill_placeholders(import, &DEVICES_AND_NODES);
    assert_contains(import, expected);
    assert!(!format!("{:?}", import.notes).contains("swordfish"));
}

#[test]
fn default_settings_need_only_devices_and_node_addresses() {
    let file = |product, services| {
        format!(
            "<{product}><system><ipv6allow>1</ipv6allow><timeservers>time.example</timeservers></system><interfaces>
            <wan><enable>1</enable><if>em0</if><ipaddr>dhcp</ipaddr><ipaddrv6>dhcp6</ipaddrv6><blockpriv>1</blockpriv><blockbogons>1</blockbogons></wan>
            <lan><enable>1</enable><if>em1</if><ipaddr>198.18.1.1</ipaddr><subnet>24</subnet><ipaddrv6>track6</ipaddrv6>
            <track6-interface>wan</track6-interface><dhcpd6track6allowoverride>1</dhcpd6track6allowoverride></lan>
            </interfaces><unbound><enable>1</enable></unbound>{services}</{product}>"
        )
    };
    let dnsmasq = "<dnsmasq><enable>1</enable><port>53053</port><dhcp><enable_ra>1</enable_ra></dhcp><dhcp_ranges>
        <start_addr>::1000</start_addr><constructor>lan</constructor><ra_mode>slaac</ra_mode></dhcp_ranges></dnsmasq>";
    let radvd = "<dhcpdv6><lan><ramode>assist</ramode></lan></dhcpdv6>";
    for import in [
        convert_opnsense(&file("opnsense", dnsmasq)),
        convert_pfsense(&file("pfsense", radvd)),
    ] {
        assert_complete(
            &import.unwrap(),
            &[
                "built-in private",
                "built-in bogons",
                "router-advertisement true dns-forwarder true ntp-server true",
                "time server time.example",
                "egress-interface wan source 0.0.0.0/0 action source-nat",
            ],
        );
    }
}

#[test]
fn undefined_alias_is_a_set_that_must_be_filled() {
    let import = office_with("<address>site</address>", "<address>branches</address>");
    assert_contains(
        &import,
        &[
            "address-set branches address \"SUPPLY",
            "destination !branches",
        ],
    );
    fill_placeholders(&import, &[&["198.18.0.0/16"][..], &OFFICE_DEVICES].concat());
}

#[test]
fn scheduled_rule_leaves_its_flows_to_later_rules() {
    assert_complete(
        &convert_pfsense(VPNS).unwrap(),
        &[
            "schedule work time-zone Europe/Berlin period \"mon,tue,fri 08:00-17:30\" period \"12-24,01-02 00:00-24:00\"",
            "schedule work action allow",
            "ingress-interface lan source 0.0.0.0/0 action reject",
        ],
    );
    assert_contains(
        &vpns_with("8:00-17:30", "18:00-8:00"),
        &["regardless of the schedule"],
    );
}

#[test]
fn phase_2_entries_become_subnet_pairs_with_their_nat() {
    assert_complete(
        &convert_pfsense(VPNS).unwrap(),
        &[
            "certificate MAMwAQM= private-key MAMCAQA= ca-certificate MAMwAQE= subnet-pair",
            "local-network 198.18.101.0/24 remote-network 198.19.1.0/24",
            "local-network 198.18.102.1/32 remote-network 198.19.2.2/32",
            "bidirectional-nat 198.18.1.0/24 remote-ip 198.18.101.0/24 egress-interface con1",
            "source 198.18.8.0/24 destination 198.19.2.2 action source-nat to-address 198.18.102.1",
            "host-name partner.example.net",
            "ingress-interface con1 ingress-interface mobile",
        ],
    );
}

#[test]
fn mobile_phase_1_becomes_a_server_for_the_eap_users() {
    let import = convert_pfsense(VPNS).unwrap();
    assert_contains(
        &import,
        &[
            "public-address vpn.office.example client-route 198.18.1.0/24 user alice@office.example password swordfish exit exit address 198.18.9.1",
        ],
    );
    let by_certificate = vpns_with("eap-mschapv2", "eap-tls");
    assert_complete(
        &by_certificate,
        &["ca-certificate MAMwAQE= revocation-list MAUGA1UdIw== public-address"],
    );
}

#[test]
fn openvpn_keeps_its_credentials_networks_and_overrides() {
    assert_complete(
        &convert_pfsense(VPNS).unwrap(),
        &[
            "ca-certificate MAMwAQI= ca-certificate MAMwAQE= revocation-list MAUGA1UdIw== admit-unlisted-users true",
            "client-dns-server 198.18.1.53 client-route 198.18.1.0/24",
            "transport tcp listen-port 1195 digest sha512 cipher aes-256-gcm cipher aes-256-cbc",
            "radius secret swordfish port 1812 server 198.18.1.18",
            "user branch address 198.18.8.70 remote-network 198.18.70.0/24",
            "user erin enabled false",
            "remote-port 443 remote-address vpn.example.net ca-certificate MAMwAQE= user-name site password swordfish digest sha1",
            "remote-network 198.18.90.0/24",
            "ingress-interface ovpnc2 ingress-interface ovpns1",
        ],
    );
}

#[test]
fn openvpn_admits_no_local_user_without_a_password() {
    let import = vpns_with("<authmode>Directory", "<authmode>Local Database");
    assert_contains(
        &import,
        &["user carol password \"SUPPLY", "expires 2030-03-31"],
    );
    for absent in [
        "admit-unlisted-users",
        "user admin",
        "user dave",
        "user branch",
    ] {
        assert!(!import.configuration.contains(absent), "{absent}");
    }
}

#[test]
fn openvpn_key_of_the_reverse_direction_has_its_halves_swapped() {
    let (first, second) = ("1".repeat(32), "2".repeat(32));
    let file = [
        format!("{first}\n").repeat(8),
        format!("{second}\n").repeat(8),
    ]
    .concat();
    let with_key = |direction| {
        let key = format!(
            "<StaticKeys><StaticKey uuid=\"k\"><mode>auth</mode><key># key\n{file}</key></StaticKey></StaticKeys>"
        );
        let instance = format!(
            "<tls_key>k</tls_key><tlsauth_keydir>{direction}</tlsauth_keydir></Instance></Instances>{key}"
        );
        services_with("</Instance></Instances>", &instance)
    };
    let key = |one: &str, other: &str| {
        format!(
            "tls-key {}{} tls-key-mode auth",
            one.repeat(8),
            other.repeat(8)
        )
    };
    assert_complete(&with_key("0"), &[&key(&first, &second)]);
    assert_contains(&with_key("1"), &[&key(&second, &first)]);
}

#[test]
fn lost_protections_of_tunnels_need_a_decision() {
    for (old, new) in [
        ("<dev_mode>tun", "<dev_mode>tap"),
        ("<route_no_pull>yes", "<route_no_pull>"),
        ("<crlref>revoked", "<crlref>missing"),
        ("<type>radius", "<type>ldap"),
        ("<digest>", "<ocspcheck>yes</ocspcheck><digest>"),
        ("eap-mschapv2", "xauth_psk_server"),
    ] {
        let import = vpns_with(old, new);
        assert!(
            note_subjects(&import, NeedsValue).len() > DEVICES_AND_NODES.len(),
            "{new}"
        );
    }
}

#[test]
fn opnsense_rules_of_the_current_model_keep_their_meaning() {
    assert_complete(
        &convert_opnsense(SERVICES).unwrap(),
        &[
            "service-route lan-via-cable priority 2",
            "egress-interface wan source router protocol tcp destination-port 25 action drop",
            "ingress-interface lan egress-interface media",
            "ingress-interface wan destination 198.18.1.80 protocol tcp destination-port 8443 action allow",
            "server-port 8443 scope rules tenant wan",
        ],
    );
}

#[test]
fn opnsense_services_keep_their_settings() {
    let import = convert_opnsense(SERVICES).unwrap();
    assert_contains(
        &import,
        &[
            "dns dnssec true",
            "tls-server 198.19.53.53 host-name dns.example.net port 853",
            "domain ads.example exception good.example interface media url https://hagezi-mirror.dnsbunker.org/wildcard/pro.txt",
            "exception good.example interface media url https://lists.example.net/ads",
            "domain lab.example exit",
            "record shop.office.example address 198.18.1.80",
            "port 1900 interface lan interface media multicast-group 239.255.255.250",
            "mdns-relay relay-2",
            "dhcp-relay 198.18.1.67",
            "link-local-address fe80::1",
            "preference high",
            "dynamic-dns office.example.net ipv6 false dyndns2 url https://update.example.net user site",
        ],
    );
    assert!(!import.configuration.contains("198.19.53.54"));
    assert_eq!(
        note_subjects(&import, Reachability),
        ["OPNsense radvd entries"]
    );
}

#[test]
fn opnsense_connections_and_instances_become_tunnels() {
    assert_contains(
        &convert_opnsense(SERVICES).unwrap(),
        &[
            "local-network 198.18.1.0/24 remote-network 198.19.1.0/24",
            "local-network 198.18.2.0/24 remote-network 198.19.1.0/24",
            "admit-unlisted-users true ca-certificate MAMwAQE= client-dns-server 198.18.1.53 public-address vpn.office.example exit",
            "ca-certificate MAMwAQE= admit-unlisted-users true digest sha1",
            "user erin enabled false",
        ],
    );
}

#[test]
fn frr_filters_become_policies_or_must_be_supplied() {
    assert_contains(
        &convert_opnsense(SERVICES).unwrap(),
        &[
            "neighbor 203.0.113.10 neighbor-as 64510 inbound-policy in outbound-policy out bfd",
            "statement 1 permission deny match 198.18.0.0/16 from 20 up-to 32 exit exit statement 2 permission allow match 0.0.0.0/0 up-to 32",
            "match 198.18.1.0/24 exit set prepend 2",
            "area 0.0.0.0 interface a media cost 5 authentication-type md5",
            "redistribute static",
        ],
    );
    for (old, new) in [
        ("<match2>p3", "<match2>p1"),
        ("prepend 64500", "prepend 64999"),
    ] {
        assert_contains(&services_with(old, new), &["outbound-policy \"SUPPLY"]);
    }
    let reflector = services_with("<rrclient>0", "<rrclient>1");
    assert!(
        note_subjects(&reflector, Reachability)
            .iter()
            .any(|it| it.ends_with("rrclient"))
    );
}

#[test]
fn pfsense_resolver_and_dhcp_options_are_kept() {
    let import = office_with("<dnssec/>", "<forward_tls_upstream/>");
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert_contains(&import, &["dns tls-server 198.19.53.53"]);
    let option = "<numberoptions><item><number>66</number><type>text</type><value>Ym9vdA==</value></item></numberoptions><range>";
    let import = office_with("<range>", option);
    fill_placeholders(&import, &OFFICE_DEVICES);
    assert_contains(&import, &["custom 66 encoded-type string value boot"]);
}

#[test]
fn lost_services_are_ranked_by_their_effect() {
    for (section, kind, subject) in [
        (
            "<igmpproxy><igmpentry><ifname>lan</ifname></igmpentry></igmpproxy>",
            Reachability,
            "igmpproxy igmpentry",
        ),
        (
            "<dyndnses><dyndns><enable/><type>other</type></dyndns></dyndnses>",
            Reachability,
            "dyndnses dyndns",
        ),
        ("<syslog><enable/></syslog>", Security, "syslog enable"),
    ] {
        let import = office_with("<snmpd>", &format!("{section}<snmpd>"));
        assert!(note_subjects(&import, kind).contains(&subject), "{subject}");
    }
}
