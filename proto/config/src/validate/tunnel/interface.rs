//! Derives an interface on each node from each tunnel, so that all other settings can refer to it as to any interface.

use crate::candidate::{Block, LocatedText};
use crate::findings::Findings;
use crate::problem::Problem;
use crate::schema::Item;
use crate::schema::authority::NAME;
use crate::schema::interface::{
    ADDRESS, DEVICE_INTERFACE, ENFORCED_MSS, GLOBAL_INTERFACE_ID, LINUX_DEVICE_NAME, MTU,
    NETWORK_INTERFACE,
};
use crate::schema::node::NODE;
use crate::schema::tunnel::{
    DERIVED_FROM_TUNNEL, MAX_TUNNELS, TUNNEL, TUNNEL_ADDRESS, TUNNEL_ENFORCED_MSS,
    TUNNEL_GLOBAL_ID, TUNNEL_MTU, WIREGUARD,
};
use crate::valid::Tunnel;
use crate::validate::expand::overlay_block;
use crate::validate::global_id::derive_global_id;

/// Leaves room for WireGuard over IPv6 in 1500 bytes.
const DEFAULT_WIREGUARD_MTU: u16 = 1_420;
/// Leaves room for OpenVPN or ESP in UDP over IPv4 with any supported algorithm.
const DEFAULT_MTU: u16 = 1_400;

/// The global ID of a tunnel's interface. The next ID belongs to the link for its encrypted packets.
pub(crate) fn global_id_of(tunnel: &Block) -> u16 {
    // Derived IDs are even, so that two tunnels never overlap by one.
    let derived = || u16::try_from(derive_global_id(tunnel.key(), 0)).unwrap_or(u16::MAX) & !1;
    tunnel
        .get_if_valid(&TUNNEL_GLOBAL_ID)
        .unwrap_or_else(derived)
}

pub(crate) fn mtu_of(tunnel: &Block) -> u16 {
    let default = tunnel
        .block(&WIREGUARD)
        .map_or(DEFAULT_MTU, |_| DEFAULT_WIREGUARD_MTU);
    tunnel.get_if_valid(&TUNNEL_MTU).unwrap_or(default)
}

pub(in crate::validate) fn add_tunnel_interfaces(router: &mut Block, findings: &mut Findings) {
    let tunnels: Vec<_> = router.blocks(&TUNNEL).take(MAX_TUNNELS).cloned().collect();
    for tunnel in &tunnels {
        if let Some(problem) = name_conflict(router, tunnel) {
            findings.error(problem);
            continue;
        }
        findings.record_shared_path(tunnel);
        for node in router.child_blocks_mut(&NODE) {
            add_interface(node, tunnel);
        }
    }
}

fn name_conflict(router: &Block, tunnel: &Block) -> Option<Problem> {
    let devices = router
        .blocks(&NODE)
        .flat_map(|it| it.blocks(&DEVICE_INTERFACE));
    let mut blocks = devices.flat_map(|it| it.blocks(&NETWORK_INTERFACE).chain([it]));
    let other = blocks.find(|it| it.key() == tunnel.key())?;
    let reason = format!(
        "a {} has this name{}",
        other.branch.name,
        other.line_number_suffix(&NAME)
    );
    Some(tunnel.block_problem(reason, "give the tunnel another name"))
}

/// Adds the device-interface and network-interface of `tunnel` to `node`. Both get the tunnel's path, so that errors
/// name what the user wrote.
fn add_interface(node: &mut Block, tunnel: &Block) {
    let (giid, at) = (global_id_of(tunnel), tunnel.at);
    let word = |text: String| LocatedText { text, at };
    let device = node.child_or_insert(&DEVICE_INTERFACE, &tunnel.key_values, at);
    device.path.clone_from(&tunnel.path);
    device.add_value(&DERIVED_FROM_TUNNEL, "true".into());
    device.add_value(
        &LINUX_DEVICE_NAME,
        word(format!("{}{giid}", Tunnel::INNER_DEVICE_PREFIX)),
    );
    let interface = device.child_or_insert(&NETWORK_INTERFACE, &tunnel.key_values, at);
    interface.path.clone_from(&tunnel.path);
    interface.add_value(&GLOBAL_INTERFACE_ID, word(giid.to_string()));
    interface.add_value(&MTU, word(mtu_of(tunnel).to_string()));
    if let Some(mss) = tunnel.get_if_valid(&TUNNEL_ENFORCED_MSS) {
        interface.add_value(&ENFORCED_MSS, word(mss));
    }
    overlay_block(interface, tunnel, is_interface_setting);
    for address in tunnel.blocks(&TUNNEL_ADDRESS) {
        let copy = interface.child_or_insert(&ADDRESS, &address.key_values, address.at);
        overlay_block(copy, address, |_| true);
    }
}

/// Whether `item` is not one of the settings that only a tunnel has.
fn is_interface_setting(item: &Item) -> bool {
    let is_it = |other: &Item| match (*item, *other) {
        (Item::Leaf(a), Item::Leaf(b)) => core::ptr::eq(a, b),
        (Item::Branch(a), Item::Branch(b)) => core::ptr::eq(a, b),
        (Item::Leaf(_), Item::Branch(_)) | (Item::Branch(_), Item::Leaf(_)) => false,
    };
    !TUNNEL.items.iter().any(is_it) || NETWORK_INTERFACE.items.iter().any(is_it)
}
