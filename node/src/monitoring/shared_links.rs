//! Describes the faults that the heartbeat threads find on shared networks.

use std::collections::BTreeMap;

use alarms::AlarmKind;
use vrrp::{FrameKind, GroupStatus};

use crate::status::NodeView;

/// The kind of alarm, the subject and the message of each foreign VRRP router and each lost kind of frame.
pub(super) fn faults(view: &NodeView) -> Vec<(AlarmKind, String, String)> {
    let mut found = Vec::new();
    for status in view.roles.statuses() {
        found.extend(foreign_routers(&status));
        found.extend(lost_frames(view, &status));
    }
    found
}

fn foreign_routers(status: &GroupStatus) -> impl Iterator<Item = (AlarmKind, String, String)> {
    status.members.iter().filter_map(|member| {
        let router = member.ignored_router?;
        let (address, vrid, device) = (router.address, member.vrid, &member.device);
        let sender = if router.has_node_address {
            format!("a host that uses a node's address {address}")
        } else {
            format!("router {address}, which is not configured,")
        };
        let message =
            format!("{sender} advertises virtual router {vrid} on {device}, and is ignored");
        Some((
            AlarmKind::ForeignVrrpRouter,
            format!("{device} {}", member.family),
            message,
        ))
    })
}

fn lost_frames(view: &NodeView, status: &GroupStatus) -> Vec<(AlarmKind, String, String)> {
    let mut interfaces = BTreeMap::<_, Vec<_>>::new();
    for (interface, kind) in &status.link_checks.lost_frames {
        let mut members = status.members.iter();
        if let Some(member) = members.find(|it| it.device_interfaces.contains(interface)) {
            let known = interfaces.entry((&member.device, *kind)).or_default();
            known.push(*interface);
        }
    }
    let node = &view.identity.node;
    let faults = interfaces
        .into_iter()
        .filter_map(|((device, kind), interfaces)| {
            let (name, effect) = match kind {
                FrameKind::Large => (
                    "large frames".to_owned(),
                    "frames of the full MTU between the nodes".to_owned(),
                ),
                FrameKind::Broadcast => (
                    format!("broadcasts of {node}"),
                    format!("broadcasts from node {node} to the other node"),
                ),
                FrameKind::VirtualMac(family) => (
                    format!("{family} virtual MAC"),
                    format!("frames from or to the {family} virtual MAC address at node {node}"),
                ),
            };
            let first = view.interface_name(*interfaces.first()?);
            let others = if interfaces.len() > 1 {
                " and others"
            } else {
                ""
            };
            let message = format!("interface {first}{others} ({device}): {effect} are lost");
            Some((AlarmKind::FramesLost, format!("{device} {name}"), message))
        });
    faults.collect()
}
