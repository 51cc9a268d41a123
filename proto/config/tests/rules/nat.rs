//! Validation of port forwards, 1:1 NAT, NAT pools and several routes for one service.

use super::support::TestConfig;

/// The baseline site with a port forward, a 1:1 NAT mapping, a NAT pool, a probed route and the `;`-separated lines in
/// `more`.
fn nat_site(more: &str) -> TestConfig {
    let base = "authority service web address 203.0.113.1; authority service web scope public;
        authority service web transport tcp port-range 80 end-port 89;
        R service-route web service-name web; R service-route web nat-target 192.0.2.80;
        LAN bidirectional-nat 192.0.2.32/30 remote-ip 203.0.113.32/30;
        R nat-pool p address-pool 203.0.113.16/30;
        authority service far address 198.18.0.0/15; authority service far scope public;
        R service-route far service-name far; R service-route far next-hop a wan source-nat-pool p;
        R service-route far next-hop a wan gateway-ip 203.0.113.254;
        R icmp-probe-profile q probe-address 198.18.0.1;
        R service-route far reachability-detection probe q icmp-probe-profile q;";
    let lines = base
        .split(';')
        .chain(more.split(';'))
        .map(str::trim)
        .filter(|it| !it.is_empty());
    lines.fold(TestConfig::baseline(), |site, line| {
        match line.strip_prefix("LAN ") {
            Some(rest) => site.with_line_on_both_nodes(&format!(
                "device-interface lan network-interface lan {rest}"
            )),
            None => site.with_line(line),
        }
    })
}

fn port_forward_lines(name: &str, public: &str, ports: &str) -> String {
    format!(
        "authority service {name} {public}; authority service {name} scope public; authority service {name} transport tcp {ports};
        R service-route {name} service-name {name}; R service-route {name} nat-target 192.0.2.81;"
    )
}

#[track_caller]
fn assert_rejected(more: &str, reason: &str) {
    let found = nat_site(more).validate().unwrap_err();
    assert!(
        found
            .iter()
            .any(|it| it.is_error() && it.at.is_some() && it.reason.contains(reason)),
        "{found:#?}"
    );
}

#[test]
fn a_thousand_disjoint_port_forwards_and_a_catch_all_forward_are_valid() {
    let many: String = (90..1090)
        .map(|port| {
            port_forward_lines(
                &format!("f{port}"),
                "interface-address wan",
                &format!("port-range {port}"),
            )
        })
        .collect();
    nat_site(&(many + &port_forward_lines("rest", "address 203.0.113.1", ""))).assert_valid();
}

#[test]
fn port_forward_conflict_error_names_the_conflicting_line() {
    for (public, ports, reason) in [
        (
            "address 203.0.113.1",
            "port-range 89 end-port 95",
            "service web (line 39) forwards port 89",
        ),
        (
            "interface-address wan",
            "port-range 85",
            "service web (line 39) forwards port 85",
        ),
        (
            "address 203.0.113.33",
            "",
            "bidirectional-nat 192.0.2.32/30 (line",
        ),
        ("address 203.0.113.2", "", "a utility address"),
        (
            "address 2001:db8::1",
            "",
            "no nat-target has the address family",
        ),
        (
            "interface-address nowhere",
            "",
            "no network-interface of this name",
        ),
    ] {
        assert_rejected(&port_forward_lines("x", public, ports), reason);
    }
}

#[test]
fn dnat_address_must_be_another_host_and_dnat_port_needs_service_ports() {
    for target in ["192.0.2.1", "192.0.2.255", "0.0.0.0", "233.252.0.1"] {
        assert_rejected(
            &format!("R service-route x service-name web; R service-route x nat-target {target}"),
            "not the address of another host",
        );
    }
    assert_rejected("R service-route far port-target 80", "need a nat-target");
    assert_rejected(
        "R service-route web port-target 80; authority service web transport icmp",
        "protocols without ports",
    );
}

#[test]
fn overlapping_nat_pools_and_mappings_are_rejected() {
    assert_rejected(
        "R nat-pool x address-pool 203.0.113.16/28",
        "of address-pool 203.0.113.16/30 (line",
    );
    assert_rejected(
        "R nat-pool x address-pool 203.0.113.1",
        "an interface address",
    );
    assert_rejected(
        "R nat-pool x address-pool 203.0.113.0/30 pool-type dynamic",
        "a utility address",
    );
    assert_rejected(
        "R nat-pool x address-pool 2001:db8::/32 pool-type dynamic",
        "more than 256 addresses",
    );
    assert_rejected(
        "LAN bidirectional-nat 192.0.2.77 remote-ip 192.0.2.77",
        "equals the local address",
    );
    assert_rejected(
        "R nat-pool x address-pool 0.0.0.0/0",
        "not routable unicast",
    );
    assert_rejected(
        "R nat-pool p address-pool 203.0.113.20",
        "serves all other tenants already",
    );
    assert_rejected(
        "LAN egress-source-nat-pool p; LAN source-nat true",
        "has source-nat already",
    );
    assert_rejected("LAN egress-source-nat-pool x", "there is no nat-pool");
    for (local, remote, reason) in [
        (33, "40", "overlaps 192.0.2.32/30"),
        (40, "35", "overlaps 203.0.113.32/30"),
        (40, "17", "of address-pool"),
        (40, "40/30", "in length"),
    ] {
        assert_rejected(
            &format!("LAN bidirectional-nat 192.0.2.{local} remote-ip 203.0.113.{remote}"),
            reason,
        );
    }
}

#[test]
fn ineffective_route_weights_priorities_and_probes_are_rejected() {
    assert_rejected(
        "R service-route internet weight 2",
        "needs a route with a next-hop",
    );
    assert_rejected(
        "R service-route far priority 1; R service-route far vector v",
        "has a priority already",
    );
    assert_rejected("R service-route far tenant x", "there is no tenant");
    assert_rejected(
        "R service-route web reachability-detection hold-down 1",
        "it has no probe",
    );
    let probe = "R service-route far reachability-detection probe x icmp-probe-profile x";
    assert_rejected(probe, "there is no icmp-probe-profile");
    assert_rejected(
        &format!("{probe}; R icmp-probe-profile x probe-address 2001:db8::1"),
        "address family",
    );
}

#[test]
fn service_may_have_a_second_route() {
    let mut site = TestConfig::baseline().without_lines_starting("R service-route internet");
    for name in ["one", "two"] {
        for line in [
            "service-name internet",
            "next-hop a wan gateway-ip 203.0.113.254",
            "next-hop b wan gateway-ip 203.0.113.254",
        ] {
            site = site.with_line(&format!("R service-route {name} {line}"));
        }
    }
    site.assert_valid();
}

#[test]
fn nat_rules_are_sorted_by_number() {
    let site = nat_site(
        "R nat-rule 20 action source-nat; R nat-rule 20 egress-interface wan; R nat-rule 20 to-address 203.0.113.1;
        R nat-rule 5 action redirect; R nat-rule 5 destination-port 53; R nat-rule 5 tenant lan;
        R nat-rule 7 action no-nat; R nat-rule 7 enabled false",
    );
    let valid = site.assert_valid();
    let numbers: Vec<_> = valid.routers()[0]
        .nat_rules
        .iter()
        .map(|it| it.number)
        .collect();
    assert_eq!(numbers, [5, 20]);
}

#[test]
fn nat_address_that_is_a_gateway_names_the_next_hop_as_written() {
    assert_rejected(
        "R service-route other service-name far; R service-route other next-hop a wan gateway-ip 203.0.113.253;
        R nat-rule 1 action source-nat;
        R nat-rule 1 egress-interface wan; R nat-rule 1 to-address 203.0.113.253",
        "it is a gateway: see next-hop a (line",
    );
}

#[test]
fn nat_rules_with_unusable_settings_are_rejected() {
    let snat = "action source-nat, egress-interface wan";
    let dnat = "action destination-nat, ingress-interface wan";
    let dns = "action redirect, destination-port 53";
    for (base, more, reason) in [
        (
            "action source-nat",
            "egress-interface !lan",
            "must name the interfaces",
        ),
        ("action redirect", "protocol udp", "must name the ports"),
        (
            "action no-nat",
            "port-mode static",
            "only to action source-nat",
        ),
        (dns, "egress-interface wan", "before the flow is routed"),
        (dns, "to-address 192.0.2.1", "only to action source-nat"),
        (dns, "protocol gre", "only tcp and udp"),
        (dnat, "protocol tcp", "must name a host"),
        (dnat, "to-address 192.0.2.1", "the router's address"),
        (dnat, "to-address 224.0.0.1", "not routable"),
        (
            "action destination-nat, to-address 192.0.2.80",
            "to-port 80",
            "must name the ports",
        ),
        (snat, "to-port 53", "only to action redirect"),
        (snat, "source missing", "no address-set"),
        (snat, "to-address 224.0.0.1", "not routable"),
        (snat, "to-address 192.0.2.1", "not on wan"),
        (snat, "to-address 203.0.113.2", "a utility address"),
        (snat, "to-address 203.0.113.254", "a gateway"),
    ] {
        let settings = base.split(", ").chain([more]);
        let lines: Vec<_> = settings.map(|it| format!("R nat-rule 1 {it}")).collect();
        assert_rejected(&lines.join(";"), reason);
    }
    assert_rejected(
        "R nat-pool p address-pool 203.0.113.16/30 pool-type dynamic; R nat-rule 1 action source-nat;
        R nat-rule 1 egress-interface lan; R nat-rule 1 to-address 203.0.113.17",
        "lan has no source NAT",
    );
}
