//! Tests that the example configuration, which the lab runs and operators copy, loads without warnings and
//! has the expected values.

#![expect(clippy::unwrap_used, reason = "tests may panic on failure")]

use std::time::Duration;

use config::bootstrap::{self, MemberAuthentication, MemberKind, PacketSocketSetting};
use config::valid::{ForwardingMethod, SessionProcessorCount, SourceNatMode};
use config::{Valid, parse};
use types::{Giid, MacAddr};

const SITE_CONF: &str = include_str!("../examples/site.conf");
const NODE_TOML: &str = include_str!("../examples/node.toml");

fn example_site() -> Valid {
    parse(SITE_CONF).unwrap().validate().unwrap()
}

#[test]
fn example_configuration_loads_without_warnings() {
    assert_eq!(example_site().warnings(), []);
}

#[test]
fn both_nodes_share_the_virtual_addresses_and_keep_their_per_node_addresses() {
    let site = example_site();
    let router = site.router("pair").unwrap();
    for (node, utility, priority) in [("a", "192.0.2.2", 110), ("b", "192.0.2.3", 100)] {
        let lan = &router.node(node).unwrap().device_interfaces[0];
        let vrrp = lan.vrrp.unwrap();
        assert_eq!(
            (vrrp.vrid.get(), vrrp.priority, vrrp.preempt),
            (10, priority, false)
        );
        assert_eq!(vrrp.interval, Duration::from_millis(10));
        assert_eq!(
            lan.virtual_mac_v4(),
            "00:00:5e:00:01:0a".parse::<MacAddr>().ok()
        );
        assert_eq!(
            lan.virtual_mac_v6(),
            "00:00:5e:00:02:0a".parse::<MacAddr>().ok()
        );
        let interface = &lan.network_interfaces[0];
        assert_eq!(interface.giid, Giid(1));
        assert_eq!(interface.tenant.as_ref().unwrap().as_str(), "lan");
        assert_eq!(interface.mtu, 1500);
        let address = interface.addresses[0].interface;
        assert_eq!(address.ip.to_string(), "192.0.2.1");
        assert_eq!(address.utility.unwrap().to_string(), utility);
    }
}

#[test]
fn omitted_settings_get_the_schema_defaults() {
    let site = example_site();
    let timeouts = &site.authority().session_types;
    assert_eq!(timeouts.tcp.idle, Duration::from_mins(124));
    assert_eq!(timeouts.tcp.unestablished_idle, Duration::from_secs(10));
    assert_eq!(timeouts.udp.idle, Duration::from_mins(3));
    assert_eq!(timeouts.icmp.idle, Duration::from_secs(10));
    let router = site.router("pair").unwrap();
    assert_eq!(
        router.nodes[0].session_processor_count,
        SessionProcessorCount::Automatic
    );
    assert_eq!(
        router.service_routes[0].forwarding_method,
        ForwardingMethod::LearnedRoutes
    );
    assert_eq!(
        site.authority().services[0].source_nat,
        SourceNatMode::NetworkInterface
    );
    assert_eq!(
        site.authority().services[1].source_nat,
        SourceNatMode::Disabled
    );
}

#[test]
fn example_node_toml_matches_node_a_of_the_example_site() {
    let bootstrap = bootstrap::read(NODE_TOML).unwrap();
    assert_eq!(bootstrap.local_member().unwrap().name.as_str(), "a");
    assert_eq!(bootstrap.peer().unwrap().name.as_str(), "b");
    assert_eq!(bootstrap.members[2].kind, MemberKind::Witness);
    assert_eq!(
        bootstrap.member_authentication,
        MemberAuthentication::InsecureLab
    );
    assert_eq!(bootstrap.packet_socket_kind, PacketSocketSetting::Raw);
    assert_eq!(bootstrap.ha_links[0].device.as_deref(), Some("ha0"));
    assert_eq!(
        bootstrap.api_socket.to_str(),
        Some("/var/lib/tandem/tandem.sock")
    );
    assert_eq!(bootstrap.mismatches_with_config(&example_site()), []);
}
