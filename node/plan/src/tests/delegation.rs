//! Tests of the plans of the dual-stack example, as its prefix comes, changes and goes.

use config::valid::{DnsRecord, Node, Router};
use forwarding::model::plan::Topology;
use types::MacAddr;
use wire::build::RouterAdvertisement;

use crate::Operational;
use crate::redundancy::DevicesByInterface;
use crate::router_advertisements;
use crate::routes::ConfiguredRouting;
use crate::test_support::*;
use crate::virtual_routers;

fn guest_advertisement(valid: &Operational, has_uplink: bool) -> RouterAdvertisement {
    let (router, node) = first_node(valid);
    let topology = Topology::new(compile_first_node(valid), &[MacAddr::ZERO; 3]);
    let plans = router_advertisements::compile(router, node, &topology, has_uplink);
    plans[&interface(valid, "guest").giid].advertisement.clone()
}

fn option_texts(contents: &RouterAdvertisement) -> Vec<String> {
    let prefixes = contents.prefixes.iter().map(|it| {
        format!(
            "prefix {} {} {}",
            it.network, it.preferred_lifetime_s, it.valid_lifetime_s
        )
    });
    let routes = contents
        .routes
        .iter()
        .map(|it| format!("route {}/{} {}", it.network, it.length, it.lifetime_s));
    let servers = contents
        .dns_servers
        .iter()
        .map(|it| format!("dns {} {}", it.0, it.1));
    prefixes.chain(routes).chain(servers).collect()
}

#[test]
fn subnet_that_does_not_fit_or_is_in_use_has_a_fault_and_no_address() {
    let valid = dual_stack(&["TRUNK staff address 2001:db8:100:1::9 prefix-length 64"]);
    for (prefix, fault) in [
        ("2001:db8:100::/64", "does not fit"),
        (OLD_PREFIX, "in use on staff"),
    ] {
        let valid = with_prefix(&valid, Some(prefix), &[]);
        assert!(
            interface(&valid, "staff").is_delegated_address("2001:db8:100::1".parse().unwrap())
        );
        let guest = interface(&valid, "guest");
        assert_eq!(guest.addresses, []);
        assert!(
            guest.delegated_subnets[0]
                .fault
                .as_ref()
                .unwrap()
                .to_string()
                .contains(fault)
        );
    }
}

#[test]
fn advertisement_withdraws_the_stale_prefix_and_has_a_default_route_only_with_a_prefix_and_an_uplink()
 {
    let valid = with_prefix(&dual_stack(&[]), Some(NEW_PREFIX), &[OLD_PREFIX]);
    let contents = guest_advertisement(&valid, true);
    assert_eq!(
        option_texts(&contents),
        [
            "prefix 2001:db8:200:1:: 2700 5400",
            "prefix 2001:db8:100:1:: 0 0",
            "route 2001:db8:200::/56 5400",
            "route 2001:db8:100::/56 0",
            "dns 2001:db8:200:1::1 1800",
            "dns 2001:db8:100:1::1 0",
        ]
    );
    assert_eq!(contents.router_lifetime_s, 1_800);
    assert_eq!(guest_advertisement(&valid, false).router_lifetime_s, 0);
    let lost = guest_advertisement(&with_prefix(&dual_stack(&[]), None, &[OLD_PREFIX]), true);
    assert_eq!((lost.router_lifetime_s, lost.prefixes.len()), (0, 1));
}

#[test]
fn part_of_a_stale_prefix_that_is_delegated_again_is_not_stale() {
    let valid = with_prefix(&dual_stack(&[]), Some("2001:db8:100::/60"), &[OLD_PREFIX]);
    let policy = compile_first_node(&valid).policy;
    let is_stale = |ip: &str| policy.is_stale_address(ip.parse().unwrap());
    assert_eq!(
        ["2001:db8:100:1::9", "2001:db8:100:10::9"].map(is_stale),
        [false, true]
    );
    assert_eq!(guest_advertisement(&valid, true).prefixes.len(), 1);
}

#[test]
fn prefix_changes_neither_vrrp_advertisements_nor_the_interfaces_of_frr() {
    let valid = dual_stack(&[
        "router pair routing default-instance routing-protocol bgp local-as 64512",
        "router pair routing default-instance router-id 192.0.2.1",
        "router pair routing default-instance routing-protocol bgp neighbor 203.0.113.10 neighbor-as 64513",
    ]);
    let summary = |(router, node): (&Router, &Node)| {
        let members = virtual_routers::compile_for_device(
            &node.device_interfaces[0],
            None,
            &DevicesByInterface::new(),
        );
        let members: Vec<_> = members
            .into_iter()
            .map(|it| (it.giid, it.advertises, it.addresses))
            .collect();
        (members, ConfiguredRouting::of(router, node).punt_interfaces)
    };
    let before = summary(first_node(&valid));
    assert_eq!((before.0.len(), before.1.len()), (2, 3));
    assert_eq!(
        summary(first_node(&with_prefix(
            &valid,
            Some(NEW_PREFIX),
            &[OLD_PREFIX]
        ))),
        before
    );
}

#[test]
fn dns_records_and_advertised_resolvers_follow_the_prefix() {
    let valid =
        dual_stack(&["TRUNK guest router-advertisement-options dns-server subnet:staff::53"]);
    let records = |router: &Router| router.dns.records["www.office.example"].clone();
    assert_eq!(records(first_node(&valid).0), []);
    let valid = with_prefix(&valid, Some(NEW_PREFIX), &[OLD_PREFIX]);
    assert_eq!(
        records(first_node(&valid).0),
        [DnsRecord::Address("2001:db8:200::80".parse().unwrap())]
    );
    assert_eq!(
        guest_advertisement(&valid, true).dns_servers,
        [("2001:db8:200::53".parse().unwrap(), 1_800)]
    );
}

#[test]
fn uplink_translates_the_other_subnets_of_a_lan_but_not_its_own() {
    let valid = dual_stack(&[
        "TRUNK staff address 2001:db8:10::1 prefix-length 64",
        "TRUNK guest address 2001:db8:30::1 prefix-length 64",
        "TRUNK guest delegated-subnet wan translate-only true",
    ]);
    let policy = compile_first_node(&with_prefix(&valid, Some(NEW_PREFIX), &[])).policy;
    let [staff, guest, wan] = ["staff", "guest", "wan"].map(|it| interface(&valid, it).giid);
    let ip = |text: &str| text.parse().unwrap();
    for (from, to, source, public) in [
        (staff, wan, "2001:db8:10::9", Some("2001:db8:200::9")),
        (guest, wan, "2001:db8:30::9", Some("2001:db8:200:1::9")),
        (staff, wan, "2001:db8:200::9", None),
        (staff, guest, "2001:db8:10::9", None),
        (guest, wan, "2001:db8:10::9", None),
    ] {
        assert_eq!(
            policy.nat().to_public_address(from, to, ip(source)),
            public.map(ip)
        );
    }
    assert_eq!(policy.nat().to_inside_address(ip("2001:db8:200::9")), None);
    assert_eq!(
        policy.nat().to_inside_address(ip("2001:db8:200:1::9")),
        Some((guest, ip("2001:db8:30::9")))
    );
}
