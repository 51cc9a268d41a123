//! Example sites with leases, for the tests of this crate and of its users.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::missing_panics_doc,
    reason = "helpers of a test may fail it"
)]

use std::sync::Arc;

use config::valid::{
    Ipv6Lease, LeasedAddress, NetworkInterface, Node, Router, UplinkLeases, Valid,
};

use crate::firewall::FetchedAddresses;
use crate::forwarding::{DataPlaneProcessSettings, PlanInputs};
use crate::redundancy::GroupAssignment;
use crate::{Operational, Routers};

const TWO_DHCP_UPLINKS: &str = "\
name lab
tenant lan name lan
service internet address 0.0.0.0/0
service internet access-policy lan permission allow
R service-route one service-name internet
R service-route one next-hop a one interface one
R service-route two service-name internet
R service-route two next-hop a two interface two
DEVICE lan interface-name lan0
DEVICE lan network-interface lan tenant lan
DEVICE lan network-interface lan address 192.0.2.1 prefix-length 24
SERVER address-pool 192.0.2.10 end-address 192.0.2.15
DEVICE one interface-name wan0
DEVICE one network-interface one dhcp v4
DEVICE one network-interface one source-nat true
DEVICE two interface-name wan1
DEVICE two network-interface two dhcp v4
DEVICE two network-interface two source-nat true";

pub const OLD_PREFIX: &str = "2001:db8:100::/56";
pub const NEW_PREFIX: &str = "2001:db8:200::/56";

/// Node `a` of the router `pair`.
pub fn first_node(valid: &impl Routers) -> (&Router, &Node) {
    crate::find_router_and_node(valid, "pair", "a").unwrap()
}

/// A lease of host 100 in the /24 `network`, with gateway 10, server 11 and resolver 53.
pub fn lease_in(network: &str) -> LeasedAddress {
    let host = |number: u8| format!("{network}.{number}").parse().unwrap();
    LeasedAddress {
        address: format!("{network}.100/24").parse().unwrap(),
        gateway: Some(host(10)),
        server: Some(host(11)),
        resolvers: vec![host(53)],
        ..LeasedAddress::default()
    }
}

/// A router with the DHCP uplinks `one` and `two`, and the additional `lines`.
pub fn two_uplinks(lines: &str) -> Valid {
    let lines = TWO_DHCP_UPLINKS.lines().chain(lines.lines());
    let text: String = lines
        .flat_map(|it| ["config authority ", it, "\n"])
        .collect();
    let server = "DEVICE lan network-interface lan address 192.0.2.1 host-service dhcp-server";
    let text = text
        .replace("SERVER", server)
        .replace("DEVICE", "R node a device-interface")
        .replace("R ", "router pair ");
    config::check(&text).unwrap()
}

/// [`two_uplinks`] with leases in 203.0.113.0/24 and 198.51.100.0/24. `edit` may change these leases.
pub fn two_uplinks_with_leases(
    lines: &str,
    edit: impl FnOnce(&mut LeasedAddress, &mut LeasedAddress),
) -> Operational {
    let valid = two_uplinks(lines);
    let giid = |name| interface(&valid, name).giid;
    let (mut one, mut two) = (lease_in("203.0.113"), lease_in("198.51.100"));
    edit(&mut one, &mut two);
    let leases = UplinkLeases::of_dhcp([(giid("one"), one), (giid("two"), two)]);
    Operational::new(Arc::new(valid), "pair", &leases)
}

pub fn compile_first_node(valid: &Operational) -> forwarding::Plan {
    let (router, node) = first_node(valid);
    let inputs = PlanInputs {
        process: DataPlaneProcessSettings::FOR_OFFLINE_ANALYSIS,
        grouping: &GroupAssignment::default(),
        committed: valid.committed(),
        router,
        node,
        fetched: &FetchedAddresses::new(),
    };
    inputs.compile().0
}

/// The example with further `lines`, in which `TRUNK` stands for the path of the trunk's network-interfaces.
pub fn dual_stack(lines: &[&str]) -> Valid {
    let mut text = include_str!("../../../proto/config/examples/dual-stack.conf").to_owned();
    text.extend(lines.iter().flat_map(|it| ["config authority ", it, "\n"]));
    config::check(&text.replace(
        "TRUNK",
        "router pair node a device-interface trunk network-interface",
    ))
    .unwrap()
}

pub fn with_prefix(valid: &Valid, prefix: Option<&str>, stale: &[&str]) -> Operational {
    let lease = Ipv6Lease {
        link_local: "fe80::2".parse().unwrap(),
        router: "fe80::1".parse().ok(),
        addresses: Vec::new(),
        prefix: prefix.map(|it| it.parse().unwrap()),
        stale_prefixes: stale.iter().map(|it| it.parse().unwrap()).collect(),
        resolvers: Vec::new(),
        mtu: None,
    };
    let ipv6 = [(interface(valid, "wan").giid, lease)].into();
    Operational::new(
        Arc::new(valid.clone()),
        "pair",
        &UplinkLeases {
            ipv6,
            ..UplinkLeases::default()
        },
    )
}

pub fn interface<'a>(valid: &'a impl Routers, name: &str) -> &'a NetworkInterface {
    let mut all = first_node(valid).0.all_interfaces();
    all.find(|it| it.name.as_str() == name).unwrap()
}
