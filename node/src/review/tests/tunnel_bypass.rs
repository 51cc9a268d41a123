//! Warnings about Internet traffic that bypasses a tunnel.

use super::{office_config_with, review_config};

const TUNNEL: [&str; 3] = [
    "router pair tunnel vpn wireguard private-key 4P/qk4Bu7mtiNW11mByi54YNWMWbc9qDpPZ7/u+OzmY=",
    "router pair tunnel vpn wireguard peer hub public-key rbff7w2HawX3cRNhJ0Ooz9BlQ+orggYWEUc0FUk7eRA=",
    "router pair tunnel vpn wireguard peer hub allowed-ip 0.0.0.0/0",
];
const DEFAULT_ROUTE: &str = "router pair tunnel vpn remote-network 0.0.0.0/0";

/// Counts the warnings with `text` for the office, which has two uplinks, with a tunnel and the edits `lines`.
fn count_warnings(lines: &[&str], text: &str) -> usize {
    let valid = office_config_with(&[&TUNNEL[..], lines].concat());
    let problems = review_config(None, &valid, None).problems;
    problems
        .iter()
        .filter(|it| it.reason.contains(text))
        .count()
}

#[test]
fn each_uplink_that_overrides_a_default_route_through_a_tunnel_gets_a_warning() {
    let static_route =
        "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop-interface a vpn";
    for (lines, expected) in [
        (&[][..], 2),
        (&[DEFAULT_ROUTE], 2),
        (&[static_route], 2),
        (
            &[
                DEFAULT_ROUTE,
                "router pair service-route cable tenant guest",
            ],
            1,
        ),
        (&["router pair tunnel vpn remote-network 198.18.5.0/24"], 0),
    ] {
        assert_eq!(
            count_warnings(lines, "leaves unencrypted"),
            expected,
            "{lines:?}"
        );
    }
}

#[test]
fn leased_resolvers_get_a_warning_if_the_internet_service_prefers_a_tunnel() {
    let route = [
        "router pair service-route vpn service-name internet",
        "router pair service-route vpn next-hop a vpn",
    ];
    let (preferred, leased) = (
        "router pair service-route vpn priority 1",
        "delete router pair dns",
    );
    for (lines, expected) in [
        (&[preferred, leased][..], 1),
        (&[preferred], 0),
        (&[leased], 0),
    ] {
        let lines = [&route[..], lines].concat();
        assert_eq!(
            count_warnings(&lines, "provider's resolvers"),
            expected,
            "{lines:?}"
        );
    }
}
