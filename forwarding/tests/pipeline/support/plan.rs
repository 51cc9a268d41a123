//! The interfaces, policy and routes of the test gateway.

use std::sync::Arc;

use fib::{Origin, Path, Target};
use forwarding::{InterfacePlan, Plan, PortKind};
use session::policy::{
    DefaultAccess, DefaultTimeouts, MidFlowTcpHandling, PolicyInput, ServiceInput,
    ServiceRouting as ServiceRoute,
};
use types::{Giid, InterfaceAddress, Name, NodeId};

use super::{
    LAN_GATEWAY_IP, LAN_GATEWAY_IPV6, LAN_VIRTUAL_MAC, LAN_VIRTUAL_MAC_V6, PER_NODE_LAN_IP,
    SOURCE_NAT_IP, WAN_VIRTUAL_MAC, WAN_VIRTUAL_MAC_V6,
};

/// The default test plan for `node`, with `workers` shards.
pub(crate) fn plan(node: NodeId, workers: usize) -> Plan {
    plan_with_enforcement(node, workers, MidFlowTcpHandling::Reset)
}

pub(crate) fn plan_with_enforcement(
    node: NodeId,
    workers: usize,
    enforcement: MidFlowTcpHandling,
) -> Plan {
    Plan {
        node,
        seed: 7,
        workers,
        port_kind: PortKind::Raw,
        fast_path_preference: None,
        interfaces: test_interfaces(),
        disabled_devices: Vec::new(),
        policy: Arc::new(default_policy(enforcement)),
        fib: Arc::new(fib_with_routes(&[])),
        svr_peers: Arc::default(),
        site_networks: Arc::default(),
        client_scope: Arc::default(),
        limits: types::SessionLimits::with_capacity(1000),
    }
}

fn test_interfaces() -> Vec<InterfacePlan> {
    let address = |ip: &str, prefix_len, utility: Option<&str>| InterfaceAddress {
        ip: ip.parse().unwrap(),
        prefix_len,
        utility: utility.map(|text| text.parse().unwrap()),
    };
    vec![
        InterfacePlan {
            giid: Giid(1),
            name: Name::from("lan"),
            device: "fake-lan".to_owned(),
            shared: true,
            virtual_mac_v4: Some(LAN_VIRTUAL_MAC),
            virtual_mac_v6: Some(LAN_VIRTUAL_MAC_V6),
            addresses: vec![
                address(LAN_GATEWAY_IP, 24, Some(PER_NODE_LAN_IP)),
                address(LAN_GATEWAY_IPV6, 64, None),
            ],
            ..InterfacePlan::default()
        },
        InterfacePlan {
            giid: Giid(2),
            name: Name::from("wan"),
            device: "fake-wan".to_owned(),
            shared: true,
            virtual_mac_v4: Some(WAN_VIRTUAL_MAC),
            virtual_mac_v6: Some(WAN_VIRTUAL_MAC_V6),
            addresses: vec![address(SOURCE_NAT_IP, 24, None)],
            is_source_nat_enabled: true,
            ..InterfacePlan::default()
        },
        InterfacePlan {
            giid: Giid(3),
            name: Name::from("dmz"),
            device: "fake-dmz".to_owned(),
            addresses: vec![
                address("198.51.100.1", 24, None),
                address("2001:db8:3::1", 64, None),
            ],
            mtu: 1000,
            ..InterfacePlan::default()
        },
    ]
}

fn default_policy(mid_flow_tcp_handling: MidFlowTcpHandling) -> session::Policy {
    let service = |name: &str, prefix: &str, default_access| ServiceInput {
        name: Name::from(name),
        default_access,
        prefixes: vec![prefix.parse().unwrap()],
        transports: Vec::new(),
        access: Vec::new(),
        allows_source_nat: true,
        routing: ServiceRoute::Fib,
        mid_flow_tcp_handling,
    };
    session::Policy::new(PolicyInput {
        services: vec![
            service("outside", "203.0.113.0/24", DefaultAccess::Public),
            service("dmz", "198.51.100.0/24", DefaultAccess::Public),
            service("dmz-v6", "2001:db8:3::/64", DefaultAccess::Public),
            service("nowhere", "198.18.0.0/16", DefaultAccess::Public),
            service("secret", "198.51.100.66/32", DefaultAccess::Private),
        ],
        tenants: Vec::new(),
        session_types: Vec::new(),
        default_timeouts: DefaultTimeouts::default(),
    })
}

/// Builds a FIB with the test gateway's connected routes and the static routes in `more`, each given as prefix,
/// interface and gateway.
pub(crate) fn fib_with_routes(more: &[(&str, u16, &str)]) -> fib::Fib {
    let mut fib = fib::Fib::default();
    for (prefix, giid, gateway) in more {
        let target = Target::single_hop(Giid(*giid), Some(gateway.parse().unwrap()));
        fib.insert_if_better(
            prefix.parse().unwrap(),
            Path::new(Origin::Static, 5, target),
        );
    }
    for (prefix, giid) in [
        ("192.0.2.0/24", 1),
        ("203.0.113.0/24", 2),
        ("198.51.100.0/24", 3),
        ("2001:db8:1::/64", 1),
        ("2001:db8:3::/64", 3),
    ] {
        let target = Target::single_hop(Giid(giid), None);
        fib.insert_if_better(
            prefix.parse().unwrap(),
            Path::new(Origin::Connected, 0, target),
        );
    }
    fib
}
