//! Role, consensus, HA link and replication metrics.

use super::{MetricFamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static FAILURE_IMPACT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/what-if",
    title: "Cost of a Failure",
    label_names: &["part", "name"],
    metrics: &[
        gauge("gap-ms", "ms", "Predicted forwarding outage."),
        gauge("sessions-lost", "sessions", "Predicted session loss."),
        gauge("survived", "0/1", "Whether forwarding would continue."),
    ],
};

#[rustfmt::skip]
pub(super) static HA_NODE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/node",
    title: "High Availability Stats",
    label_names: &[],
    metrics: &[
        gauge("active", "0/1", "Whether this node forwards for a redundancy group."),
        gauge("failed-checks", "checks", "Failed checks of 'show ha'."),
        gauge("protected", "0/1", "Whether either node may fail now without a loss."),
        gauge("ready", "0/1", "Whether this node is ready for its role."),
    ],
};

#[rustfmt::skip]
pub(super) static FAILOVER_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/failover",
    title: "Failover Stats",
    label_names: &["redundancy-group"],
    metrics: &[
        counter("count", "times", "Takeovers by this node."),
        gauge("detect-time", "us", "Last failover: time from the peer's last message to detection."),
        gauge("duration", "us", "Last failover: time from the peer's last message to forwarding."),
        gauge("sessions-adopted", "sessions", "Sessions present at takeover."),
        gauge("sessions-lost", "sessions", "Sessions found missing within ten seconds of takeover."),
    ],
};

#[rustfmt::skip]
pub(super) static RAFT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/raft",
    title: "Consensus Stats",
    label_names: &["group"],
    metrics: &[
        counter("append-failures", "times", "Appends or heartbeats from this leader that did not reach a member."),
        gauge("applied-index", "entries", "Last applied log index."),
        gauge("commit-index", "entries", "Last known committed log index."),
        gauge("last-index", "entries", "Last local log index."),
        gauge("leader", "0/1", "Whether this node leads."),
        counter("leader-changes", "times", "Leader changes and re-elections seen."),
        gauge("proposal-latency", "us", "Commit latency of local proposals; a moving mean of about eight."),
        counter("proposals", "proposals", "Local proposals committed."),
        gauge("snapshot-bytes", "bytes", "Size of the last snapshot sent to or received from the other node."),
        gauge("term", "terms", "Raft term; the control group's may jump to a startup timestamp."),
    ],
};

#[rustfmt::skip]
pub(super) static HA_LINK_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/link",
    title: "HA Link Stats",
    label_names: &["link"],
    metrics: &[
        counter("bytes", "bytes", "All traffic on the link's device, both directions."),
        counter("heard", "heartbeats", "Heartbeats received."),
        gauge("loss", "%", "Recent heartbeat loss."),
        counter("lost", "heartbeats", "Peer heartbeats lost."),
        gauge("rtt", "us", "Round-trip time."),
        counter("sent", "heartbeats", "Heartbeats sent."),
        gauge("up", "0/1", "Whether it works both ways."),
        counter("up-transitions", "times", "Times that heartbeats began to arrive."),
    ],
};

#[rustfmt::skip]
pub(super) static PEER_REPLICATION_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "ha/replication",
    title: "Peer Replication Stats",
    label_names: &["stream"],
    metrics: &[
        counter("exchanges", "times", "Attempts to exchange this state with the peer."),
        counter("failures", "times", "Exchanges that failed."),
        gauge("lag", "ms", "How long an exchange has been outstanding; grows while the peer is unreachable."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_SYNC_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "session-sync",
    title: "Session Replication Stats",
    label_names: &[],
    metrics: &[
        gauge("bulk-progress", "%", "Progress of an incoming table transfer; 100 when idle."),
        counter("bytes", "bytes", "Size of committed local changes."),
        counter("committed", "changes", "Changes committed and passed to the session processors."),
        counter("dropped", "changes", "Changes dropped because the queue was full."),
        gauge("lag", "ms", "Age of the oldest change not yet applied here."),
        gauge("pending", "changes", "Changes awaiting commit."),
    ],
};

#[rustfmt::skip]
pub(super) static VRRP_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "vrrp",
    title: "VRRP Stats",
    label_names: &["interface", "family"],
    metrics: &[
        gauge("active", "0/1", "Whether the virtual router is Active here."),
        counter("advertisements-received", "packets", "Advertisements received."),
        counter("advertisements-sent", "packets", "Advertisements sent."),
        counter("garp-sent", "packets", "Gratuitous ARP and unsolicited neighbour advertisements."),
        counter("invalid", "packets", "Advertisements that were refused."),
        gauge("priority", "1-255", "Effective priority after tracking."),
        counter("priority-zero", "packets", "Priority 0 advertisements received."),
        counter("transitions", "times", "State transitions."),
    ],
};
