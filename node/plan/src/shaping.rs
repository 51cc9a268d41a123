//! Compiles the shaping settings of uplinks.

use std::collections::BTreeSet;

use config::valid::{NetworkInterface, Router};
use forwarding::{InterfacePlan, ShapingPlan};

/// The header, frame check sequence, preamble and inter-frame gap.
const ETHERNET_OVERHEAD_BYTES: u16 = 38;
const VLAN_TAG_BYTES: u16 = 4;
const PPPOE_HEADER_BYTES: u16 = 8;

/// The shaping of `network`, whose number [`number_shaped_uplinks`] sets.
pub(super) fn shaping_plan(network: &NetworkInterface) -> Option<ShapingPlan> {
    let shaping = network.shaping?;
    let default_overhead = ETHERNET_OVERHEAD_BYTES
        + VLAN_TAG_BYTES * u16::from(network.vlan.is_tagged())
        + PPPOE_HEADER_BYTES * u16::from(network.pppoe.is_some());
    Some(ShapingPlan {
        uplink_number: 0,
        upload_bits_per_second: shaping.upload_bits_per_second,
        download_bits_per_second: shaping.download_bits_per_second,
        overhead_bytes: shaping.overhead_bytes.unwrap_or(default_overhead),
        is_atm: shaping.is_atm,
    })
}

/// Numbers the shaped uplinks over both nodes, because the fabric carries the numbers.
pub(super) fn number_shaped_uplinks(router: &Router, plans: &mut [InterfacePlan]) {
    let networks = router.nodes.iter().flat_map(super::network_interfaces);
    let shaped: BTreeSet<_> = networks
        .filter(|it| it.shaping.is_some())
        .map(|it| it.giid)
        .collect();
    for (giid, number) in shaped.into_iter().zip(0..=u8::MAX) {
        let plan = plans.iter_mut().find(|it| it.giid == giid);
        if let Some(shaping) = plan.and_then(|it| it.shaping.as_mut()) {
            shaping.uplink_number = number;
        }
    }
}
