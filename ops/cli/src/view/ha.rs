//! Renders `show ha`: HA status, failed checks, HA links and failover timelines.

use core::fmt::Write as _;

use proto::ops::{FailedCheck, Failover, HaGroup, HaLink, HaPeer, HaReply, HaStorage, Leaders};

use crate::args::Rows;
use crate::render::{
    Table, UNKNOWN, elapsed_ns, format_duration_ms, format_timestamp, micros, or_unknown, size,
};
use crate::view::{View, ViewOptions};

impl View for HaReply {
    fn body(&self, options: ViewOptions) -> String {
        let mut text = verdict(self);
        text.push_str(&nodes(self));
        if !self.reasons.is_empty() {
            text.push_str("\nThis node is not ready because\n");
            for (number, reason) in (1..).zip(&self.reasons) {
                let _infallible = writeln!(text, " {number}. {reason}");
            }
        }
        if !self.groups.is_empty() {
            text.push_str("\nRedundancy groups\n");
            text.push_str(&groups(&self.groups));
        }
        text.extend(["\nSessions", replication_state(self), "\n"]);
        text.push_str(&sessions(self));
        if let Some(storage) = &self.storage {
            text.push_str("\nStorage\n");
            text.push_str(&disk(storage));
        }
        if !self.links.is_empty() {
            text.push_str("\nHA links\n");
            text.push_str(&links(&self.links, options.rows));
        }
        if !self.failovers.is_empty() {
            text.push_str("\nTakeovers by this node (times since the peer was last heard)\n");
            text.push_str(&failovers(&self.failovers, options.rows));
        }
        text
    }
}

/// Formats the overall HA state on the first line, followed by the failed checks grouped by root cause.
fn verdict(reply: &HaReply) -> String {
    let state = match reply.verdict.as_str() {
        "maintenance" => "in maintenance",
        "no-quorum" => "without a quorum (no-quorum)",
        "split-brain" => "active on both nodes (split-brain)",
        word => word,
    };
    let mut text = format!("The pair is {state}\n");
    let causes = (0..)
        .zip(&reply.checks)
        .filter(|(_, it)| it.caused_by.is_none());
    for (number, (index, check)) in (1..).zip(causes) {
        let FailedCheck {
            name,
            found,
            next_step,
            ..
        } = check;
        let _infallible = writeln!(text, " {number}. {name}: {found}\n    next: {next_step}");
        let effects = reply.checks.iter().filter(|it| it.caused_by == Some(index));
        for effect in effects.clone() {
            let _infallible = writeln!(text, "    causes {}: {}", effect.name, effect.found);
        }
        // The operator may have to continue without a quorum before the cause is repaired.
        if let Some(quorum) = effects.into_iter().find(|it| it.name == "quorum") {
            let _infallible = writeln!(text, "    for the quorum: {}", quorum.next_step);
        }
    }
    text.push('\n');
    text
}

fn nodes(reply: &HaReply) -> String {
    let mut table = Table::new([
        "Router",
        "Node",
        "Role state",
        "Epoch",
        "Leader of",
        "Config index",
        "Session lag",
        "Last heard",
        "Last failover",
        "Ready",
    ]);
    table.push([
        reply.router.clone(),
        reply.node.clone(),
        reply.role.clone(),
        reply.epoch.clone(),
        leader_of(reply.leaders.as_ref(), &reply.node),
        reply.config_revision.to_string(),
        format_duration_ms(reply.session_lag_ms),
        UNKNOWN.to_owned(),
        or_unknown(
            reply
                .failovers
                .last()
                .and_then(|takeover| wall_time(&takeover.decided_unix_ns)),
        ),
        if reply.ready { "yes" } else { "no" }.to_owned(),
    ]);
    if let Some(peer) = &reply.peer {
        table.push(peer_row(reply, peer));
    }
    table.render(Rows::All)
}

/// The peer's row. Values that the peer has not reported are shown as unknown; `--node` queries the peer directly.
fn peer_row(reply: &HaReply, peer: &HaPeer) -> [String; 10] {
    [
        reply.router.clone(),
        peer.name.clone(),
        or_unknown(peer.role.as_ref()),
        or_unknown(peer.epoch.as_ref()),
        leader_of(reply.leaders.as_ref(), &peer.name),
        or_unknown(peer.config_revision),
        or_unknown(peer.session_lag_ms.map(format_duration_ms)),
        peer.last_heard_ms
            .map_or_else(|| "never".to_owned(), format_duration_ms),
        or_unknown(peer.last_takeover_unix_ms.map(format_timestamp)),
        or_unknown(peer.ready.map(|ready| if ready { "yes" } else { "no" })),
    ]
}

fn leader_of(leaders: Option<&Leaders>, node: &str) -> String {
    let Some(leaders) = leaders else {
        return UNKNOWN.to_owned();
    };
    let leads = |leader: &Option<String>| leader.as_deref() == Some(node);
    match (leads(&leaders.control), leads(&leaders.state)) {
        (true, true) => "control, state".to_owned(),
        (true, false) => "control".to_owned(),
        (false, true) => "state".to_owned(),
        (false, false) => UNKNOWN.to_owned(),
    }
}

fn groups(groups: &[HaGroup]) -> String {
    let row = |group: &HaGroup| {
        let active_on = Some(group.active_on.join(", ")).filter(|nodes| !nodes.is_empty());
        [
            group.name.clone(),
            or_unknown(active_on),
            group.epoch.clone(),
            group.interfaces.join(", "),
        ]
    };
    let titles = ["Group", "Active on", "Epoch", "Interfaces"];
    Table::with_rows(titles, groups.iter().map(row)).render(Rows::All)
}

/// The suffix of the "Sessions" heading. Checksums often differ under traffic, so a difference is a fault only if a
/// related health check fails.
fn replication_state(reply: &HaReply) -> &'static str {
    let is_relevant = |it: &FailedCheck| {
        [
            "roles",
            "quorum",
            "groups",
            "peer",
            "standby",
            "replication",
            "refusals",
            "drift",
        ]
        .contains(&it.name.as_str())
    };
    match &reply.sessions_agreed_checksum {
        None => "",
        Some(committed) if *committed == reply.sessions_checksum => ": in sync",
        Some(_) if reply.checks.iter().any(is_relevant) => {
            ": the tables differ; see the checks above"
        }
        Some(_) => ": in sync, except for changes in transit",
    }
}

fn sessions(reply: &HaReply) -> String {
    let mut table = Table::new(["Table", "Sessions", "Checksum"]);
    table.push([
        "programmed here".to_owned(),
        reply.sessions.to_string(),
        reply.sessions_checksum.clone(),
    ]);
    if let Some(committed) = reply.sessions_agreed {
        let checksum = or_unknown(reply.sessions_agreed_checksum.as_ref());
        table.push([
            "committed by cluster".to_owned(),
            committed.to_string(),
            checksum,
        ]);
    }
    table.render(Rows::All)
}

fn disk(storage: &HaStorage) -> String {
    let mut table = Table::new(["Free", "Total", "Minimum free", "Write blocked for"]);
    table.push([
        size(storage.free_bytes),
        size(storage.total_bytes),
        size(storage.needed_bytes),
        or_unknown(storage.waiting_ms.map(format_duration_ms)),
    ]);
    table.render(Rows::All)
}

fn links(links: &[HaLink], rows: Rows) -> String {
    let row = |link: &HaLink| {
        [
            link.name.clone(),
            link.local.clone(),
            link.remote.clone(),
            link.state.clone(),
            or_unknown(link.rtt_us.map(|rtt| format!("{rtt} us"))),
            or_unknown(link.loss_percent.map(|loss| format!("{loss:.1} %"))),
            link.sent.to_string(),
            link.received.to_string(),
        ]
    };
    let titles = [
        "Link", "Local", "Remote", "State", "RTT", "Loss", "Sent", "Received",
    ];
    Table::with_rows(titles, links.iter().map(row)).render(rows)
}

/// Formats the failover timelines as a table, newest first.
fn failovers(timelines: &[Failover], rows: Rows) -> String {
    let row = |takeover: &Failover| {
        let start = takeover
            .last_heard_unix_ns
            .as_ref()
            .unwrap_or(&takeover.detected_unix_ns);
        let since = |at: &str| or_unknown(elapsed_ns(start, at));
        let since_optional = |at: &Option<String>| at.as_deref().map_or(UNKNOWN.to_owned(), since);
        [
            match &takeover.group {
                Some(group) => format!("{} of {group}", takeover.epoch),
                None => takeover.epoch.clone(),
            },
            or_unknown(wall_time(&takeover.decided_unix_ns)),
            takeover.cause.clone(),
            or_unknown(takeover.outage_us.map(micros)),
            since(&takeover.detected_unix_ns),
            since(&takeover.decided_unix_ns),
            since(&takeover.programmed_unix_ns),
            since_optional(&takeover.announced_unix_ns),
            since_optional(&takeover.first_packet_unix_ns),
            takeover.sessions.to_string(),
        ]
    };
    let titles = [
        "Epoch",
        "Time",
        "Cause",
        "Outage",
        "Detected",
        "Decided",
        "Programmed",
        "Announced",
        "First packet",
        "Sessions",
    ];
    Table::with_rows(titles, timelines.iter().rev().map(row)).render(rows)
}

fn wall_time(unix_ns: &str) -> Option<String> {
    unix_ns
        .parse::<u64>()
        .ok()
        .map(|nanos| format_timestamp(nanos / 1_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_table_lists_the_active_nodes_of_each_group() {
        let group = |name: &str, active_on: &[&str]| HaGroup {
            name: name.to_owned(),
            active_on: active_on.iter().map(ToString::to_string).collect(),
            epoch: "3.2".to_owned(),
            interfaces: vec![format!("lan-{name}"), format!("wan-{name}")],
        };
        let expected = "\
======= =========== ======= ====================
 Group   Active on   Epoch   Interfaces
======= =========== ======= ====================
 east    a, b        3.2     lan-east, wan-east
 west    --          3.2     lan-west, wan-west
";
        assert_eq!(
            groups(&[group("east", &["a", "b"]), group("west", &[])]),
            expected
        );
    }
}
