//! Settings that a configuration may omit: the second node, global IDs and the redundancy-group.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::support::TestConfig;

const EXAMPLE_PAIR_CONF: &str = include_str!("../../examples/pair.conf");
const ROUTER_PATH: &str = "config authority router pair";

fn site_with_copied_node_settings() -> TestConfig {
    TestConfig::baseline().without_lines_starting("B ").with_line("B mirror a")
.with_line("B device-interface wan network-interface wan address 203.0.113.1 utility-ip-address 203.0.113.3")
.with_line("B device-interface lan network-interface lan address 192.0.2.1 utility-ip-address 192.0.2.3")
}

fn vlan_config_lines(tags: impl Iterator<Item = u8>) -> String {
    let mut text = String::new();
    for tag in tags {
        let path = format!("{ROUTER_PATH} node a device-interface lan network-interface v{tag}");
        writeln!(
            text,
            "{path} vlan {tag}\n{path} address 198.18.{tag}.1 prefix-length 24"
        )
        .unwrap();
    }
    text
}

fn global_ids_by_name(text: &str) -> BTreeMap<String, u16> {
    let valid = config::check(text).unwrap();
    let devices = &valid
        .router("pair")
        .unwrap()
        .nodes
        .last()
        .unwrap()
        .device_interfaces;
    devices
        .iter()
        .flat_map(|it| &it.network_interfaces)
        .map(|it| (it.name.to_string(), it.giid.0))
        .collect()
}

#[test]
fn copied_node_settings_and_default_redundancy_group_equal_the_explicit_configuration() {
    let long = TestConfig::baseline().assert_valid();
    assert_eq!(site_with_copied_node_settings().assert_valid(), long);
    let ungrouped = TestConfig::baseline().without_lines_starting("R redundancy-group");
    assert_eq!(ungrouped.assert_valid(), long);
    assert_eq!(
        ungrouped
            .with_line("R redundancy-group pair name pair")
            .assert_valid(),
        long
    );
    let valid = site_with_copied_node_settings()
        .without_lines_starting("R redundancy-group pair member b")
        .assert_valid();
    assert_eq!(valid.routers()[0].redundancy_groups[0].members.len(), 4);
    assert_eq!(config::check(EXAMPLE_PAIR_CONF).unwrap().warnings(), []);
}

#[test]
fn global_ids_and_next_hops_may_be_derived() {
    let id = "device-interface lan network-interface lan global-id";
    TestConfig::baseline()
        .without_lines_starting(&format!("A {id}"))
        .without_lines_starting(&format!("B {id}"))
        .assert_valid();
    TestConfig::baseline()
        .with_lines_replaced(
            "R service-route internet use",
            "R service-route internet next-hop b wan gateway-ip 203.0.113.9",
        )
        .assert_valid();
}

#[test]
fn node_that_copies_its_peers_settings_keeps_its_per_node_settings() {
    let valid = site_with_copied_node_settings()
        .with_line("A device-interface lan vrrp priority 110")
        .with_line("A device-interface wan vrrp priority 110")
        .with_line("A device-interface own interface-name own0")
        .with_line(
            "A device-interface own network-interface own address 198.18.0.1 prefix-length 24",
        )
        .with_line("B device-interface lan interface-name eth7")
        .assert_valid();
    let devices = &valid.routers()[0].nodes[1].device_interfaces;
    assert_eq!(devices.len(), 2);
    assert_eq!(devices[0].linux_device_name, "eth7");
    assert_eq!(devices[0].vrrp.unwrap().priority, 100);
    site_with_copied_node_settings()
        .with_line("A device-interface lan vrrp unicast-peer 192.0.2.3")
        .assert_errors(&[(
            " node b device-interface lan vrrp",
            "does not copy unicast peers",
        )]);
}

#[test]
fn copying_settings_from_the_same_or_an_unknown_node_is_rejected() {
    for (name, reason) in [("b", "a mirror itself"), ("c", "no node of this name")] {
        TestConfig::baseline()
            .with_line(&format!("B mirror {name}"))
            .assert_errors(&[(" node b mirror", reason)]);
    }
}

#[test]
fn error_in_a_setting_copied_to_the_peer_node_is_reported_once_at_its_line() {
    let text = EXAMPLE_PAIR_CONF.to_owned() + &vlan_config_lines(1..=2);
    for (good, bad) in [
        ("lan tenant lan", "lan tenant nobody"),
        ("source-nat true", "source-nat maybe"),
        ("ip 203.0.113.2", "ip 203.0.113.9"),
        ("vlan 2", "vlan 1"),
        ("vlan 2", "vlan 5000"),
    ] {
        let problems = config::check(&text.replace(good, bad)).unwrap_err();
        let line = (1..)
            .zip(text.lines())
            .find(|(_, it)| it.contains(good))
            .unwrap()
            .0;
        assert_eq!(problems.len(), 1, "{problems:#?}");
        assert_eq!(problems[0].at.unwrap().line, line);
    }
}

#[test]
fn derived_global_ids_do_not_depend_on_other_interfaces() {
    let all = global_ids_by_name(&(EXAMPLE_PAIR_CONF.to_owned() + &vlan_config_lines(1..=200)));
    let some =
        global_ids_by_name(&(vlan_config_lines((1..=200).rev().step_by(7)) + EXAMPLE_PAIR_CONF));
    assert_eq!(all.len(), 202);
    assert!(some.iter().all(|(name, id)| all[name] == *id));
    let taken = format!(
        "{EXAMPLE_PAIR_CONF}{ROUTER_PATH} node a device-interface wan network-interface wan global-id {}",
        all["lan"]
    );
    assert!(
        config::check(&taken).unwrap_err()[0]
            .reason
            .contains("has this id (line 13)")
    );
}
