//! Tests of the plans of a router with two DHCP uplinks.

use std::net::IpAddr;

use config::valid::LeasedAddress;

use crate::Operational;
use crate::test_support::*;

fn add_routes(lease: &mut LeasedAddress, prefixes: &[&str]) {
    let gateway = lease.gateway;
    let routes = prefixes.iter().map(|it| (it.parse().unwrap(), gateway));
    lease.routes.extend(routes);
}

/// The sorted prefixes of the static routes other than default routes.
fn specific_routes(valid: &Operational) -> Vec<String> {
    let prefixes = first_node(valid).0.static_routes.iter().map(|it| it.prefix);
    let specific = prefixes.filter(|it| it.prefix_len() > 0);
    let mut all: Vec<_> = specific.map(|it| it.to_string()).collect();
    all.sort();
    all
}

#[test]
fn leased_route_neither_leads_into_nor_has_its_gateway_in_another_leased_subnet() {
    let valid = two_uplinks_with_leases("", |one, two| {
        add_routes(one, &["198.51.100.0/25", "198.18.1.0/24"]);
        add_routes(two, &["203.0.113.10/32", "198.18.2.0/24"]);
        let through_two = ("198.18.3.0/24".parse().unwrap(), two.gateway);
        one.routes.extend([through_two]);
    });
    assert_eq!(specific_routes(&valid), ["198.18.1.0/24", "198.18.2.0/24"]);
}

#[test]
fn leased_route_to_an_off_subnet_gateway_is_kept_only_by_the_uplinks_that_use_it() {
    let gateway = "198.18.0.1".parse().ok();
    for (is_shared, expected_count) in [(false, 0), (true, 1)] {
        let valid = two_uplinks_with_leases("", |one, two| {
            two.gateway = gateway;
            if is_shared {
                one.gateway = gateway;
            }
            add_routes(one, &["198.18.0.1/32"]);
        });
        assert_eq!(specific_routes(&valid).len(), expected_count);
    }
}

#[test]
fn gateways_and_server_of_a_lease_are_neither_proxied_nor_announced() {
    let rule = "R nat-rule 5 egress-interface two\nR nat-rule 5 action source-nat\nR nat-rule 5 to-address";
    let pool = "R nat-pool public address-pool 198.51.100.8/29 pool-type dynamic
                R service-route two next-hop a two source-nat-pool public";
    let mapping = "DEVICE lan network-interface lan bidirectional-nat 192.0.2.80/30 remote-ip 198.51.100.8/30";
    for (lines, proxied, conflicts) in [
        (format!("{rule} 198.51.100.10"), &[][..], &[10][..]),
        (format!("{rule} 198.51.100.11"), &[], &[11]),
        (format!("{rule} 198.51.100.12"), &[12], &[]),
        (pool.to_owned(), &[8, 9, 12, 13, 15], &[10, 11, 14]),
        (mapping.to_owned(), &[8, 9], &[10, 11]),
    ] {
        let host = |number: &u8| IpAddr::from([198, 51, 100, *number]);
        let hosts = |numbers: &[u8]| numbers.iter().map(host).collect::<Vec<_>>();
        let plan = compile_first_node(&two_uplinks_with_leases(&lines, |_, two| {
            let router = Some([198, 51, 100, 14].into());
            two.routes.insert("198.18.2.0/24".parse().unwrap(), router);
        }));
        let mut interfaces = plan.interfaces.iter();
        let two = interfaces.find(|it| it.name.as_str() == "two").unwrap();
        let nat = plan.policy.nat();
        let answered = (0..=255).filter(|it| nat.has_proxy_arp_for(two.giid, host(it)));
        assert_eq!(answered.collect::<Vec<_>>(), proxied, "{lines}");
        assert_eq!(two.extra_nat_addresses, hosts(proxied), "{lines}");
        let reported = &nat.interface(two.giid).unwrap().dhcp_provider_conflicts;
        assert_eq!(*reported, hosts(conflicts), "{lines}");
    }
}
