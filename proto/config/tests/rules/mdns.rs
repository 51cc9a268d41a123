//! Validation of the mDNS relay.

use super::support::TestConfig;

const LAN_MDNS_RELAY_LINE: &str = "device-interface lan network-interface lan mdns-relay home";
const WAN_MDNS_RELAY_LINE: &str = "device-interface wan network-interface wan mdns-relay home";

fn assert_warning_on_both_nodes(site: &TestConfig, interface: &str, reason: &str) {
    let [a, b] = ["a", "b"].map(|node| {
        format!(
            " node {node} device-interface {interface} network-interface {interface} mdns-relay"
        )
    });
    site.assert_warnings(&[(&a, reason), (&b, reason)]);
}

#[test]
fn mdns_relay_needs_the_same_groups_on_both_nodes() {
    let site = TestConfig::baseline().with_line_on_both_nodes(LAN_MDNS_RELAY_LINE);
    site.validate().unwrap();
    let one_sided = TestConfig::baseline().with_line(&format!("A {LAN_MDNS_RELAY_LINE}"));
    assert!(one_sided.validate().is_err());
}

#[test]
fn mdns_relay_on_a_single_interface_or_an_uplink_gets_a_warning() {
    let site = TestConfig::baseline().with_line_on_both_nodes(LAN_MDNS_RELAY_LINE);
    assert_warning_on_both_nodes(&site, "lan", "no other interface");
    assert_warning_on_both_nodes(
        &site.with_line_on_both_nodes(WAN_MDNS_RELAY_LINE),
        "wan",
        "uplink",
    );
}
