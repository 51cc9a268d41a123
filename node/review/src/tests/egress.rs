//! Commits that leave open whether traffic may use an uplink, and what such a stored configuration does.

use config::valid::{LeasedAddress, UplinkLeases};

use super::{lease_conflicts, office_config_with, review_config};

const TUNNEL: [&str; 3] = [
    "router pair tunnel vpn wireguard private-key 4P/qk4Bu7mtiNW11mByi54YNWMWbc9qDpPZ7/u+OzmY=",
    "router pair tunnel vpn wireguard peer hub public-key rbff7w2HawX3cRNhJ0Ooz9BlQ+orggYWEUc0FUk7eRA=",
    "router pair tunnel vpn wireguard peer hub allowed-ip 0.0.0.0/0",
];
const DEFAULT_ROUTE: &str = "router pair tunnel vpn remote-network 0.0.0.0/0";
const REMOTE_NETWORK: &str = "router pair tunnel vpn remote-network 198.18.5.0/24";
const DIRECT: [&str; 2] = [
    "router pair service-route fibre direct true",
    "router pair service-route cable direct true",
];
const TUNNEL_ROUTE: [&str; 2] = [
    "router pair service-route vpn service-name internet",
    "router pair service-route vpn next-hop a vpn",
];
const TUNNEL_FIRST: &str = "router pair service-route vpn priority 1";

/// The problems of the office, which has two uplinks, with a tunnel and the edits `lines`.
fn problems_with(lines: &[&str]) -> Vec<String> {
    let valid = office_config_with(&[&TUNNEL[..], lines].concat());
    let problems = review_config(None, &valid, None).problems;
    problems.iter().map(ToString::to_string).collect()
}

fn count_errors(lines: &[&str], text: &str) -> usize {
    let problems = problems_with(lines).into_iter();
    problems
        .filter(|it| it.starts_with("error") && it.contains(text))
        .count()
}

/// Whether the forwarding decision can send a flow of `tenant` to `destination` through `egress`.
fn leaves(lines: &[&str], (tenant, destination): (&str, &str), egress: &str) -> bool {
    let assertion = [
        format!("tenant {tenant}"),
        format!("destination {destination}"),
        format!("egress-interface {egress}"),
        "reaches never".to_owned(),
    ]
    .map(|it| format!("firewall assertion probe {it}"));
    let assertion = assertion.each_ref().map(String::as_str);
    count_errors(&[lines, &assertion].concat(), "it is broken") > 0
}

#[test]
fn each_uplink_that_overrides_a_default_route_through_a_tunnel_is_refused() {
    let static_route =
        "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop-interface a vpn";
    for (lines, expected) in [
        (&[][..], 2),
        (&[DEFAULT_ROUTE], 2),
        (&["router pair tunnel vpn remote-network 128.0.0.0/1"], 2),
        (&[static_route], 2),
        (
            &[
                DEFAULT_ROUTE,
                "router pair service-route cable tenant guest",
            ],
            1,
        ),
        (&[DEFAULT_ROUTE, DIRECT[0], DIRECT[1]], 0),
        (&[REMOTE_NETWORK], 0),
    ] {
        assert_eq!(
            count_errors(lines, "leaves unencrypted"),
            expected,
            "{lines:?}"
        );
    }
    let choices = "'delete service-route fibre next-hop a fibre' and 'set service-route fibre next-hop a vpn'; \
                   to use the uplink, type 'set service-route fibre direct true'";
    assert_eq!(count_errors(&[DEFAULT_ROUTE], choices), 1);
}

#[test]
fn default_route_that_a_tunnel_can_learn_is_refused_unless_a_policy_rejects_it() {
    let bgp = [
        "router pair tunnel vpn address 169.254.10.2 prefix-length 30",
        "router pair routing default-instance router-id 192.0.2.1",
        "router pair routing default-instance routing-protocol bgp local-as 64500",
        "router pair routing default-instance routing-protocol bgp neighbor 169.254.10.1 neighbor-as 64510",
    ];
    assert_eq!(count_errors(&bgp, "can learn a route to 0.0.0.0/0"), 2);
    let policy = [
        "router pair routing default-instance policy sites statement 10 match 198.18.0.0/15 up-to 24",
        "router pair routing default-instance routing-protocol bgp neighbor 169.254.10.1 inbound-policy sites",
    ];
    assert_eq!(count_errors(&[&bgp[..], &policy].concat(), "can learn"), 0);
}

#[test]
fn stored_default_route_through_a_tunnel_takes_all_but_the_named_exceptions() {
    let (staff, guest) = (("staff", "198.18.7.9"), ("guest", "198.18.7.9"));
    assert!(leaves(&[REMOTE_NETWORK], staff, "fibre"));
    assert!(!leaves(&[DEFAULT_ROUTE], staff, "fibre") && leaves(&[DEFAULT_ROUTE], staff, "vpn"));
    assert!(leaves(&[DEFAULT_ROUTE, DIRECT[0]], staff, "fibre"));
    let split = [
        DEFAULT_ROUTE,
        "router pair service-route cable tenant guest",
    ];
    assert!(leaves(&split, guest, "cable") && !leaves(&split, staff, "fibre"));
}

#[test]
fn uplink_is_the_fallback_of_a_tunnel_only_by_name() {
    let fallback = [&TUNNEL_ROUTE[..], &[TUNNEL_FIRST]].concat();
    let named = [&fallback[..], &DIRECT].concat();
    let staff = ("staff", "198.18.7.9");
    assert_eq!(count_errors(&fallback, "would fall back"), 2);
    assert!(!leaves(&fallback, staff, "fibre"));
    assert_eq!(count_errors(&named, "service-route"), 0);
    assert!(leaves(&named, staff, "fibre"));
    assert_eq!(count_errors(&TUNNEL_ROUTE, "service-route"), 0);
}

#[test]
fn narrower_service_sends_no_private_network_to_an_uplink() {
    let narrower = [
        REMOTE_NETWORK,
        "service part address 198.18.5.0/25",
        "service part access-policy staff permission allow",
        "router pair service-route part service-name part",
        "router pair service-route part next-hop a fibre",
    ];
    let exception = "routing default-instance static-route 198.18.5.0/25 1 next-hop 203.0.113.2";
    assert_eq!(count_errors(&narrower, exception), 1);
    let flow = ("staff", "198.18.5.9");
    assert!(!leaves(&narrower, flow, "fibre"));
    let exception = format!("router pair {exception}");
    let named = [&narrower[..], &[exception.as_str()]].concat();
    assert_eq!(count_errors(&named, "service-route"), 0);
    assert!(leaves(&named, flow, "fibre"));
}

#[test]
fn subnet_of_a_current_lease_is_refused() {
    let valid = office_config_with(&[]);
    let mut interfaces = valid.routers()[0].all_interfaces();
    let cable = interfaces.find(|it| it.leases_ipv4()).unwrap().giid;
    for (address, expected) in [("198.19.30.77/25", 1), ("198.51.100.77/24", 0)] {
        let lease = LeasedAddress {
            address: address.parse().unwrap(),
            ..LeasedAddress::default()
        };
        let leases = UplinkLeases {
            dhcp: [(cable, lease)].into(),
            ..UplinkLeases::default()
        };
        assert_eq!(lease_conflicts(&valid, "pair", &leases).len(), expected);
    }
}

#[test]
fn leased_resolvers_get_a_warning_if_the_internet_service_prefers_a_tunnel() {
    let leased = "delete router pair dns";
    for (lines, expected) in [
        (&[TUNNEL_FIRST, leased][..], 1),
        (&[TUNNEL_FIRST], 0),
        (&[leased], 0),
    ] {
        let problems = problems_with(&[&TUNNEL_ROUTE[..], lines].concat());
        let warnings = problems
            .iter()
            .filter(|it| it.contains("provider's resolvers"));
        assert_eq!(warnings.count(), expected, "{lines:?}");
    }
}

/// The edits that send the office's Internet service into the tunnel, and let a rule allow everything of `staff`.
const INTERNET_IN_TUNNEL: [&str; 9] = [
    "delete router pair service-route fibre",
    "delete router pair service-route cable",
    TUNNEL_ROUTE[0],
    TUNNEL_ROUTE[1],
    REMOTE_NETWORK,
    "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.2",
    "firewall rule 10 tenant staff",
    "firewall rule 10 action allow",
    "service internet access-policy guest",
];

#[test]
fn disabled_internet_service_through_a_tunnel_leaves_nothing_to_an_uplink() {
    let disabled = [&INTERNET_IN_TUNNEL[..], &["service internet enabled false"]].concat();
    assert!(!leaves(&disabled, ("staff", "198.18.200.8"), "fibre"));
    let deleted = [
        "delete router pair service-route vpn",
        "delete service internet",
    ];
    let deleted = [&INTERNET_IN_TUNNEL[..], &deleted].concat();
    assert!(leaves(&deleted, ("staff", "198.18.200.8"), "fibre"));
}

#[test]
fn internet_service_through_a_tunnel_opens_none_of_its_networks() {
    let with_nat = [
        "router pair tunnel vpn address 198.18.6.1 prefix-length 30",
        "router pair tunnel vpn source-nat true",
    ];
    for more in [&[][..], &with_nat, &[DEFAULT_ROUTE]] {
        let lines = [&INTERNET_IN_TUNNEL[..], more].concat();
        assert!(leaves(&lines, ("guest", "198.18.200.8"), "vpn"), "{more:?}");
        assert!(!leaves(&lines, ("guest", "198.18.5.10"), "vpn"), "{more:?}");
        assert!(leaves(&lines, ("staff", "198.18.5.10"), "vpn"), "{more:?}");
    }
}
