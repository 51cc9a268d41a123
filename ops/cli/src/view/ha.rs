//! Renders `show ha`: HA status, failed checks, HA links and failover timelines.

use core::fmt::Write as _;

use proto::ops::{FailedCheck, Failover, HaGroup, HaLink, HaPeer, HaReply, HaStorage, Leaders};

use crate::args::RowLimit;
use crate::render::{
    Table, TableBuilder, UNKNOWN_CELL, format_duration_ms, format_elapsed, format_micros,
    format_size, format_timestamp, or_unknown, yes_no,
};
use crate::view::{View, ViewOptions};

impl View for HaReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let mut text = ha_health_text(self);
        text.push_str(&nodes_table(self));
        if !self.reasons.is_empty() {
            text.push_str("\nThis node is not ready because\n");
            for (number, reason) in (1..).zip(&self.reasons) {
                let _infallible = writeln!(text, " {number}. {reason}");
            }
        }
        if !self.groups.is_empty() {
            text.extend(["\nRedundancy groups\n", &groups_table(&self.groups)]);
        }
        text.extend(["\nSessions", session_sync_label(self), "\n"]);
        text.push_str(&session_checksums_table(self));
        if let Some(storage) = &self.storage {
            text.extend(["\nStorage\n", &storage_table(storage)]);
        }
        if !self.links.is_empty() {
            text.extend(["\nHA links\n", &links_table(&self.links, options.rows)]);
        }
        if !self.failovers.is_empty() {
            text.extend([
                "\nTakeovers by this node (times since the peer was last heard)\n",
                &failovers_table(&self.failovers, options.rows),
            ]);
        }
        text
    }
}

/// Formats the overall HA state on the first line, followed by the failed checks grouped by root cause.
fn ha_health_text(reply: &HaReply) -> String {
    let state = match reply.verdict.as_str() {
        "maintenance" => "in maintenance",
        "no-quorum" => "without a quorum (no-quorum)",
        "split-brain" => "active on both nodes (split-brain)",
        word => word,
    };
    let mut text = format!("The pair is {state}\n");
    let checks = (0..).zip(&reply.checks);
    let causes = checks.filter(|(_, it)| it.caused_by.is_none());
    for (number, (index, check)) in (1..).zip(causes) {
        let (name, found, next_step) = (&check.name, &check.found, &check.next_step);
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
    if !reply.unchecked_interfaces.is_empty() {
        let names = reply.unchecked_interfaces.join(", ");
        let _infallible = writeln!(
            text,
            "The standby's port is unchecked, apart from its carrier, on {names}"
        );
    }
    text.push('\n');
    text
}

fn nodes_table(reply: &HaReply) -> String {
    let titles = [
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
    ];
    let last_failover = reply.failovers.last();
    let local = [
        reply.router.clone(),
        reply.node.clone(),
        reply.role.clone(),
        reply.epoch.clone(),
        raft_groups_led_by(reply.leaders.as_ref(), &reply.node),
        reply.config_revision.to_string(),
        format_duration_ms(reply.session_lag_ms),
        UNKNOWN_CELL.to_owned(),
        or_unknown(last_failover.and_then(|it| format_unix_ns(&it.decided_unix_ns))),
        yes_no(reply.ready).to_owned(),
    ];
    let peer = reply.peer.as_ref().map(|peer| peer_row(reply, peer));
    Table::with_rows(titles, [local].into_iter().chain(peer)).render(RowLimit::All)
}

/// The peer's row in the node table of `show ha`. Values that the peer has not reported are shown as unknown; `--node`
/// queries the peer directly.
fn peer_row(reply: &HaReply, peer: &HaPeer) -> [String; 10] {
    [
        reply.router.clone(),
        peer.name.clone(),
        or_unknown(peer.role.as_ref()),
        or_unknown(peer.epoch.as_ref()),
        raft_groups_led_by(reply.leaders.as_ref(), &peer.name),
        or_unknown(peer.config_revision),
        or_unknown(peer.session_lag_ms.map(format_duration_ms)),
        peer.last_heard_ms
            .map_or_else(|| "never".to_owned(), format_duration_ms),
        or_unknown(peer.last_takeover_unix_ms.map(format_timestamp)),
        or_unknown(peer.ready.map(yes_no)),
    ]
}

fn raft_groups_led_by(leaders: Option<&Leaders>, node: &str) -> String {
    let Some(leaders) = leaders else {
        return UNKNOWN_CELL.to_owned();
    };
    let leads = |leader: &Option<String>| leader.as_deref() == Some(node);
    match (leads(&leaders.control), leads(&leaders.state)) {
        (true, true) => "control, state".to_owned(),
        (true, false) => "control".to_owned(),
        (false, true) => "state".to_owned(),
        (false, false) => UNKNOWN_CELL.to_owned(),
    }
}

fn groups_table(groups: &[HaGroup]) -> String {
    TableBuilder::new(groups)
        .column("Group", |it| &it.name)
        .optional_column("Active on", |it| {
            (!it.active_on.is_empty()).then(|| it.active_on.join(", "))
        })
        .column("Epoch", |it| &it.epoch)
        .column("Interfaces", |it| it.interfaces.join(", "))
        .render(RowLimit::All)
}

/// The session sync status that follows the "Sessions" heading. Checksums often differ under traffic, so a difference
/// is a fault only if a related health check fails.
fn session_sync_label(reply: &HaReply) -> &'static str {
    let is_relevant = |it: &FailedCheck| {
        matches!(
            it.name.as_str(),
            "roles"
                | "quorum"
                | "groups"
                | "peer"
                | "standby"
                | "replication"
                | "refusals"
                | "drift"
        )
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

fn session_checksums_table(reply: &HaReply) -> String {
    let row = |table: &str, count: String, checksum: String| [table.to_owned(), count, checksum];
    let (count, checksum) = (reply.sessions.to_string(), reply.sessions_checksum.clone());
    let mut rows = vec![row("programmed here", count, checksum)];
    if let Some(committed) = reply.sessions_agreed {
        let checksum = or_unknown(reply.sessions_agreed_checksum.as_ref());
        rows.push(row("committed by cluster", committed.to_string(), checksum));
    }
    Table::with_rows(["Table", "Sessions", "Checksum"], rows).render(RowLimit::All)
}

fn storage_table(storage: &HaStorage) -> String {
    TableBuilder::new([storage])
        .column("Free", |it| format_size(it.free_bytes))
        .column("Total", |it| format_size(it.total_bytes))
        .column("Minimum free", |it| format_size(it.needed_bytes))
        .optional_column("Write blocked for", |it| {
            it.waiting_ms.map(format_duration_ms)
        })
        .render(RowLimit::All)
}

fn links_table(links: &[HaLink], rows: RowLimit) -> String {
    TableBuilder::new(links)
        .column("Link", |it| &it.name)
        .column("Local", |it| &it.local)
        .column("Remote", |it| &it.remote)
        .column("State", |it| &it.state)
        .optional_column("RTT", |it| it.rtt_us.map(|rtt| format!("{rtt} us")))
        .optional_column("Loss", |it| {
            it.loss_percent.map(|loss| format!("{loss:.1} %"))
        })
        .column("Sent", |it| it.sent)
        .column("Received", |it| it.received)
        .render(rows)
}

/// Formats the failover timelines as a table, newest first.
fn failovers_table(timelines: &[Failover], rows: RowLimit) -> String {
    let since = |it: &Failover, at: &str| {
        let start = it.last_heard_unix_ns.as_ref();
        format_elapsed(start.unwrap_or(&it.detected_unix_ns), at)
    };
    TableBuilder::new(timelines.iter().rev())
        .column("Epoch", |it| match &it.group {
            Some(group) => format!("{} of {group}", it.epoch),
            None => it.epoch.clone(),
        })
        .optional_column("Time", |it| format_unix_ns(&it.decided_unix_ns))
        .column("Cause", |it| &it.cause)
        .optional_column("Outage", |it| it.outage_us.map(format_micros))
        .optional_column("Detected", |it| since(it, &it.detected_unix_ns))
        .optional_column("Decided", |it| since(it, &it.decided_unix_ns))
        .optional_column("Programmed", |it| since(it, &it.programmed_unix_ns))
        .optional_column("Announced", |it| since(it, it.announced_unix_ns.as_ref()?))
        .optional_column("First packet", |it| {
            since(it, it.first_packet_unix_ns.as_ref()?)
        })
        .column("Sessions", |it| it.sessions)
        .render(rows)
}

fn format_unix_ns(unix_ns: &str) -> Option<String> {
    Some(format_timestamp(unix_ns.parse::<u64>().ok()? / 1_000_000))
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
            groups_table(&[group("east", &["a", "b"]), group("west", &[])]),
            expected
        );
    }
}
