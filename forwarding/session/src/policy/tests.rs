//! Tests of service matching and access control.

use types::Endpoint;

use super::*;

const LAN: Giid = Giid(1);

#[test]
fn service_with_the_longest_prefix_is_selected() {
    let policy = policy_with_services(vec![
        public_service("internet", &["0.0.0.0/0", "::/0"]),
        public_service("site", &["198.51.100.0/24"]),
        public_service("server", &["198.51.100.7/32"]),
        public_service("lab", &["2001:db8:7::/48"]),
    ]);
    for (destination, expected) in [
        ("203.0.113.1", "internet"),
        ("198.51.100.8", "site"),
        ("198.51.100.7", "server"),
        ("2001:db8:7::1", "lab"),
        ("2001:db8:8::1", "internet"),
    ] {
        assert_eq!(
            service_name(&policy, destination, Protocol::TCP, 443),
            Ok(expected),
            "{destination}"
        );
    }
}

#[test]
fn transport_mismatch_falls_back_to_a_service_with_a_shorter_prefix() {
    let policy = policy_with_services(vec![
        public_service("internet", &["0.0.0.0/0"]),
        service_with_transports(
            "web",
            &["198.51.100.0/24"],
            &[(Protocol::TCP, 80..=80), (Protocol::TCP, 443..=443)],
        ),
        service_with_transports("names", &["198.51.100.53/32"], &[(Protocol::UDP, 53..=53)]),
    ]);
    for (destination, protocol, port, expected) in [
        ("198.51.100.53", Protocol::UDP, 53, "names"),
        ("198.51.100.53", Protocol::TCP, 443, "web"),
        ("198.51.100.53", Protocol::UDP, 54, "internet"),
        ("198.51.100.1", Protocol::TCP, 81, "internet"),
        ("198.51.100.1", Protocol::ICMP, 0, "internet"),
    ] {
        assert_eq!(
            service_name(&policy, destination, protocol, port),
            Ok(expected),
            "{destination} {port}"
        );
    }
}

#[test]
fn equal_prefixes_are_ordered_by_port_range_then_by_service_name() {
    let net: &[&str] = &["198.51.100.0/24"];
    let policy = policy_with_services(vec![
        public_service("z-everything", net),
        public_service("everything", net),
        service_with_transports("high-ports", net, &[(Protocol::TCP, 1024..=65_535)]),
        service_with_transports("tcp", net, &[(Protocol::TCP, 0..=65_535)]),
        service_with_transports("proxy", net, &[(Protocol::TCP, 8080..=8080)]),
    ]);
    for (port, expected) in [(8080, "proxy"), (8081, "high-ports"), (22, "tcp")] {
        assert_eq!(
            service_name(&policy, "198.51.100.1", Protocol::TCP, port),
            Ok(expected)
        );
    }
    assert_eq!(
        service_name(&policy, "198.51.100.1", Protocol::UDP, 8080),
        Ok("everything")
    );
}

#[test]
fn icmp_transport_matches_icmpv6_too_and_ignores_the_identifier() {
    let nets: &[&str] = &["0.0.0.0/0", "::/0"];
    let policy = policy_with_services(vec![service_with_transports(
        "ping",
        nets,
        &[(Protocol::ICMP, 0..=0)],
    )]);
    assert_eq!(
        service_name(&policy, "203.0.113.1", Protocol::ICMP, 7),
        Ok("ping")
    );
    assert_eq!(
        service_name(&policy, "2001:db8::1", Protocol::ICMPV6, 7),
        Ok("ping")
    );
    assert_eq!(
        service_name(&policy, "203.0.113.1", Protocol::UDP, 0),
        Err(DropReason::NoService)
    );
}

#[test]
fn destination_without_a_service_is_refused() {
    let none = Policy::default();
    assert_eq!(
        service_name(&none, "203.0.113.1", Protocol::TCP, 80),
        Err(DropReason::NoService)
    );
}

#[test]
fn service_scope_applies_when_no_access_rule_matches() {
    for (default_access, expected) in [
        (DefaultAccess::Public, Ok("s")),
        (DefaultAccess::Private, Err(DropReason::AccessDenied)),
    ] {
        let policy = policy_with_services(vec![ServiceInput {
            default_access,
            ..public_service("s", &["0.0.0.0/0"])
        }]);
        assert_eq!(
            service_name(&policy, "203.0.113.1", Protocol::TCP, 80),
            expected
        );
    }
}

#[test]
fn denial_holds_unless_an_exception_names_its_tenant_and_prefix() {
    let rules = vec![
        access_rule(None, Some("192.0.2.0/24"), false),
        access_rule(None, Some("192.0.2.7/32"), true),
        access_rule(Some("corp"), None, true),
        access_rule(Some("guests.corp"), None, false),
        access_rule(Some("guests.corp"), Some("192.0.2.128/25"), true),
        access_rule(None, Some("198.51.100.0/25"), true),
    ];
    let access = access::ServiceAccessList::new(rules, DefaultAccess::Private);
    for (tenant, source, expected) in [
        (None, "192.0.2.7", true),
        (None, "192.0.2.8", false),
        (None, "198.51.100.1", true),
        (None, "198.51.100.200", false),
        (Some("guests.corp"), "192.0.2.7", false),
        (Some("corp"), "198.51.100.1", true),
        (Some("staff.corp"), "198.51.100.1", true),
        (Some("guests.corp"), "198.51.100.1", false),
        (Some("lobby.guests.corp"), "198.51.100.1", false),
        (Some("guests.corp"), "192.0.2.200", true),
        (Some("staff.corp"), "192.0.2.200", false),
        (Some("othercorp"), "198.51.100.200", false),
    ] {
        let tenant = tenant.map(Name::from);
        let admitted = access.allows_sender(tenant.as_ref(), source.parse().unwrap());
        assert_eq!(admitted, expected, "{tenant:?} at {source}");
    }
}

#[test]
fn deny_wins_between_equal_rules_and_a_wildcard_rule_comes_last() {
    let both = vec![
        access_rule(Some("corp"), None, true),
        access_rule(Some("corp"), None, false),
    ];
    let corp = Name::from("corp");
    let source = "192.0.2.1".parse().unwrap();
    assert!(
        !access::ServiceAccessList::new(both, DefaultAccess::Public)
            .allows_sender(Some(&corp), source)
    );
    let all = vec![
        access_rule(None, None, false),
        access_rule(Some("corp"), None, true),
    ];
    let access = access::ServiceAccessList::new(all, DefaultAccess::Public);
    assert!(access.allows_sender(Some(&corp), source) && !access.allows_sender(None, source));
}

/// Checks that a service's denial is final, so that it cannot be bypassed through a wider service.
#[test]
fn a_refusal_does_not_fall_back_to_a_wider_service() {
    let policy = policy_with_services(vec![
        public_service("internet", &["0.0.0.0/0"]),
        ServiceInput {
            default_access: DefaultAccess::Private,
            ..public_service("vault", &["198.51.100.7/32"])
        },
    ]);
    assert_eq!(
        service_name(&policy, "198.51.100.7", Protocol::TCP, 1),
        Err(DropReason::AccessDenied)
    );
}

#[test]
fn tenant_comes_from_the_interface_or_else_the_longest_member_prefix() {
    let member = |interface, prefix: &str| TenantPrefixInput {
        interface,
        prefix: prefix.parse().unwrap(),
    };
    let tenants = vec![
        TenantInput {
            name: "everyone".into(),
            source_prefixes: vec![member(None, "192.0.2.0/24")],
        },
        TenantInput {
            name: "printers".into(),
            source_prefixes: vec![member(None, "192.0.2.16/28")],
        },
        TenantInput {
            name: "wired".into(),
            source_prefixes: vec![member(Some(LAN), "192.0.2.0/24")],
        },
        TenantInput {
            name: "other".into(),
            source_prefixes: vec![member(Some(Giid(9)), "192.0.2.17/32")],
        },
    ];
    let policy = Policy::new(PolicyInput {
        tenants,
        ..PolicyInput::default()
    });
    let guests = Name::from("guests");
    for (interface, named, source, expected) in [
        (LAN, Some(&guests), "192.0.2.17", Some("guests")),
        (LAN, None, "192.0.2.17", Some("printers")),
        (LAN, None, "192.0.2.99", Some("wired")),
        (Giid(2), None, "192.0.2.99", Some("everyone")),
        (Giid(9), None, "192.0.2.17", Some("other")),
        (LAN, None, "198.51.100.1", None),
    ] {
        let ingress = PolicyIngress {
            interface,
            tenant: named,
        };
        let tenant = policy.tenant(&ingress, source.parse().unwrap());
        assert_eq!(
            tenant.map(Name::as_str),
            expected,
            "{source} on {interface}"
        );
    }
}

#[test]
fn timeouts_come_from_the_narrowest_session_type_else_from_the_protocol() {
    let kind = |name: &str, ports, ms| SessionTypeTimeoutsInput {
        name: name.into(),
        transports: vec![Transport {
            protocol: Protocol::TCP,
            ports,
        }],
        timeouts: Timeouts {
            until_established_ms: 1,
            established_ms: ms,
        },
    };
    let policy = Policy::new(PolicyInput {
        services: vec![public_service("all", &["0.0.0.0/0"])],
        session_types: vec![kind("low", 0..=1023, 20), kind("ssh", 22..=22, 10)],
        ..PolicyInput::default()
    });
    for (protocol, port, expected) in [
        (Protocol::TCP, 22, 10),
        (Protocol::TCP, 80, 20),
        (Protocol::TCP, 8080, 7_440_000),
        (Protocol::UDP, 22, 180_000),
        (Protocol::ICMP, 0, 10_000),
    ] {
        let verdict = classify(&policy, "203.0.113.1", protocol, port).unwrap();
        assert_eq!(
            verdict.timeouts.established_ms, expected,
            "{protocol} {port}"
        );
    }
}

#[test]
fn verdict_has_the_nat_route_and_enforcement_of_its_service() {
    let gateway = "198.51.100.1".parse().unwrap();
    let hop = NextHop {
        interface: Giid(2),
        gateway_v4: Some(gateway),
        dhcp_lease_routes: std::collections::BTreeMap::new(),
        gateway_v6: None,
        pool: None,
    };
    let route = ServiceRouting::ServiceRoutes(ServiceRouteSet {
        routes: vec![ServiceRoute {
            next_hops: Some(vec![hop.clone()]),
            ..ServiceRoute::new("s".into())
        }],
        keeps_host_on_one_path: false,
    });
    let policy = policy_with_services(vec![ServiceInput {
        allows_source_nat: false,
        routing: route.clone(),
        mid_flow_tcp_handling: MidFlowTcpHandling::Allow,
        ..public_service("s", &["0.0.0.0/0"])
    }]);
    let verdict = classify(&policy, "203.0.113.1", Protocol::TCP, 80).unwrap();
    assert_eq!((verdict.allows_source_nat, verdict.tenant), (false, None));
    assert_eq!(verdict.mid_flow_tcp_handling, MidFlowTcpHandling::Allow);
    assert_eq!(verdict.service_routing, &route);
    assert_eq!(
        hop.gateway_or_destination("203.0.113.1".parse().unwrap()),
        IpAddr::V4(gateway)
    );
    let on_link = "2001:db8::1".parse().unwrap();
    assert_eq!(hop.gateway_or_destination(on_link), on_link);
}

fn policy_with_services(services: Vec<ServiceInput>) -> Policy {
    Policy::new(PolicyInput {
        services,
        ..PolicyInput::default()
    })
}

fn public_service(name: &str, prefixes: &[&str]) -> ServiceInput {
    ServiceInput {
        name: name.into(),
        default_access: DefaultAccess::Public,
        prefixes: prefixes
            .iter()
            .map(|prefix| prefix.parse().unwrap())
            .collect(),
        transports: Vec::new(),
        access: Vec::new(),
        allows_source_nat: true,
        routing: ServiceRouting::Fib,
        mid_flow_tcp_handling: MidFlowTcpHandling::Reset,
    }
}

fn service_with_transports(
    name: &str,
    prefixes: &[&str],
    transports: &[(Protocol, std::ops::RangeInclusive<u16>)],
) -> ServiceInput {
    let transports = transports
        .iter()
        .map(|(protocol, ports)| Transport {
            protocol: *protocol,
            ports: ports.clone(),
        })
        .collect();
    ServiceInput {
        transports,
        ..public_service(name, prefixes)
    }
}

fn access_rule(tenant: Option<&str>, prefix: Option<&str>, allow: bool) -> AccessRule {
    AccessRule {
        tenant: tenant.map(Name::from),
        prefix: prefix.map(|prefix| prefix.parse().unwrap()),
        allow,
    }
}

fn service_name<'a>(
    policy: &'a Policy,
    destination: &str,
    protocol: Protocol,
    port: u16,
) -> Result<&'a str, DropReason> {
    classify(policy, destination, protocol, port).map(|verdict| verdict.service.as_str())
}

fn classify<'a>(
    policy: &'a Policy,
    destination: &str,
    protocol: Protocol,
    port: u16,
) -> Result<AllowVerdict<'a>, DropReason> {
    let destination: IpAddr = destination.parse().unwrap();
    let source = match destination {
        IpAddr::V4(_) => [192, 0, 2, 1].into(),
        IpAddr::V6(_) => "2001:db8::9".parse().unwrap(),
    };
    let key = FlowKey {
        src: Endpoint::new(source, 40_000),
        dst: Endpoint::new(destination, port),
        protocol,
    };
    let ingress = PolicyIngress {
        interface: LAN,
        tenant: None,
    };
    classify_and_authorize(policy, &ingress, &key)
}

fn classify_and_authorize<'a>(
    policy: &'a Policy,
    ingress: &PolicyIngress<'a>,
    key: &FlowKey,
) -> Result<AllowVerdict<'a>, DropReason> {
    let selection = policy.classify_flow(ingress, key);
    let flow = Flow {
        ingress: ingress.interface,
        egress: None,
        tenant: selection.tenant,
        key: *key,
        facts: FlowFacts::default(),
    };
    Ok(policy.authorize(selection, (&flow, key.dst), None, || true)?)
}
