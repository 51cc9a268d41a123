//! Host and management metrics.

use super::{MetricFamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static TABLE_USAGE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "platform/table",
    title: "Table Stats",
    label_names: &["table"],
    metrics: &[
        gauge("entries", "entries", "In use: sessions, neighbours, or ports of an address for source NAT in its busiest protocol."),
        gauge("limit", "entries", "Table capacity."),
        gauge("usage", "%", "Entries as a share of capacity."),
    ],
};

#[rustfmt::skip]
pub(super) static HOST_SYSTEM_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "system",
    title: "System Stats",
    label_names: &[],
    metrics: &[
        gauge("cpu/usage", "%", "CPU usage across all cores."),
        gauge("disk/usage", "%", "Usage of the data directory's file system."),
        gauge("memory/resident", "bytes", "Resident memory of the node process."),
        gauge("memory/usage", "%", "Host memory usage, excluding reclaimable memory."),
    ],
};

#[rustfmt::skip]
pub(super) static ALARM_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "alarm",
    title: "Alarm Stats",
    label_names: &["severity"],
    metrics: &[
        gauge("active", "alarms", "Active alarms of the router, including shelved ones."),
    ],
};

#[rustfmt::skip]
pub(super) static AUDIT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "audit",
    title: "Audit Stats",
    label_names: &[],
    metrics: &[
        counter("events/produced", "events", "Audit events recorded by this node."),
    ],
};

#[rustfmt::skip]
pub(super) static CONFIG_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "config",
    title: "Configuration Stats",
    label_names: &[],
    metrics: &[
        gauge("committed-revision", "revisions", "Newest known committed revision."),
        gauge("running-revision", "revisions", "Revision running on this node."),
    ],
};

#[rustfmt::skip]
pub(super) static METRIC_STORE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "metrics-store",
    title: "Metrics Store Stats",
    label_names: &[],
    metrics: &[
        gauge("bytes", "bytes", "Disk usage, including the other node's history."),
        gauge("compaction-time", "us", "Time to write and roll up the last sample, and to compact and expire files."),
        counter("dropped", "values", "Values dropped: over budget, out of space or out of order."),
        gauge("series", "series", "Local series in the last sample."),
    ],
};

#[rustfmt::skip]
pub(super) static WEBSOCKET_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "websocket",
    title: "WebSocket Stats",
    label_names: &[],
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
pub(super) static TELEMETRY_EXPORT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "telemetry",
    title: "OpenTelemetry Export Stats",
    label_names: &["signal"],
    metrics: &[
        counter("dropped", "items", "Spans, log records or data points dropped from a full queue."),
        counter("exported", "items", "Items accepted by the collector."),
        counter("failures", "requests", "Failed requests, which are retried."),
        gauge("queue-bytes", "bytes", "Size of the export queue."),
        counter("rejected", "items", "Items permanently rejected by the collector."),
    ],
};
