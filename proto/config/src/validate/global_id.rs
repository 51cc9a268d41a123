//! Derives omitted global interface IDs, and checks that all IDs are unique.
//!
//! Sessions store the ID, so a derived one depends on no other interface. For the same reason a collision is
//! an error: resolving it could renumber an interface that is in use.

use std::collections::{BTreeMap, HashMap};

use super::view::{self, Device, Interface, Router};
use crate::candidate::{Block, LocatedText};
use crate::findings::Findings;
use crate::schema::interface::{DEVICE_INTERFACE, GLOBAL_INTERFACE_ID, NETWORK_INTERFACE, VLAN};
use crate::schema::node::NODE;

/// The lowest global interface ID that is derived automatically; lower IDs are left for explicit use.
const MIN_DERIVED_INTERFACE_ID: u32 = 1_024;

/// Derives a global interface ID from the FNV-1a hash of the device name plus the VLAN tag, so that the VLANs of one
/// device never collide. Members that run different builds must agree on this function.
pub(super) fn derive_global_id(device: &str, vlan: u16) -> u32 {
    let count = 65_536 - MIN_DERIVED_INTERFACE_ID;
    let hash = device.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    MIN_DERIVED_INTERFACE_ID + (hash % count + u32::from(vlan)) % count
}

/// The device name from which global IDs are derived: equal on both nodes for a shared device, and unique otherwise.
fn device_name_for_global_id(router: &Router<'_>, device: &Device<'_>) -> String {
    match router.counterpart_device(device) {
        Some(other) => device.name.min(other.name).to_owned(),
        None if device.vrrp.is_some() || view::is_host(device.block) => device.name.to_owned(),
        None => format!("{} {}", device.node, device.name),
    }
}

/// Sets `global-id` on each network-interface of `router` that has none.
pub(super) fn assign_global_ids(router: &mut Block) {
    let view = view::router_view(router);
    let seeds: HashMap<_, _> = view
        .devices()
        .map(|it| {
            let names = [it.node, it.name].map(str::to_owned);
            (names, device_name_for_global_id(&view, it))
        })
        .collect();
    for node in router.child_blocks_mut(&NODE) {
        let name = node.key().to_owned();
        for device in node.child_blocks_mut(&DEVICE_INTERFACE) {
            let seed = seeds.get(&[name.clone(), device.key().to_owned()]);
            let interfaces = device.child_blocks_mut(&NETWORK_INTERFACE);
            for interface in interfaces.filter(|it| !it.has(&GLOBAL_INTERFACE_ID)) {
                if let Some((seed, vlan)) = seed.zip(interface.get_if_valid(&VLAN)) {
                    let (text, at) = (derive_global_id(seed, vlan).to_string(), interface.at);
                    interface.add_value(&GLOBAL_INTERFACE_ID, LocatedText { text, at });
                }
            }
        }
    }
}

/// Checks that global interface IDs are unique, except that a shared interface has the same ID on both nodes.
pub(super) fn check_global_ids(router: &Router<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<u16, (&Device<'_>, &Interface<'_>)> = BTreeMap::new();
    for device in router.devices() {
        let other_half = router.counterpart_device(device);
        for interface in &device.interfaces {
            let Some(giid) = interface.giid else { continue };
            let (first_device, first) = *seen.entry(giid).or_insert((device, interface));
            // A tag that is used twice has its own error.
            let same_vlan = core::ptr::eq(device, first_device) && first.vlan == interface.vlan;
            if !same_vlan && !other_half.is_some_and(|other| core::ptr::eq(other, first_device)) {
                findings.error(interface.block.leaf_problem(
                    &GLOBAL_INTERFACE_ID,
                    format!(
                        "{} of node {} has this id{}",
                        first.name,
                        first.node,
                        first.block.line_number_suffix(&GLOBAL_INTERFACE_ID)
                    ),
                    format!(
                        "give the newer interface an unused global-id below {MIN_DERIVED_INTERFACE_ID}"
                    ),
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_global_id_matches_the_fnv_test_vector() {
        assert_eq!(
            derive_global_id("foobar", 7),
            1_024 + (0xbf9c_f968 + 7) % 64_512
        );
    }
}
