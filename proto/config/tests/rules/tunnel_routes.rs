//! Validation of the addresses, routes and routing protocols of tunnels.

use config::valid::OspfNetworkType;

use super::support::TestConfig;

const LINK_LOCAL_ADDRESS: &str = "R tunnel cloud address 169.254.10.2 prefix-length 30";
const ROUTER_ID: &str = "R routing default-instance router-id 192.0.2.1";

fn site(lines: &[&str]) -> TestConfig {
    let tunnel = [
        "R tunnel cloud ipsec remote-address 198.51.100.7",
        "R tunnel cloud ipsec pre-shared-key a-long-enough-test-key",
    ];
    tunnel
        .iter()
        .chain(lines)
        .fold(TestConfig::baseline(), |all, it| all.with_line(it))
}

#[test]
fn routes_through_a_tunnel_need_neither_address_nor_gateway() {
    site(&[
        "R routing default-instance static-route 198.18.5.0/24 1 next-hop-interface a cloud node a",
        "authority service far address 2001:db8:5::/64",
        "authority service far access-policy lan permission allow",
        "R service-route far service-name far",
        "R service-route far next-hop a cloud interface cloud",
    ])
    .assert_valid();
}

#[test]
fn source_nat_and_local_services_need_a_routable_address() {
    site(&[LINK_LOCAL_ADDRESS, "R tunnel cloud source-nat true"])
        .assert_errors(&[(" tunnel cloud source-nat", "cannot reply")]);
    site(&[
        LINK_LOCAL_ADDRESS,
        "R tunnel cloud host-service ssh access-policy lan permission allow",
    ])
    .assert_errors(&[(" tunnel cloud", "need an address")]);
}

#[test]
fn ospf_on_a_tunnel_is_point_to_point_unless_configured() {
    for (setting, expected) in [
        ("cost 5", OspfNetworkType::PointToPoint),
        ("network-type broadcast", OspfNetworkType::Broadcast),
    ] {
        let line = format!(
            "R routing default-instance ospf ospfv2 area 0.0.0.0 interface a cloud {setting}"
        );
        let valid = site(&[LINK_LOCAL_ADDRESS, ROUTER_ID, &line])
            .validate()
            .unwrap();
        let protocols = valid.routers()[0].protocols.as_ref().unwrap();
        assert_eq!(protocols.ospf[0].interfaces[0].network_type, expected);
    }
}

#[test]
fn standby_cannot_have_a_bgp_session_through_a_tunnel() {
    site(&[
        LINK_LOCAL_ADDRESS,
        ROUTER_ID,
        "R ha routing prefer both",
        "R routing default-instance routing-protocol bgp local-as 64500",
        "R routing default-instance routing-protocol bgp neighbor 169.254.10.1 neighbor-as 64510",
    ])
    .assert_errors(&[(
        " routing default-instance routing-protocol bgp neighbor 169.254.10.1",
        "only the active node",
    )]);
}
