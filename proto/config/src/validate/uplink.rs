//! Validates the PPPoE client and the IPv6 client of an uplink.

use super::view::{Device, Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::dhcp::is_client;
use crate::schema::interface::{ENFORCED_MSS, MTU, ROUTER_ADVERTISEMENT, USE_PHYSICAL_MAC};
use crate::schema::uplink::{
    DUID, IPV6_ADDRESS_MODE, IPV6_CLIENT, IPV6_CLIENT_ENABLED, PPPOE, PPPOE_ACCESS_CONCENTRATOR,
    PPPOE_PASSWORD, PPPOE_SERVICE_NAME, PPPOE_USER_NAME, PREFIX_DELEGATION, configured_duid,
};
use crate::valid::Ipv6AddressMode;

/// The largest MTU that the client requests by RFC 4638.
const MAX_PPPOE_MTU: u16 = 1_500;
/// PAP has one length byte for the name, and one for the password (RFC 1334 §2.2.1).
const MAX_PPPOE_TEXT_BYTES: usize = 255;
pub(super) fn is_pppoe(interface: &Block) -> bool {
    interface.block(&PPPOE).is_some()
}

pub(super) fn is_ipv6_client(interface: &Block) -> bool {
    enabled_ipv6_client(interface).is_some()
}

fn enabled_ipv6_client(interface: &Block) -> Option<&Block> {
    interface.enabled_block(&IPV6_CLIENT, &IPV6_CLIENT_ENABLED)
}

/// Whether a provider assigns the interface's address and gateway: for IPv4 if `v4` is set, or else for IPv6.
pub(super) fn leases_address(interface: &Block, v4: bool) -> bool {
    if v4 {
        is_client(interface) || is_pppoe(interface)
    } else {
        is_ipv6_client(interface)
    }
}

pub(super) fn leases_any_address(interface: &Block) -> bool {
    leases_address(interface, true) || leases_address(interface, false)
}

pub(super) fn check_uplinks(router: &Router<'_>, findings: &mut Findings) {
    for device in router.devices() {
        for interface in &device.interfaces {
            let pppoe = interface.block.block(&PPPOE);
            let ipv6 = enabled_ipv6_client(interface.block);
            if let Some(block) = pppoe {
                check_pppoe(device, interface, block, findings);
                check_pppoe_defaults_match(router, interface, findings);
            }
            if let Some(block) = ipv6 {
                check_ipv6_client(interface, block, findings);
            }
            if let Some(block) = pppoe.or(ipv6) {
                check_faces_provider(interface, block, findings);
            }
        }
    }
}

fn check_faces_provider(interface: &Interface<'_>, client: &Block, findings: &mut Findings) {
    if interface.is_host_veth {
        let reason = "a host interface has no provider";
        findings.error(client.block_problem(reason, "move it to the uplink"));
    }
    if interface.block.is_true(&ROUTER_ADVERTISEMENT) {
        findings.error(interface.block.leaf_problem(
            &ROUTER_ADVERTISEMENT,
            "the advertisements would go to the provider",
            "enable it on internal interfaces only",
        ));
    }
}

fn check_pppoe(
    device: &Device<'_>,
    interface: &Interface<'_>,
    block: &Block,
    findings: &mut Findings,
) {
    if is_client(interface.block) {
        let reason = "the interface is also a DHCP client";
        findings.error(block.block_problem(reason, "remove one of the two"));
    }
    if interface.block.get_if_valid(&MTU) > Some(MAX_PPPOE_MTU) {
        let reason = format!("PPPoE carries at most {MAX_PPPOE_MTU} bytes");
        findings.error(
            interface
                .block
                .leaf_problem(&MTU, reason, "lower it, or remove it"),
        );
    }
    for address in &interface.addresses {
        let reason = "the provider assigns the addresses of a PPPoE interface";
        let next_step = "remove it; use a nat-pool or bidirectional-nat for further addresses";
        findings.error(address.block.block_problem(reason, next_step));
    }
    for leaf in [
        &PPPOE_USER_NAME,
        &PPPOE_PASSWORD,
        &PPPOE_SERVICE_NAME,
        &PPPOE_ACCESS_CONCENTRATOR,
    ] {
        if block
            .value_texts(leaf)
            .any(|it| it.len() > MAX_PPPOE_TEXT_BYTES)
        {
            let reason = format!("it has more than {MAX_PPPOE_TEXT_BYTES} bytes");
            findings.error(block.leaf_problem(leaf, reason, "type the provider's value"));
        }
    }
    if device.vrrp.is_some_and(|it| it.is_true(&USE_PHYSICAL_MAC)) {
        let reason = "with use-physical-address, each failover ends the PPPoE session";
        findings.add_warning(
            block.block_problem(reason, "use shared-phys-address if the link allows it"),
        );
    }
}

/// Reports a setting whose default PPPoE changes, if only one half of a shared interface has it. The general
/// comparison of the halves knows only the schema's defaults.
fn check_pppoe_defaults_match(
    router: &Router<'_>,
    interface: &Interface<'_>,
    findings: &mut Findings,
) {
    let Some(other) = router.counterpart_interface(interface) else {
        return;
    };
    for leaf in [&MTU, &ENFORCED_MSS] {
        if interface.block.value_texts(leaf).next() == leaf.default_value()
            && !other.block.has(leaf)
        {
            let reason = "the other half has the default of a PPPoE interface";
            findings.error(interface.block.leaf_problem(
                leaf,
                reason,
                "type the same in both halves",
            ));
        }
    }
}

fn check_ipv6_client(interface: &Interface<'_>, block: &Block, findings: &mut Findings) {
    if interface.has_static_address_of_family(false) {
        let reason = "the interface also has an IPv6 address";
        findings.error(block.block_problem(reason, "remove one of the two"));
    }
    if block.has(&DUID) && configured_duid(block).is_none() {
        let next_step = "type 3 to 130 hexadecimal bytes, such as 00:03:00:01:02:00:00:00:00:01";
        findings.error(block.leaf_problem(&DUID, "it is not a DUID", next_step));
    }
    if block.get_if_valid(&PREFIX_DELEGATION) == Some(false)
        && block.get_if_valid(&IPV6_ADDRESS_MODE) == Some(Ipv6AddressMode::None)
    {
        let reason = "the client would request neither an address nor a prefix";
        findings.error(block.block_problem(reason, "change address-mode or prefix-delegation"));
    }
}
