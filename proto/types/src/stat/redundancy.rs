//! The registry's pages of the pair: roles, consensus, links and replication; a line for each metric.

use super::{Table, counter, gauge};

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
        counter("append-failures", "times", "Entries or heartbeats of this node as the leader did not reach a member."),
        gauge("applied-index", "entries", "The last one that is applied here."),
        gauge("commit-index", "entries", "The last one that is known to be agreed on."),
        gauge("last-index", "entries", "The last one in this node's log."),
        gauge("leader", "0/1", "Whether this node leads."),
        counter("leader-changes", "times", "This node has seen a leader follow another, or be elected again."),
        gauge("proposal-latency", "us", "Until a proposal of this node is agreed on; a moving mean of about eight."),
        counter("proposals", "proposals", "Of this node, that were agreed on."),
        gauge("snapshot-bytes", "bytes", "Of the last one that has gone to the other node, or come from it."),
        gauge("term", "terms", "Grows with each election; that of the control group may leap to the time of a start."),
    ],
};

#[rustfmt::skip]
pub(super) static LINKS: Table = Table {
    path: "ha/link",
    title: "HA Link Stats",
    labels: &["link"],
    rows: &[
        counter("bytes", "bytes", "Have passed its device either way: heartbeats, replication, the fabric, and whatever shares it."),
        counter("heard", "heartbeats", "Of the other node."),
        gauge("loss", "%", "Of those, lately."),
        counter("lost", "heartbeats", "Of the other node, that did not come."),
        gauge("rtt", "us", "There and back."),
        counter("sent", "heartbeats", "Of this node."),
        gauge("up", "0/1", "Whether it works both ways."),
        counter("up-transitions", "times", "The other node has begun to be heard on it."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_SYNC: Table = Table {
    path: "session-sync",
    title: "Session Replication Stats",
    labels: &[],
    rows: &[
        gauge("bulk-progress", "%", "How much has arrived of a whole table that is on its way to this node; 100 while none is."),
        counter("bytes", "bytes", "In the changes of this node that were agreed on."),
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
