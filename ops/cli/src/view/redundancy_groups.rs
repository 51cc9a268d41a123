//! Renders `show redundancy-groups`: each group's state on both nodes and its tracked objects.

use core::fmt::Write as _;

use proto::ops::{GroupMember, RedundancyGroup, RedundancyGroupsReply, TrackedNeighbor};

use crate::args::Rows;
use crate::render::{Table, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions};

impl View for RedundancyGroupsReply {
    fn body(&self, options: ViewOptions) -> String {
        let mut text = Table::with_rows(
            [
                "Group",
                "Node",
                "State",
                "Epoch",
                "Priority",
                "Preempt",
                "Interfaces",
                "Transitions",
                "Last change",
                "Cause",
            ],
            self.groups.iter().flat_map(nodes),
        )
        .render(options.rows);
        text.push('\n');
        for group in &self.groups {
            let RedundancyGroup {
                name,
                revert_policy,
                placement,
                ..
            } = group;
            let _infallible = writeln!(
                text,
                "Placement of {name} (revert policy {revert_policy}): {placement}"
            );
        }
        if self.groups.iter().any(|group| !group.tracked.is_empty()) {
            text.push_str("\nTracked neighbors\n");
            text.push_str(&tracked(&self.groups, options.rows));
        }
        if self.groups.iter().any(|group| !group.conditions.is_empty()) {
            text.push_str("\nTracked local conditions\n");
            let rows = self.groups.iter().flat_map(conditions);
            let table = Table::with_rows(["Group", "Condition", "Weight", "State"], rows);
            text.push_str(&table.render(options.rows));
        }
        text
    }
}

fn conditions(group: &RedundancyGroup) -> impl Iterator<Item = [String; 4]> {
    group.conditions.iter().map(|it| {
        [
            group.name.clone(),
            it.name.clone(),
            it.weight.to_string(),
            it.state.clone(),
        ]
    })
}

fn nodes(group: &RedundancyGroup) -> impl Iterator<Item = [String; 10]> {
    let row = |node: &GroupMember| {
        let (configured, effective) = (node.priority_configured, node.priority_effective);
        [
            group.name.clone(),
            node.name.clone(),
            node.state.clone(),
            node.epoch.clone(),
            format!("{configured} / {effective}"),
            if group.preempt { "yes" } else { "no" }.to_owned(),
            group.interfaces.join(", "),
            or_unknown(node.transitions),
            or_unknown(node.last_change_unix_ms.map(format_timestamp)),
            or_unknown(node.last_cause.as_ref()),
        ]
    };
    group.nodes.iter().map(row)
}

/// Describes the probe target of a tracked neighbor: address, TCP port, HTTP path and last HTTP status.
fn probe_target(neighbor: &TrackedNeighbor) -> String {
    let words = [
        Some(neighbor.address.clone()),
        neighbor.tcp_port.map(|port| format!("tcp {port}")),
        neighbor.http_path.clone(),
        neighbor
            .http_status
            .map(|status| format!("(last {status})")),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn tracked(groups: &[RedundancyGroup], rows: Rows) -> String {
    let row = |group: &RedundancyGroup, neighbor: &TrackedNeighbor| {
        let bfd = neighbor.bfd.as_ref();
        let detection = bfd.and_then(|bfd| bfd.detection_time_us);
        [
            group.name.clone(),
            probe_target(neighbor),
            or_unknown(neighbor.gateway.as_ref()),
            neighbor.device.clone(),
            neighbor.weight.to_string(),
            neighbor.state.clone(),
            neighbor.asked.to_string(),
            neighbor.answered.to_string(),
            or_unknown(neighbor.last_answer_unix_ms.map(format_timestamp)),
            or_unknown(bfd.map(|bfd| &bfd.state)),
            or_unknown(detection.map(|us| format!("{} ms", us / 1_000))),
        ]
    };
    let neighbors = groups.iter().flat_map(|group| {
        let tracked = group.tracked.iter();
        tracked.map(move |neighbor| row(group, neighbor))
    });
    Table::with_rows(
        [
            "Group",
            "Neighbor",
            "Via",
            "Device",
            "Weight",
            "State",
            "Probes",
            "Replies",
            "Last reply",
            "BFD",
            "Detection",
        ],
        neighbors,
    )
    .render(rows)
}
