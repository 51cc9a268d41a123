//! Host and management metrics.

use super::{FamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static TABLES: FamilyInfo = FamilyInfo {
    path: "platform/table",
    title: "Table Stats",
    labels: &["table"],
    metrics: &[
        gauge("entries", "entries", "In use: sessions, neighbours, or ports of an address for source NAT in its busiest protocol."),
        gauge("limit", "entries", "Table capacity."),
        gauge("usage", "%", "Entries as a share of capacity."),
    ],
};

#[rustfmt::skip]
pub(super) static HOST: FamilyInfo = FamilyInfo {
    path: "system",
    title: "System Stats",
    labels: &[],
    metrics: &[
        gauge("cpu/usage", "%", "CPU usage across all cores."),
        gauge("disk/usage", "%", "Usage of the data directory's file system."),
        gauge("memory/resident", "bytes", "Resident memory of the node process."),
        gauge("memory/usage", "%", "Host memory usage, excluding reclaimable memory."),
    ],
};

#[rustfmt::skip]
pub(super) static ALARMS: FamilyInfo = FamilyInfo {
    path: "alarm",
    title: "Alarm Stats",
    labels: &["severity"],
    metrics: &[
        gauge("active", "alarms", "Active alarms of the router, including shelved ones."),
    ],
};

#[rustfmt::skip]
pub(super) static AUDIT: FamilyInfo = FamilyInfo {
    path: "audit",
    title: "Audit Stats",
    labels: &[],
    metrics: &[
        counter("events/produced", "events", "Audit events recorded by this node."),
    ],
};

#[rustfmt::skip]
pub(super) static CONFIG: FamilyInfo = FamilyInfo {
    path: "config",
    title: "Configuration Stats",
    labels: &[],
    metrics: &[
        gauge("committed-revision", "revisions", "Newest known committed revision."),
        gauge("running-revision", "revisions", "Revision running on this node."),
    ],
};

#[rustfmt::skip]
pub(super) static METRIC_STORE: FamilyInfo = FamilyInfo {
    path: "metrics-store",
    title: "Metrics Store Stats",
    labels: &[],
    metrics: &[
        gauge("bytes", "bytes", "Disk usage, including the other node's history."),
        gauge("compaction-time", "us", "Time to write and roll up the last sample, and to compact and expire files."),
        counter("dropped", "values", "Values dropped: over budget, out of space or out of order."),
        gauge("series", "series", "Local series in the last sample."),
    ],
};

#[rustfmt::skip]
pub(super) static WEBSOCKET: FamilyInfo = FamilyInfo {
    path: "websocket",
    title: "WebSocket Stats",
    labels: &[],
    metrics: &[
        gauge("cache-bytes", "bytes", "Size of the resend caches, including replicas."),
        counter("conflated", "messages", "Messages superseded while their client was behind."),
        gauge("connections", "connections", "Open now."),
        counter("messages", "messages", "Messages given a sequence number."),
        counter("recoveries/here", "attempts", "Succeeded with a session of this node."),
        counter("recoveries/moved", "attempts", "Succeeded with a session of the other node."),
        counter("recoveries/refused", "attempts", "Failed."),
        gauge("sessions/attached", "sessions", "Sessions connected to this node."),
        gauge("sessions/copies", "sessions", "Replicas of the other node's sessions."),
        gauge("sessions/detached", "sessions", "Sessions awaiting reconnection."),
        gauge("sessions/unreplicated", "sessions", "Recoverable sessions without a replica."),
        counter("slow-disconnects", "connections", "Closed because their client did not read."),
        gauge("subscriptions", "subscriptions", "Subscriptions of local sessions."),
    ],
};

#[rustfmt::skip]
pub(super) static TELEMETRY: FamilyInfo = FamilyInfo {
    path: "telemetry",
    title: "OpenTelemetry Export Stats",
    labels: &["signal"],
    metrics: &[
        counter("dropped", "items", "Spans, log records or data points dropped from a full queue."),
        counter("exported", "items", "Items accepted by the collector."),
        counter("failures", "requests", "Failed requests, which are retried."),
        gauge("queue-bytes", "bytes", "Size of the export queue."),
        counter("rejected", "items", "Items permanently rejected by the collector."),
    ],
};
