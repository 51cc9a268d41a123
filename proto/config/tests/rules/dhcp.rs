//! Rules for DHCP and the DNS forwarder, and the effect of a lease.

use config::valid::{ForwardingMethod, LeasedAddress, Origin, UplinkLeases};
use types::Giid;

use super::support::TestConfig;

/// The baseline site with a DHCP pool and `lines` on the LAN interface of both nodes. `S` in a line abbreviates the
/// DHCP server's path.
fn dhcp_site(lines: &str) -> TestConfig {
    let mut site = TestConfig::baseline();
    for line in lines
        .split("; ")
        .chain(["S address-pool 192.0.2.100 end-address 192.0.2.199"])
    {
        let line = line.replace("S ", "address 192.0.2.1 host-service dhcp-server ");
        for node in ["A", "B"] {
            site = site.with_line(&format!(
                "{node} device-interface lan network-interface lan {line}"
            ));
        }
    }
    site
}

#[test]
fn conflicting_dhcp_settings_are_rejected_with_their_position() {
    for (lines, reason) in [
        (
            "S address-pool 192.0.2.50 end-address 192.0.2.100",
            "overlaps",
        ),
        (
            "S address-pool 192.0.2.3 end-address 192.0.2.9",
            "contains 192.0.2.3",
        ),
        (
            "S address-pool 192.0.2.9 end-address 192.0.2.8",
            "below the start",
        ),
        (
            "S address-pool 192.0.2.200 end-address 192.0.2.255",
            "not a host address",
        ),
        (
            "S static-assignment 192.0.2.2 client-identifier a",
            "has this address",
        ),
        (
            "S static-assignment 192.0.2.9 domain-name a",
            "identify one host",
        ),
        (
            "S static-assignment 192.0.2.8 client-identifier ab; S static-assignment 192.0.2.9 client-identifier 61:62",
            "same host",
        ),
        ("S router 203.0.113.9", "not a host address"),
        ("S ntp-server 2001:db8::1", "not the IPv4 address"),
        ("S next-server 2001:db8::1", "not the IPv4 address"),
        (&format!("S boot-file {}", "é".repeat(64)), "1 to 127 bytes"),
        ("S custom 51 value 1", "sets this option"),
        (
            "S custom 224 value 256; S custom 224 encoded-type uint8",
            "not of type",
        ),
        ("S access-policy lan permission allow", "does not apply"),
        (
            "address 192.0.2.1 host-service ssh max-lease-time 60",
            "does not apply",
        ),
        (
            "dns-forwarder true; host-service dns enabled true",
            "port 53",
        ),
        ("dhcp-relay 203.0.113.10", "server or relay"),
        ("dhcp v4", "also has an IPv4 address"),
    ] {
        let problems = dhcp_site(lines).validate().unwrap_err();
        assert!(
            problems
                .iter()
                .filter(|it| it.is_error())
                .all(|it| it.reason.contains(reason) && it.at.is_some()),
            "{lines}: {problems:?}"
        );
    }
}

#[test]
fn own_address_is_rejected_as_an_upstream_resolver() {
    TestConfig::baseline()
        .with_line("R dns server 192.0.2.1")
        .assert_errors(&[(" dns server", "another host")]);
}

#[test]
fn pool_boot_file_overrides_the_servers_per_client_type_boot_files() {
    let valid = dhcp_site("S next-server 192.0.2.9; S boot-client bios boot-file outer; S address-pool 192.0.2.100 boot-file inner").assert_valid();
    let mut interfaces = valid.routers()[0].all_interfaces();
    let server = interfaces.find_map(|it| it.dhcp.server()).unwrap();
    let [outer, inner] = [9, 100].map(|last| server.options_for([192, 0, 2, last].into()));
    assert_eq!(
        (outer.boot_file, outer.boot_file_by_client_type.len()),
        (None, 1)
    );
    assert_eq!(
        (
            inner.boot_file.as_deref(),
            inner.boot_file_by_client_type.len()
        ),
        (Some("inner"), 0)
    );
    assert_eq!(inner.next_server, Some([192, 0, 2, 9].into()));
}

#[test]
fn static_assignment_inherits_options_from_pool_and_server() {
    let valid = dhcp_site("S domain-name all; S interface-mtu 1400; S address-pool 192.0.2.100 domain-name pool; S address-pool 192.0.2.100 static-assignment 192.0.2.9 client-identifier a").assert_valid();
    let server = valid.routers()[0]
        .all_interfaces()
        .find_map(|it| it.dhcp.server())
        .unwrap();
    let options = server.options_for([192, 0, 2, 9].into());
    assert_eq!(
        (options.domain_name, options.mtu),
        (Some("pool".into()), Some(1_400))
    );
}

#[test]
fn lease_supplies_address_routes_and_resolvers_unless_subnets_overlap() {
    let mut site = TestConfig::baseline().with_lines_replaced(
        "R service-route internet use-learned-routes",
        "R service-route internet next-hop a wan interface wan",
    );
    for node in ["A", "B"] {
        let wan = format!("{node} device-interface wan network-interface wan");
        site = site.with_lines_replaced(&format!("{wan} address"), &format!("{wan} dhcp v4"));
    }
    let (valid, gateway) = (site.assert_valid(), [203, 0, 113, 10].into());
    let with = |address: &str| {
        let lease = LeasedAddress {
            address: address.parse().unwrap(),
            gateway: Some(gateway),
            resolvers: vec![gateway, gateway],
            ..LeasedAddress::default()
        };
        valid.routers()[0].with_leases(&UplinkLeases::of_dhcp([(Giid(2), lease)]))
    };
    assert_eq!(with("192.0.2.200/25"), valid.routers()[0]);
    let router = with("203.0.113.50/24");
    assert!(router.all_interfaces().all(|it| it.addresses.len() == 1));
    assert_eq!(router.upstream_dns_servers, [gateway]);
    assert_eq!(router.static_routes[0].prefix.to_string(), "0.0.0.0/0");
    assert_eq!(router.static_routes[0].origin, Origin::Leased);
    assert!(
        matches!(&router.service_routes[0].forwarding_method, ForwardingMethod::NextHops(hops) if hops.iter().all(|it| it.gateway_v4 == Some(gateway)))
    );
}
