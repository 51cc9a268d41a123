//! The registry's pages of sessions, packets, peers and routes; a line for each metric.

use super::{Row, Table, counter, detail, gauge};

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
        gauge("bandwidth", "bit/s", "Of the sessions that this node forwards, both ways, from the IP header on."),
        gauge("bandwidth-tcp", "bit/s", "By TCP."),
        gauge("bandwidth-udp", "bit/s", "By UDP."),
        counter("fabric-packets-crossed", "packets", "Went to the other node for a redundancy group that is active there."),
        counter("fabric-sessions-taken", "sessions", "Have moved here from the other node."),
        gauge("modify-queue-depth", "sessions", "Wait to be decided anew after a change."),
        gauge("packets", "packets/s", "Of the sessions that this node forwards, both ways."),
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
    gauge("bandwidth", "bit/s", "Of its sessions that this node forwards, both ways, from the IP header on."),
    detail("bandwidth-received", "bit/s", "What comes from it."),
    detail("bandwidth-received-tcp", "bit/s", "By TCP."),
    detail("bandwidth-received-udp", "bit/s", "By UDP."),
    detail("bandwidth-tcp", "bit/s", "Both ways by TCP."),
    detail("bandwidth-transmitted", "bit/s", "What goes to it."),
    detail("bandwidth-transmitted-tcp", "bit/s", "By TCP."),
    detail("bandwidth-transmitted-udp", "bit/s", "By UDP."),
    detail("bandwidth-udp", "bit/s", "Both ways by UDP."),
    detail("packets", "packets/s", "Both ways."),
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
pub(super) static BY_SERVICE_ROUTE: Table = Table {
    path: "aggregate-session/by-service-route",
    title: "Aggregate Session Stats by Service Route",
    labels: &["service-route"],
    rows: SHARE,
};

#[rustfmt::skip]
pub(super) static BY_DEVICE_INTERFACE: Table = Table {
    path: "aggregate-session/by-device-interface",
    title: "Aggregate Session Stats by Device Interface",
    labels: &["device-interface"],
    rows: SHARE,
};

#[rustfmt::skip]
pub(super) static BY_NETWORK_INTERFACE: Table = Table {
    path: "aggregate-session/by-network-interface",
    title: "Aggregate Session Stats by Network Interface",
    labels: &["network-interface"],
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
        counter("duplication/eliminated", "packets", "Came after their copy, and went no further."),
        counter("duplication/sent", "packets", "Went on a second path as well."),
        counter("duplication/too-big", "packets", "Had no room for a number, and went one way."),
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
        counter("peer-restarts", "times", "The peer has begun anew, or its other node has taken over without any of our sessions."),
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
        gauge("programming-latency", "us", "From news of routes until packets followed them, the last time; of origin 'all'."),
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
pub(super) static ROUTE_UPDATES: Table = Table {
    path: "routing/route-updates",
    title: "Route Update Stats",
    labels: &[],
    rows: &[
        counter("received/add", "routes", "New or changed, by the word of this node's routing stack."),
        counter("received/delete", "routes", "Withdrawn by it."),
        counter("received/total", "routes", "Both."),
    ],
};
