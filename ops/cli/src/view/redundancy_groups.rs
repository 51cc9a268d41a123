//! Renders `show redundancy-groups`: each group's state on both nodes and its tracked objects.

use core::fmt::Write as _;
use core::iter::repeat;

use proto::ops::{RedundancyGroup, RedundancyGroupsReply, TrackedNeighbor};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_timestamp, yes_no};
use crate::view::{View, ViewOptions};

impl View for RedundancyGroupsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let mut text = nodes_table(&self.groups, options.rows);
        text.push('\n');
        for group in &self.groups {
            let (name, policy) = (&group.name, &group.revert_policy);
            let subject = format!("Placement of {name} (revert policy {policy})");
            let _infallible = writeln!(text, "{subject}: {}", group.placement);
        }
        if self.groups.iter().any(|group| !group.tracked.is_empty()) {
            text.push_str("\nTracked neighbors\n");
            text.push_str(&tracked_neighbors_table(&self.groups, options.rows));
        }
        if self.groups.iter().any(|group| !group.conditions.is_empty()) {
            text.push_str("\nTracked local conditions\n");
            text.push_str(&tracked_conditions_table(&self.groups, options.rows));
        }
        text
    }
}

/// Describes the probe target of a tracked neighbor: address, TCP port, HTTP path and last HTTP status.
fn probe_target(neighbor: &TrackedNeighbor) -> String {
    let words = [
        Some(neighbor.address.clone()),
        neighbor.tcp_port.map(|port| format!("tcp {port}")),
        neighbor.http_path.clone(),
        neighbor.http_status.map(|it| format!("(last {it})")),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn nodes_table(groups: &[RedundancyGroup], rows: RowLimit) -> String {
    let members = groups.iter().flat_map(|it| repeat(it).zip(&it.nodes));
    TableBuilder::new(members)
        .column("Group", |(group, _)| &group.name)
        .column("Node", |(_, it)| &it.name)
        .column("State", |(_, it)| &it.state)
        .column("Epoch", |(_, it)| &it.epoch)
        .column("Priority", |(_, it)| {
            format!("{} / {}", it.priority_configured, it.priority_effective)
        })
        .column("Preempt", |(group, _)| yes_no(group.preempt))
        .column("Interfaces", |(group, _)| group.interfaces.join(", "))
        .optional_column("Transitions", |(_, it)| it.transitions)
        .optional_column("Last change", |(_, it)| {
            it.last_change_unix_ms.map(format_timestamp)
        })
        .optional_column("Cause", |(_, it)| it.last_cause.as_ref())
        .render(rows)
}

fn tracked_neighbors_table(groups: &[RedundancyGroup], rows: RowLimit) -> String {
    let neighbors = groups.iter().flat_map(|it| repeat(it).zip(&it.tracked));
    TableBuilder::new(neighbors)
        .column("Group", |(group, _)| &group.name)
        .column("Neighbor", |(_, it)| probe_target(it))
        .optional_column("Via", |(_, it)| it.gateway.as_ref())
        .column("Device", |(_, it)| &it.device)
        .column("Weight", |(_, it)| it.weight)
        .column("State", |(_, it)| &it.state)
        .column("Probes", |(_, it)| it.asked)
        .column("Replies", |(_, it)| it.answered)
        .optional_column("Last reply", |(_, it)| {
            it.last_answer_unix_ms.map(format_timestamp)
        })
        .optional_column("BFD", |(_, it)| Some(&it.bfd.as_ref()?.state))
        .optional_column("Detection", |(_, it)| {
            let ms = it.bfd.as_ref()?.detection_time_us? / 1_000;
            Some(format!("{ms} ms"))
        })
        .render(rows)
}

fn tracked_conditions_table(groups: &[RedundancyGroup], rows: RowLimit) -> String {
    let conditions = groups.iter().flat_map(|it| repeat(it).zip(&it.conditions));
    TableBuilder::new(conditions)
        .column("Group", |(group, _)| &group.name)
        .column("Condition", |(_, it)| &it.name)
        .column("Weight", |(_, it)| it.weight)
        .column("State", |(_, it)| &it.state)
        .render(rows)
}
