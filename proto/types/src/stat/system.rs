//! The registry's pages of the machine, and of what operators use; a line for each metric.

use super::{Table, counter, gauge};

#[rustfmt::skip]
pub(super) static TABLES: Table = Table {
    path: "platform/table",
    title: "Table Stats",
    labels: &["table"],
    rows: &[
        gauge("entries", "entries", "In use: sessions, neighbours, or ports of an address for source NAT in its busiest protocol."),
        gauge("limit", "entries", "How many there is room for."),
        gauge("usage", "%", "The one of the other."),
    ],
};

#[rustfmt::skip]
pub(super) static HOST: Table = Table {
    path: "system",
    title: "System Stats",
    labels: &[],
    rows: &[
        gauge("cpu/usage", "%", "Of all cores of the machine."),
        gauge("disk/usage", "%", "Of the file system with the data directory."),
        gauge("memory/resident", "bytes", "Of the node's process."),
        gauge("memory/usage", "%", "Of the machine's, without what the kernel can give back."),
    ],
};

#[rustfmt::skip]
pub(super) static ALARMS: Table = Table {
    path: "alarm",
    title: "Alarm Stats",
    labels: &["severity"],
    rows: &[
        gauge("active", "alarms", "Of the router, the shelved ones included."),
    ],
};

#[rustfmt::skip]
pub(super) static AUDIT: Table = Table {
    path: "audit",
    title: "Audit Stats",
    labels: &[],
    rows: &[
        counter("events/produced", "events", "Were added to the audit trail by this node."),
    ],
};

#[rustfmt::skip]
pub(super) static CONFIG: Table = Table {
    path: "config",
    title: "Configuration Stats",
    labels: &[],
    rows: &[
        gauge("committed-revision", "revisions", "The newest one that this node knows of."),
        gauge("running-revision", "revisions", "The one that is in force here."),
    ],
};

#[rustfmt::skip]
pub(super) static STORE: Table = Table {
    path: "metrics-store",
    title: "Metrics Store Stats",
    labels: &[],
    rows: &[
        gauge("bytes", "bytes", "On this node's disk, the other node's history included."),
        gauge("compaction-time", "us", "Of the last sample: to write it, roll it up, rewrite old files and delete older ones."),
        counter("dropped", "values", "Were not kept: beyond the budget, without room, or from before the last sample."),
        gauge("series", "series", "Of this node in the last sample."),
    ],
};

#[rustfmt::skip]
pub(super) static WEBSOCKET: Table = Table {
    path: "websocket",
    title: "WebSocket Stats",
    labels: &[],
    rows: &[
        gauge("cache-bytes", "bytes", "In the resend caches, the copies of the other node's included."),
        counter("conflated", "messages", "Were replaced by newer ones while their client was behind."),
        gauge("connections", "connections", "Open now."),
        counter("messages", "messages", "Were numbered."),
        counter("recoveries/here", "attempts", "Succeeded with a session of this node."),
        counter("recoveries/moved", "attempts", "Succeeded with a session of the other node."),
        counter("recoveries/refused", "attempts", "Failed."),
        gauge("sessions/attached", "sessions", "Have a connection here."),
        gauge("sessions/copies", "sessions", "Of the other node, which could go on here."),
        gauge("sessions/detached", "sessions", "Wait for their client."),
        gauge("sessions/unreplicated", "sessions", "Are recoverable, and on this node only."),
        counter("slow-disconnects", "connections", "Were closed because their client did not read."),
        gauge("subscriptions", "subscriptions", "Of this node's sessions."),
    ],
};

#[rustfmt::skip]
pub(super) static TELEMETRY: Table = Table {
    path: "telemetry",
    title: "OpenTelemetry Export Stats",
    labels: &["signal"],
    rows: &[
        counter("dropped", "items", "Spans, log records or data points that found no room to wait in."),
        counter("exported", "items", "Were taken by the collector."),
        counter("failures", "requests", "Did not get through, and are tried again."),
        gauge("queue-bytes", "bytes", "Wait for the collector."),
        counter("rejected", "items", "Were refused by the collector for good."),
    ],
};
