//! Validates the relays of UDP broadcasts.

use std::net::IpAddr;

use super::references::check_interface_names;
use super::view::Router;
use crate::findings::Findings;
use crate::schema::broadcast_relay::{
    BROADCAST_RELAY, RELAY_INTERFACE, RELAYED_GROUP, RELAYED_PORT,
};
use crate::schema::interface::SOURCE_NAT;

/// The ports that have a relay of their own, with its setting.
const OWN_RELAYS: [(u16, &str); 3] = [
    (67, "dhcp-relay"),
    (68, "dhcp-relay"),
    (5_353, "mdns-relay"),
];

pub(super) fn check_broadcast_relays(router: &Router<'_>, findings: &mut Findings) {
    for relay in router.block.blocks(&BROADCAST_RELAY) {
        check_interface_names(router, relay, &RELAY_INTERFACE, findings);
        if relay.leaf_values(&RELAY_INTERFACE).count() == 1 {
            findings.add_warning(relay.leaf_problem(
                &RELAY_INTERFACE,
                "it is the only one",
                "name at least two networks",
            ));
        }
        let mut members = router.interfaces().filter(|it| {
            relay
                .value_texts(&RELAY_INTERFACE)
                .any(|name| name == it.name)
        });
        if let Some(member) = members.find(|it| {
            it.is_tunnel || it.block.is_true(&SOURCE_NAT) || !it.has_static_address_of_family(true)
        }) {
            let reason = format!(
                "{} is an uplink or a tunnel, or has no IPv4 address",
                member.name
            );
            findings.error(relay.block_problem(reason, "name only your own Ethernet networks"));
        }
        let ports = relay.get_all_if_valid::<u16>(&RELAYED_PORT);
        if let Some((port, setting)) = OWN_RELAYS.iter().find(|it| ports.contains(&it.0)) {
            findings.error(relay.leaf_problem(
                &RELAYED_PORT,
                format!("port {port} needs another relay"),
                format!("use {setting}"),
            ));
        }
        if relay
            .get_all_if_valid::<IpAddr>(&RELAYED_GROUP)
            .iter()
            .any(|it| it.is_ipv6() || !it.is_multicast())
        {
            findings.error(relay.leaf_problem(
                &RELAYED_GROUP,
                "a value is not an IPv4 multicast group",
                "type one in 224.0.0.0/4",
            ));
        }
    }
}
