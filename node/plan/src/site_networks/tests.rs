//! Tests of the private destinations of a router with two DHCP uplinks.

use config::valid::LeasedAddress;

use super::*;
use crate::Operational;
use crate::test_support::{compile_first_node, first_node, two_uplinks_with_leases};

const TUNNEL: &str = "\
R tunnel cloud ipsec remote-address 203.0.113.7
R tunnel cloud ipsec pre-shared-key a-key-for-the-tests-of-plans
R tunnel cloud remote-network 198.19.8.0/24
";
const PEER: &str = "\
security sites name sites
R private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=
R peer hub public-key pa6DZm35C/2QhwzjrjnRWrFd1BPs+4KBpqz+Bd6T40A=
DEVICE one network-interface one inter-router-security sites
DEVICE one network-interface one adjacency 198.18.200.9 hub
";
const SERVICE: &str = "\
service far access-policy lan permission allow
R service-route far service-name far
R service-route far peer hub
";

fn config_with(parts: &[&str]) -> Operational {
    two_uplinks_with_leases(&parts.concat(), |_, _| {})
}

fn contains(set: &RangeSet, address: &str) -> bool {
    set.contains(address_key(address.parse().unwrap()))
}

#[track_caller]
fn assert_private(valid: &Operational, private: &str, public: &str) {
    let networks = compile_first_node(valid).site_networks;
    for (addresses, expected) in [(private, true), (public, false)] {
        for address in addresses.split_whitespace() {
            assert_eq!(contains(&networks.private, address), expected, "{address}");
        }
    }
}

fn lease_of(network: &str) -> impl FnOnce(&mut LeasedAddress, &mut LeasedAddress) {
    move |one, _| {
        let modem = format!("{network}.1").parse().unwrap();
        one.address = format!("{network}.100/24").parse().unwrap();
        (one.gateway, one.resolvers) = (Some(modem), vec![modem]);
    }
}

#[test]
fn disabled_parts_stay_private() {
    let disabled = "\
service far address 198.19.0.0/24
service far enabled false
R tunnel cloud enabled false
DEVICE lab interface-name lab0
DEVICE lab enabled false
DEVICE lab network-interface lab address 198.19.30.1 prefix-length 24
R peer hub prefix 198.19.1.0/24
R routing default-instance static-route 198.19.40.0/24 1 next-hop 192.0.2.9
";
    assert_private(
        &config_with(&[TUNNEL, PEER, SERVICE, disabled]),
        "192.0.2.9 198.19.0.9 198.19.1.9 198.19.8.9 198.19.30.9 198.19.40.9",
        "198.19.2.9 203.0.113.9 198.51.100.9",
    );
}

#[test]
fn only_a_longer_static_route_places_a_part_on_an_uplink() {
    for (distance, private, public) in [
        (5, "198.19.8.9", "198.19.8.129"),
        (210, "198.19.8.9 198.19.8.129", ""),
    ] {
        let route = |prefix| {
            format!(
                "R routing default-instance static-route {prefix} {distance} next-hop-interface a one\n"
            )
        };
        let routes = [route("198.19.8.0/24"), route("198.19.8.128/25")].concat();
        assert_private(&config_with(&[TUNNEL, &routes]), private, public);
    }
    let leased = two_uplinks_with_leases(TUNNEL, |one, _| {
        one.routes
            .insert("198.19.8.128/25".parse().unwrap(), one.gateway);
    });
    assert_private(&leased, "198.19.8.129", "");
}

#[test]
fn lease_in_a_private_network_takes_no_address_and_is_reported() {
    let valid = two_uplinks_with_leases(TUNNEL, lease_of("198.19.8"));
    assert_private(&valid, "198.19.8.1 198.19.8.10", "");
    let plan = compile_first_node(&valid);
    let resolvers = plan.interfaces.iter().flat_map(|it| &it.dhcp_dns_resolvers);
    assert_eq!(
        resolvers.map(ToString::to_string).collect::<Vec<_>>(),
        ["198.51.100.53"]
    );
    let collisions = Site::new(valid.committed(), first_node(&valid).0).lease_collisions();
    let [(uplink, _, network)] = collisions.as_slice() else {
        panic!("{collisions:?}");
    };
    assert_eq!(
        (uplink.as_str(), network.owner.as_str()),
        ("one", "tunnel cloud")
    );
}

#[test]
fn modem_in_the_ranges_of_future_sites_keeps_its_resolver() {
    let ranges = "\
R peer hub prefix 10.0.0.0/8
R peer hub prefix 192.168.0.0/16
service far address 10.0.0.0/8
service far address 192.168.0.0/24
";
    let valid = two_uplinks_with_leases(&[PEER, SERVICE, ranges].concat(), lease_of("192.168.0"));
    assert_private(&valid, "10.1.1.1 192.168.0.1", "192.168.1.1");
    assert!(
        Site::new(valid.committed(), first_node(&valid).0)
            .lease_collisions()
            .is_empty()
    );
    let plan = compile_first_node(&valid);
    assert_eq!(
        plan.interfaces
            .iter()
            .flat_map(|it| &it.dhcp_dns_resolvers)
            .count(),
        2
    );
}

#[test]
fn services_are_encrypted_for_key_pairs_unless_they_opt_out() {
    let is_encrypted = |parts: &[&str]| {
        let plan = compile_first_node(&config_with(parts)).svr_peers;
        plan.key_pair_services.contains(&Name::from("far"))
    };
    let address = "service far address 198.19.0.0/24\n";
    assert!(is_encrypted(&[PEER, SERVICE, address]));
    assert!(!is_encrypted(&[
        PEER,
        SERVICE,
        address,
        "service far peer-encryption false\n"
    ]));
}

#[test]
fn clients_of_a_peer_without_prefixes_may_have_any_address() {
    let servers = "\
service files address 192.0.2.0/24
R service-route files service-name files
R service-route files use-learned-routes true
";
    let may_be_client = |parts: &[&str], address| {
        let networks = compile_first_node(&config_with(parts)).site_networks;
        contains(networks.peer_clients.as_ref().unwrap(), address)
    };
    assert!(may_be_client(&[PEER, servers], "198.18.7.9"));
    let described = [PEER, servers, "R peer hub prefix 198.19.1.0/24\n"];
    assert!(may_be_client(&described, "198.19.1.9") && !may_be_client(&described, "198.18.7.9"));
}
