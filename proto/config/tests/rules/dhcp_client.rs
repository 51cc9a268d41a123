//! Rules for the DHCP client's settings, and the effect of a lease's routes and MTU.

use config::Valid;
use config::valid::{ForwardingMethod, LeasedAddress, Router, StaticRouteTarget, UplinkLeases};
use types::Giid;

use super::support::TestConfig;

const WAN_INTERFACE_ID: Giid = Giid(2);

/// The baseline site with a DHCP uplink that has the `dhcp-client` settings in `lines`.
fn site_with_dhcp_client(lines: &[&str]) -> TestConfig {
    let mut site = TestConfig::baseline().with_lines_replaced(
        "R service-route internet use-learned-routes",
        "R service-route internet next-hop a wan interface wan",
    );
    for node in ["A", "B"] {
        let wan = format!("{node} device-interface wan network-interface wan");
        site = site.with_lines_replaced(&format!("{wan} address"), &format!("{wan} dhcp v4"));
        for line in lines {
            site = site.with_line(&format!("{wan} dhcp-client {line}"));
        }
    }
    site
}

fn router_with_wan_lease(valid: &Valid, mtu: u16, prefixes: &[&str]) -> Router {
    let routes = prefixes.iter().map(|it| (it.parse().unwrap(), None));
    let lease = LeasedAddress {
        address: "203.0.113.50/32".parse().unwrap(),
        gateway: Some([198, 51, 100, 1].into()),
        routes: routes.collect(),
        mtu: Some(mtu),
        ..LeasedAddress::default()
    };
    let leases = UplinkLeases::of_dhcp([(WAN_INTERFACE_ID, lease)]);
    valid.routers().first().unwrap().with_leases(&leases)
}

fn wan_mtu(router: &Router) -> u16 {
    router
        .all_interfaces()
        .find(|it| it.giid == WAN_INTERFACE_ID)
        .unwrap()
        .mtu
}

fn on_link_routes(router: &Router) -> Vec<String> {
    let statics = router.static_routes.iter();
    let on_link = statics.filter(|it| matches!(it.target, StaticRouteTarget::OnLink(_)));
    on_link.map(|it| it.prefix.to_string()).collect()
}

fn assert_refused(site: &TestConfig, reason: &str) {
    let problems = site.validate().unwrap_err();
    let mut errors = problems.iter().filter(|it| it.is_error());
    assert!(errors.all(|it| it.reason.contains(reason)), "{problems:?}");
}

#[test]
fn unusable_client_settings_are_rejected() {
    let long = format!("custom 224 value {}", "x".repeat(200));
    let too_many: Vec<_> = (224..228)
        .map(|code| long.replace("224", &code.to_string()))
        .collect();
    let too_many: Vec<_> = too_many.iter().map(String::as_str).collect();
    for (lines, reason) in [
        (&["client-identifier x"][..], "2 to 255 bytes"),
        (&["custom 60 value x"], "sets this option"),
        (
            &["custom 90 value x", "custom 90 encoded-type binary"],
            "not of type",
        ),
        (&too_many, "more than 800 bytes"),
    ] {
        assert_refused(&site_with_dhcp_client(lines), reason);
    }
    let mut site = TestConfig::baseline();
    for node in ["A", "B"] {
        site = site.with_line(&format!(
            "{node} device-interface wan network-interface wan dhcp-client vendor-class x"
        ));
    }
    assert_refused(&site, "no DHCP client");
}

#[test]
fn mtu_from_a_lease_can_lower_but_not_raise_the_interface_mtu() {
    let valid = site_with_dhcp_client(&[]).assert_valid();
    let mtus = [576, 1_400, 9_000].map(|mtu| wan_mtu(&router_with_wan_lease(&valid, mtu, &[])));
    assert_eq!(mtus, [1_500, 1_400, 1_500]);
    let ignoring = site_with_dhcp_client(&["use-mtu false"]).assert_valid();
    assert_eq!(
        wan_mtu(&router_with_wan_lease(&ignoring, 1_400, &[])),
        1_500
    );
}

#[test]
fn leased_routes_never_take_traffic_from_internal_networks() {
    let inner = "R routing default-instance static-route 198.19.0.0/16 1 next-hop 192.0.2.9";
    let valid = site_with_dhcp_client(&[]).with_line(inner).assert_valid();
    let prefixes = ["192.0.2.128/25", "198.18.7.0/24", "198.19.7.0/24"];
    let router = router_with_wan_lease(&valid, 1_500, &prefixes);
    assert_eq!(on_link_routes(&router), ["198.18.7.0/24"]);
    let ForwardingMethod::NextHops(hops) = &router.service_routes[0].forwarding_method else {
        panic!("no next hops");
    };
    assert_eq!(hops[0].leased_routes.len(), 1);
    assert_eq!(hops[0].gateway_v4, Some([198, 51, 100, 1].into()));

    let closed = "R routing default-instance static-route 0.0.0.0/0 1 blackhole true";
    let closed = site_with_dhcp_client(&[]).with_line(closed).assert_valid();
    assert!(on_link_routes(&router_with_wan_lease(&closed, 1_500, &prefixes)).is_empty());

    let ignoring = site_with_dhcp_client(&["use-routes false"]).assert_valid();
    assert!(on_link_routes(&router_with_wan_lease(&ignoring, 1_500, &prefixes)).is_empty());
}
