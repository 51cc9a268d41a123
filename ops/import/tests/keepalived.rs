//! Tests of the keepalived importer.

use import::ImportError;
use import::NoteKind::{Dropped, Security};

use crate::{assert_contains, fill_placeholders, note_subjects};

pub(crate) const GATEWAY_CONF: &str = include_str!("../fuzz/seeds/keepalived/gateway");

#[test]
fn complete_keepalived_file_imports_as_valid_without_services() {
    let import = import::convert_keepalived(GATEWAY_CONF).unwrap();
    assert!(
        fill_placeholders(&import, &[])
            .authority()
            .services
            .is_empty()
    );
    assert_contains(
        &import,
        &[
            "priority 120 advertisement-interval 250 vrid 7 unicast-peer 192.0.2.3",
            "use-physical-address true accept-mode false",
            "eth1_30 vlan 30",
            "192.0.2.1 prefix-length 24 utility-ip-address 192.0.2.2",
            "198.51.100.9 prefix-length 32",
            "hold-time 30",
            "0.0.0.0/0 1 next-hop 203.0.113.2",
            "198.19.0.0/16 1 blackhole true",
        ],
    );
    assert_eq!(
        note_subjects(&import, Security),
        ["firewall", "authentication"]
    );
    assert_eq!(
        note_subjects(&import, Dropped),
        ["notify_master", "198.18.9.0/24 via 192.0.2.9 table 9"]
    );
    assert!(!format!("{import:?}").contains("swordfish"));
}

#[test]
fn commented_example_service_routes_only_to_the_uplink() {
    let text = import::convert_keepalived(GATEWAY_CONF)
        .unwrap()
        .configuration;
    let valid = config::check(&text).unwrap();
    let devices = &valid.routers()[0].nodes[0].device_interfaces;
    let has_gateway = |it: &&config::valid::NetworkInterface| {
        let mut addresses = it.addresses.iter();
        addresses.any(|it| it.interface.ip.to_string().starts_with("203.0.113."))
    };
    let (device, uplink) = devices
        .iter()
        .find_map(|it| Some((it, it.network_interfaces.iter().find(has_gateway)?)))
        .unwrap();
    let completed = text
        .replace("# config", "config")
        .replace("TENANT", "eth1_30")
        .replace("DEVICE", device.name.as_str())
        .replace("UPLINK", uplink.name.as_str())
        .replace("GATEWAY", "203.0.113.2");
    let valid = config::check(&completed).unwrap();
    let delivery = &valid.routers()[0].service_routes[0].forwarding_method;
    assert!(matches!(
        delivery,
        config::valid::ForwardingMethod::NextHops(_)
    ));
}

#[test]
fn missing_subnets_and_node_addresses_become_placeholders() {
    for interface in ["eth0", "sync0"] {
        let text = format!(
            "vrrp_instance one {{\ninterface {interface}\nvirtual_router_id 1\nvirtual_ipaddress {{ 192.0.2.1 dev eth0 }}\n}}"
        );
        let import = import::convert_keepalived(&text).unwrap();
        assert!(!import.is_valid());
        fill_placeholders(&import, &["24", "192.0.2.2", "192.0.2.3"]);
    }
}

#[test]
fn keepalived_file_with_syntax_errors_or_no_instance_is_rejected() {
    assert!(matches!(
        import::convert_keepalived("include more.conf"),
        Err(ImportError::Missing(_))
    ));
    for text in ["}", "{", "vrrp_instance one {\n", &"a { ".repeat(10_000)] {
        assert!(matches!(
            import::convert_keepalived(text),
            Err(ImportError::Syntax(1, _))
        ));
    }
}

#[test]
fn gateways_outside_the_subnet_keep_their_interface() {
    let text = GATEWAY_CONF
        .replace("198.51.100.9", "2001:db8:2::1/64")
        .replace(
            "default via 203.0.113.2 dev eth0",
            "default via 198.51.100.1 dev eth0 onlink
         default via inet6 fe80::1 dev eth0
         198.51.100.2 dev eth0
         198.18.8.0/24 via 198.51.100.2
         198.18.7.0/24 via 203.0.113.2 dev eth0",
        );
    let import = import::convert_keepalived(&text).unwrap();
    fill_placeholders(&import, &[]);
    assert_contains(
        &import,
        &[
            "0.0.0.0/0 1 next-hop 198.51.100.1 next-hop-interface a eth0",
            "::/0 1 next-hop fe80::1 next-hop-interface a eth0",
            "198.18.8.0/24 1 next-hop 198.51.100.2 next-hop-interface a eth0",
            "198.18.7.0/24 1 next-hop 203.0.113.2 exit",
        ],
    );
}

/// A unicast instance on eth0, whose nodes have the addresses 2 and 3 after `network`.
fn instance(network: &str, addresses: &str, settings: &str) -> String {
    format!(
        "vrrp_instance one {{\ninterface eth0\nvirtual_router_id 5\nunicast_src_ip {network}2\nunicast_peer {{ {network}3 }}\n\
             virtual_ipaddress {{ {addresses} }}\n{settings}\n}}\n"
    )
}

#[test]
fn common_idioms_keep_their_meaning() {
    let plain = |settings| instance("192.0.2.", "192.0.2.1/24", settings);
    for (text, expected) in [
        (plain("use_vmac vmac0\nvirtual_routes { default via 192.0.2.10 dev vmac0 }"), "next-hop 192.0.2.10"),
        (plain("use_vmac\nvirtual_routes { default via 192.0.2.10 dev vrrp.5 }"), "next-hop 192.0.2.10"),
        (instance("192.0.2.", "198.51.100.1/24\n192.0.2.1/24", ""), "192.0.2.1 prefix-length 24 utility-ip-address 192.0.2.2"),
        (plain("virtual_routes { default via 192.0.2.10 metric 500\ndefault via 192.0.2.11 metric 1000 }"), "253 next-hop 192.0.2.10 exit static-route 0.0.0.0/0 254 next-hop 192.0.2.11"),
        (plain("") + &instance("2001:db8::", "2001:db8::1/64", ""), "unicast-peer 192.0.2.3 exit unicast-peer 2001:db8::3"),
        (plain("state MASTER\nnopreempt"), "revert policy when-ready"),
        (plain("state MASTER\npriority 50"), "mirror a device-interface eth0 vrrp priority 40"),
        ("vrrp_instance one {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress { 2001:db8::1/64 }\n\
          virtual_ipaddress_excluded { 192.0.2.1/29 }\n}".to_owned(), "192.0.2.1 prefix-length 29 exit"),
    ] {
        let import = import::convert_keepalived(&text).unwrap();
        fill_placeholders(&import, &[]);
        assert_contains(&import, &[expected]);
    }
}
