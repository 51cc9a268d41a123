//! Conflicts between the ports of tunnels, port forwards and services.

use super::support::TestConfig;

const WIREGUARD: &str =
    "R tunnel vpn wireguard private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=";
const IPSEC: &str = "R tunnel vpn ipsec pre-shared-key correct-horse-battery-staple\nR tunnel vpn ipsec remote-address 198.51.100.7";

fn site(tunnel: &str) -> TestConfig {
    tunnel
        .lines()
        .fold(TestConfig::baseline(), TestConfig::with_line)
}

#[test]
fn forward_may_not_name_a_port_of_a_tunnel_on_its_uplinks() {
    for (tunnel, ports, conflict) in [
        (
            WIREGUARD,
            "transport udp port-range 51000 end-port 52000",
            Some("UDP port 51820 on wan"),
        ),
        (
            WIREGUARD,
            "transport tcp port-range 51000 end-port 52000",
            None,
        ),
        (WIREGUARD, "transport udp protocol udp", None),
        (
            IPSEC,
            "transport udp port-range 4500 end-port 4500",
            Some("UDP port 4500 on wan"),
        ),
        (IPSEC, "ip-protocol 50 number 50", Some("forwards ESP")),
    ] {
        let mut site = site(tunnel)
            .with_line("authority service inner interface-address wan")
            .with_line(&format!("authority service inner {ports}"))
            .with_line("R service-route inner service-name inner")
            .with_line("R service-route inner nat-target 192.0.2.80");
        if let Some(reason) = conflict {
            site.assert_errors(&[(" tunnel vpn", reason)]);
            site = site.with_line("R tunnel vpn uplink lan");
        }
        site.validate().unwrap();
    }
}

#[test]
fn wireguard_may_not_take_a_port_of_the_router() {
    for (port, setting, reason) in [
        (
            123,
            "host-service ntp access-policy lan permission allow",
            "uses UDP port 123 on lan",
        ),
        (
            900,
            "host-service custom transport udp port-range 900 end-port 901",
            "uses UDP port 900",
        ),
        (53, "dns-forwarder true", "the DNS forwarder"),
        (3_784, "dns-forwarder false", "for BFD"),
    ] {
        site(WIREGUARD)
            .with_line(&format!("R tunnel vpn wireguard listen-port {port}"))
            .with_line_on_both_nodes(&format!(
                "device-interface lan network-interface lan {setting}"
            ))
            .assert_errors(&[(" tunnel vpn", reason)]);
    }
}
