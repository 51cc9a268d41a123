//! The registry's pages, a line for each metric.

use super::{Kind, Row, Table};

const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Row {
    Row {
        name,
        kind: Kind::Gauge,
        unit,
        help,
    }
}

const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Row {
    Row {
        name,
        kind: Kind::Counter,
        unit,
        help,
    }
}

#[rustfmt::skip]
pub(super) static THREADS: Table = Table {
    path: "process/thread",
    title: "Process Thread Metrics",
    labels: &["process-name", "thread-name"],
    rows: &[
        gauge("cpu/iowait", "%", "Share of a core that it waits for a disk."),
        gauge("cpu/system-usage", "%", "Share of a core that it spends in the kernel."),
        gauge("cpu/usage", "%", "Share of a core that it uses."),
        gauge("cpu/user-usage", "%", "Share of a core that it spends in its own code."),
        gauge("queue/delay", "us", "How long a packet waits for it."),
        gauge("queue/depth", "packets", "How many wait."),
        counter("queue/total", "packets", "How many have come."),
        counter("task/errors", "packets", "Those that it could not finish."),
        gauge("task/execution-time", "us", "How long it works on one."),
        counter("task/total", "packets", "Those that it has worked on."),
    ],
};

#[rustfmt::skip]
pub(super) static INTERNAL_APPLICATION: Table = Table {
    path: "traffic-eng/internal-application",
    title: "Internal Application Traffic Engineering Stats",
    labels: &["internal-application"],
    rows: &[
        counter("per-traffic-class/buffer-capacity-exceeded-packets", "packets", "Found no room in the queue."),
        counter("per-traffic-class/dequeue-aqm-drop-packets", "packets", "Dropped before the queue was full, which no queue here does."),
        counter("per-traffic-class/dequeue-max-latency-drop-packets", "packets", "Waited for too long."),
        counter("per-traffic-class/dequeue-success-packets", "packets", "Left the queue in time."),
        counter("per-traffic-class/schedule-failure-packets", "packets", "Were not queued."),
        counter("per-traffic-class/schedule-success-packets", "packets", "Were queued."),
        counter("schedule-failure", "packets", "Were not queued, of all classes."),
        counter("schedule-success", "packets", "Were queued, of all classes."),
        counter("scheduler-reset", "times", "A new configuration was put in force."),
        counter("sent-retry", "packets", "Were taken up again after waiting."),
        counter("sent-success", "packets", "Reached a session processor in time."),
        counter("sent-timeout", "packets", "Did not: steady growth means overload."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSIONS: Table = Table {
    path: "aggregate-session/node",
    title: "Aggregate Session Stats",
    labels: &[],
    rows: &[
        counter("fabric-packets-crossed", "packets", "Went to the other node for a redundancy group that is active there."),
        counter("fabric-sessions-taken", "sessions", "Have moved here from the other node."),
        gauge("modify-queue-depth", "sessions", "Wait to be decided anew after a change."),
        gauge("session-arrival-rate", "sessions/s", "Begin here."),
        gauge("session-count", "sessions", "In the tables, copies of the other node's included."),
        gauge("session-departure-rate", "sessions/s", "Are ended here."),
        counter("session-modified", "sessions", "Were decided anew."),
        gauge("session-processor-utilization", "%", "Their average, which the alarm goes by: on a core, or waiting for one."),
        gauge("source-nat-port-count", "ports", "In use for source NAT."),
    ],
};

#[rustfmt::skip]
const SHARE: &[Row] = &[
    gauge("session-arrival-rate", "sessions/s", "Begin here."),
    gauge("session-count", "sessions", "In the tables, copies of the other node's included."),
    gauge("session-departure-rate", "sessions/s", "Are ended here."),
];

#[rustfmt::skip]
pub(super) static BY_SERVICE: Table = Table {
    path: "aggregate-session/by-service",
    title: "Aggregate Session Stats by Service",
    labels: &["service"],
    rows: SHARE,
};

#[rustfmt::skip]
pub(super) static BY_TENANT: Table = Table {
    path: "aggregate-session/by-tenant",
    title: "Aggregate Session Stats by Tenant",
    labels: &["tenant"],
    rows: SHARE,
};

#[rustfmt::skip]
pub(super) static METADATA: Table = Table {
    path: "metadata",
    title: "Metadata Stats",
    labels: &["peer"],
    rows: &[
        counter("add-false-positive-correction", "packets", "Began like metadata and were disguised."),
        counter("added", "packets", "Were given metadata."),
        counter("hmac/invalid", "packets", "Came in the peer's name with a wrong signature."),
        counter("moved", "sessions", "Went to another path."),
        counter("removed", "packets", "Came with the peer's metadata."),
        counter("stale", "packets", "Were signed, and outdated or seen before."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_RECOVERY: Table = Table {
    path: "session-recovery",
    title: "Session Recovery Stats",
    labels: &["peer"],
    rows: &[
        counter("lost", "sessions", "The peer did not answer about them."),
        counter("peer-restarts", "times", "The peer has begun anew."),
        counter("probing", "sessions", "Were asked about."),
        counter("rebuilt", "sessions", "Were got back from the peer."),
        counter("received-enable-metadata", "packets", "Requests of the peer for metadata that were believed."),
        counter("recovered", "sessions", "Were given back to the peer."),
        counter("sent-enable-metadata", "packets", "Requests for metadata to the peer."),
        counter("stale-answers", "packets", "Signed words that were outdated."),
        counter("suspect", "sessions", "Nothing came of them for the inactivity timeout."),
        counter("time-to-recover/1-ms", "sessions", "Recovered within a millisecond."),
        counter("time-to-recover/10-ms", "sessions", "Within 10 ms, and no sooner."),
        counter("time-to-recover/100-ms", "sessions", "Within 100 ms, and no sooner."),
        counter("time-to-recover/1000-ms", "sessions", "Within a second, and no sooner."),
        counter("time-to-recover/longer", "sessions", "Later."),
    ],
};

#[rustfmt::skip]
pub(super) static PEER_PATHS: Table = Table {
    path: "bfd/by-peer-path",
    title: "Peer Path Stats",
    labels: &["peer", "path"],
    rows: &[
        gauge("jitter", "us", "How much the latency varies."),
        gauge("latency", "us", "As the link tests measure it."),
        gauge("loss", "%", "Of the link tests' packets."),
        gauge("up", "0/1", "Whether sessions may take it."),
    ],
};

#[rustfmt::skip]
pub(super) static WHAT_IF: Table = Table {
    path: "ha/what-if",
    title: "Cost of a Failure",
    labels: &["part", "name"],
    rows: &[
        gauge("gap-ms", "ms", "For how long nothing would be forwarded."),
        gauge("sessions-lost", "sessions", "How many would end."),
        gauge("survived", "0/1", "Whether forwarding would go on at all."),
    ],
};

#[rustfmt::skip]
pub(super) static PAIR: Table = Table {
    path: "ha/node",
    title: "High Availability Stats",
    labels: &[],
    rows: &[
        gauge("active", "0/1", "Whether this node forwards for a redundancy group."),
        gauge("failed-checks", "checks", "How many of those of 'show ha' fail."),
        gauge("protected", "0/1", "Whether either node may fail now without a loss."),
        gauge("ready", "0/1", "Whether this node has all that its role needs."),
    ],
};

#[rustfmt::skip]
pub(super) static FAILOVERS: Table = Table {
    path: "ha/failover",
    title: "Failover Stats",
    labels: &["redundancy-group"],
    rows: &[
        counter("count", "times", "This node has taken the role."),
        gauge("detect-time", "us", "Of the last time: from the other node's last word until it was missed."),
        gauge("duration", "us", "From that word until this node forwarded."),
        gauge("sessions-adopted", "sessions", "Stood ready then."),
        gauge("sessions-lost", "sessions", "Turned out to be missing in the next ten seconds."),
    ],
};

#[rustfmt::skip]
pub(super) static RAFT: Table = Table {
    path: "ha/raft",
    title: "Consensus Stats",
    labels: &["group"],
    rows: &[
        gauge("applied-index", "entries", "The last one that is applied here."),
        gauge("last-index", "entries", "The last one in this node's log."),
        gauge("leader", "0/1", "Whether this node leads."),
        gauge("term", "terms", "Grows with each election."),
    ],
};

#[rustfmt::skip]
pub(super) static LINKS: Table = Table {
    path: "ha/link",
    title: "HA Link Stats",
    labels: &["link"],
    rows: &[
        counter("heard", "heartbeats", "Of the other node."),
        gauge("loss", "%", "Of those, lately."),
        counter("lost", "heartbeats", "Of the other node, that did not come."),
        gauge("rtt", "us", "There and back."),
        counter("sent", "heartbeats", "Of this node."),
        gauge("up", "0/1", "Whether it works both ways."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_SYNC: Table = Table {
    path: "session-sync",
    title: "Session Replication Stats",
    labels: &[],
    rows: &[
        counter("committed", "changes", "Were agreed on, and given to the session processors."),
        counter("dropped", "changes", "Found no room to wait in."),
        gauge("lag", "ms", "How long the oldest one has waited to be applied here."),
        gauge("pending", "changes", "Wait to be agreed on."),
    ],
};

#[rustfmt::skip]
pub(super) static VRRP: Table = Table {
    path: "vrrp",
    title: "VRRP Stats",
    labels: &["interface", "family"],
    rows: &[
        gauge("active", "0/1", "Whether the virtual router is Active here."),
        counter("advertisements-received", "packets", "Of other routers."),
        counter("advertisements-sent", "packets", "Of this one."),
        counter("garp-sent", "packets", "Gratuitous ARP and unsolicited neighbour advertisements."),
        counter("invalid", "packets", "Advertisements that were refused."),
        gauge("priority", "1-255", "After all that is tracked."),
        counter("priority-zero", "packets", "Resignations of other routers."),
        counter("transitions", "times", "Its state has changed."),
    ],
};

#[rustfmt::skip]
pub(super) static INTERFACES: Table = Table {
    path: "interface",
    title: "Interface Stats",
    labels: &["interface"],
    rows: &[
        counter("received/bytes", "bytes", "In the frames that have come in."),
        counter("received/dropped", "packets", "Were lost before anybody looked at them."),
        counter("received/packets", "packets", "Have come in."),
        counter("sent/bytes", "bytes", "In the frames that have left."),
        counter("sent/packets", "packets", "Have left."),
        gauge("up", "0/1", "Whether it has a link."),
    ],
};

#[rustfmt::skip]
pub(super) static DROPS: Table = Table {
    path: "packet-processing",
    title: "Packet Processing Stats",
    labels: &["reason"],
    rows: &[
        counter("dropped", "packets", "Ended here: docs/operate/drop-reasons.md says why."),
    ],
};

#[rustfmt::skip]
pub(super) static FIB: Table = Table {
    path: "fib",
    title: "FIB Stats",
    labels: &["origin"],
    rows: &[
        gauge("entries", "routes", "That packets follow."),
        gauge("stale-entries", "routes", "Held until their protocol has converged."),
    ],
};

#[rustfmt::skip]
pub(super) static RIB: Table = Table {
    path: "rib",
    title: "RIB Stats",
    labels: &["origin"],
    rows: &[
        gauge("convergence-time", "ms", "For how long its routes were held the last time that they had to be learnt anew."),
        gauge("routes", "routes", "That this node knows of itself, whether packets follow them or not."),
    ],
};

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
