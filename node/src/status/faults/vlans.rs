//! Lists the frames of unknown VLANs, and finds those that indicate a wrong tag.
//!
//! A trunk often carries VLANs that are not meant for the router, so an unknown tag alone is no fault.

use std::collections::BTreeSet;

use config::valid::{DeviceInterface, NetworkInterface, Node};
use forwarding::stats::unknown_vlans::UnknownVlan;
use proto::ops::NetworkFault;
use types::VlanId;

use super::new_fault;
use crate::status::NodeView;

/// How long the last frame of an unknown VLAN counts as evidence.
const FRAME_RELEVANCE_MS: u64 = 300_000;

/// The VLANs that are still unknown, each with its device.
fn unknown_vlans<'a>(ctx: &NodeView, node: &'a Node) -> Vec<(&'a DeviceInterface, UnknownVlan)> {
    let with_device = |seen: UnknownVlan| {
        let mut devices = node.device_interfaces.iter();
        let device = devices.find(|it| {
            it.network_interfaces
                .iter()
                .any(|it| it.giid == seen.interface)
        })?;
        let is_unknown = device
            .network_interfaces
            .iter()
            .all(|it| it.vlan != seen.vlan);
        is_unknown.then_some((device, seen))
    };
    let all = ctx.data_plane.flows().unknown_vlans();
    all.into_iter().filter_map(with_device).collect()
}

pub(in crate::status) fn unknown_vlan_rows(ctx: &NodeView) -> Vec<proto::ops::UnknownVlan> {
    let valid = ctx.valid_config();
    let node = ctx.identity.find_router_and_node(&valid).into_iter();
    let all = node.flat_map(|(_, node)| unknown_vlans(ctx, node));
    let rows = all.map(|(device, seen)| proto::ops::UnknownVlan {
        device: device.linux_device_name.clone(),
        vlan: seen.vlan.0.into(),
        frames: seen.frames,
        mac: seen.mac.to_string(),
        address: seen.address.map(|it| it.to_string()),
        last_unix_ms: seen.unix_ms,
    });
    rows.collect()
}

/// Reports each unknown VLAN whose sender has an address of another VLAN, or has none while a VLAN has no hosts.
pub(super) fn wrong_vlan_faults(ctx: &NodeView, node: &Node) -> Vec<NetworkFault> {
    let since = ctx.clock.unix_millis().saturating_sub(FRAME_RELEVANCE_MS);
    let neighbors = ctx.data_plane.status().neighbors();
    let inhabited: BTreeSet<_> = neighbors.iter().map(|it| it.interface).collect();
    let fault = |(device, seen): (&DeviceInterface, UnknownVlan)| {
        let is_meant = |it: &&NetworkInterface| {
            let mut subnets = it.addresses.iter().filter_map(|it| it.interface.subnet());
            let has_moved_there = neighbors
                .iter()
                .any(|host| (host.interface, host.mac) == (it.giid, seen.mac));
            match seen.address {
                Some(ip) if !it.addresses.is_empty() => {
                    !has_moved_there && subnets.any(|it| it.contains(&ip))
                }
                Some(_) | None => it.vlan.is_tagged() && !inhabited.contains(&it.giid),
            }
        };
        let meant = device.network_interfaces.iter().find(is_meant)?;
        let sender = seen
            .address
            .map_or_else(|| seen.mac.to_string(), |ip| format!("{ip} ({})", seen.mac));
        let (name, linux) = (&meant.name, &device.linux_device_name);
        let (emptiness, next_step) = if inhabited.contains(&meant.giid) {
            ("", "correct the VLAN of that host's switch port".to_owned())
        } else {
            let command = format!("set network-interface {name} vlan {}", seen.vlan.0);
            (
                " and has no hosts",
                format!("correct the switch port, or the tag in the shell: {command}"),
            )
        };
        let [sent, expected] = [seen.vlan, meant.vlan].map(tag_text);
        let found = format!(
            "{sender} sends with {sent} on {linux}, but {name} expects {expected}{emptiness}"
        );
        let applies = seen.unix_ms >= since && ctx.data_plane.punt().is_active(meant.giid);
        applies.then(|| new_fault("wrong-vlan", found, &next_step))
    };
    unknown_vlans(ctx, node)
        .into_iter()
        .filter_map(fault)
        .collect()
}

fn tag_text(vlan: VlanId) -> String {
    if vlan.is_tagged() {
        format!("VLAN tag {}", vlan.0)
    } else {
        "no VLAN tag".to_owned()
    }
}
