//! Session, packet, peer and route metrics.

use super::{MetricFamilyInfo, MetricInfo, counter, gauge, gauge_with_opt_in_history};

#[rustfmt::skip]
pub(super) static THREAD_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "process/thread",
    title: "Process Thread Metrics",
    label_names: &["process-name", "thread-name"],
    metrics: &[
        gauge("cpu/iowait", "%", "Time waiting for disk I/O, as a share of one core."),
        gauge("cpu/system-usage", "%", "Kernel CPU time, as a share of one core."),
        gauge("cpu/usage", "%", "Total CPU time, as a share of one core."),
        gauge("cpu/user-usage", "%", "User CPU time, as a share of one core."),
        gauge("queue/delay", "us", "Queueing delay per packet."),
        gauge("queue/depth", "packets", "Packets in the queue."),
        counter("queue/total", "packets", "Packets received."),
        counter("task/errors", "packets", "Packets that failed processing."),
        gauge("task/execution-time", "us", "Processing time per packet."),
        counter("task/total", "packets", "Packets processed."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_PROCESSOR_QUEUE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "traffic-eng/internal-application",
    title: "Internal Application Traffic Engineering Stats",
    label_names: &["internal-application"],
    metrics: &[
        counter("per-traffic-class/buffer-capacity-exceeded-packets", "packets", "Dropped because the queue was full."),
        counter("per-traffic-class/dequeue-aqm-drop-packets", "packets", "Dropped by active queue management, which is not used."),
        counter("per-traffic-class/dequeue-max-latency-drop-packets", "packets", "Dropped after the queue timeout."),
        counter("per-traffic-class/dequeue-success-packets", "packets", "Dequeued in time."),
        counter("per-traffic-class/schedule-failure-packets", "packets", "Packets not enqueued."),
        counter("per-traffic-class/schedule-success-packets", "packets", "Packets enqueued."),
        counter("schedule-failure", "packets", "Packets not enqueued, all classes."),
        counter("schedule-success", "packets", "Packets enqueued, all classes."),
        counter("scheduler-reset", "times", "Configurations applied."),
        counter("sent-retry", "packets", "Packets retried after waiting."),
        counter("sent-success", "packets", "Reached a session processor in time."),
        counter("sent-timeout", "packets", "Timed out in the queue; steady growth means overload."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/node",
    title: "Aggregate Session Stats",
    label_names: &[],
    metrics: &[
        gauge("bandwidth", "bit/s", "IP traffic forwarded by this node, both directions."),
        gauge("bandwidth-tcp", "bit/s", "TCP bandwidth."),
        gauge("bandwidth-udp", "bit/s", "UDP bandwidth."),
        counter("fabric-packets-crossed", "packets", "Sent to the other node for a redundancy group that is active there."),
        counter("fabric-sessions-taken", "sessions", "Sessions moved from the other node."),
        gauge("modify-queue-depth", "sessions", "Sessions awaiting revalidation."),
        gauge("packets", "packets/s", "Packets forwarded by this node, both directions."),
        gauge("session-arrival-rate", "sessions/s", "Sessions created on this node."),
        gauge("session-count", "sessions", "Sessions in the tables, including replicas."),
        gauge("session-departure-rate", "sessions/s", "Sessions ended on this node."),
        counter("session-modified", "sessions", "Sessions revalidated."),
        gauge("session-processor-utilization", "%", "Mean time running or runnable; the alarm uses this value."),
        gauge("source-nat-port-count", "ports", "In use for source NAT."),
    ],
};

#[rustfmt::skip]
const PER_CATEGORY_SESSION_METRICS: &[MetricInfo] = &[
    gauge("bandwidth", "bit/s", "IP traffic forwarded by this node, both directions."),
    gauge_with_opt_in_history("bandwidth-received", "bit/s", "Bandwidth received."),
    gauge_with_opt_in_history("bandwidth-received-tcp", "bit/s", "TCP bandwidth."),
    gauge_with_opt_in_history("bandwidth-received-udp", "bit/s", "UDP bandwidth."),
    gauge_with_opt_in_history("bandwidth-tcp", "bit/s", "TCP bandwidth, both directions."),
    gauge_with_opt_in_history("bandwidth-transmitted", "bit/s", "Bandwidth transmitted."),
    gauge_with_opt_in_history("bandwidth-transmitted-tcp", "bit/s", "TCP bandwidth."),
    gauge_with_opt_in_history("bandwidth-transmitted-udp", "bit/s", "UDP bandwidth."),
    gauge_with_opt_in_history("bandwidth-udp", "bit/s", "UDP bandwidth, both directions."),
    gauge_with_opt_in_history("packets", "packets/s", "Packet rate, both directions."),
    gauge("session-arrival-rate", "sessions/s", "Sessions created on this node."),
    gauge("session-count", "sessions", "Sessions in the tables, including replicas."),
    gauge("session-departure-rate", "sessions/s", "Sessions ended on this node."),
];

pub(super) static SESSION_METRICS_BY_SERVICE: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/by-service",
    title: "Aggregate Session Stats by Service",
    label_names: &["service"],
    metrics: PER_CATEGORY_SESSION_METRICS,
};

pub(super) static SESSION_METRICS_BY_TENANT: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/by-tenant",
    title: "Aggregate Session Stats by Tenant",
    label_names: &["tenant"],
    metrics: PER_CATEGORY_SESSION_METRICS,
};

pub(super) static SESSION_METRICS_BY_SERVICE_ROUTE: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/by-service-route",
    title: "Aggregate Session Stats by Service Route",
    label_names: &["service-route"],
    metrics: PER_CATEGORY_SESSION_METRICS,
};

pub(super) static SESSION_METRICS_BY_DEVICE_INTERFACE: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/by-device-interface",
    title: "Aggregate Session Stats by Device Interface",
    label_names: &["device-interface"],
    metrics: PER_CATEGORY_SESSION_METRICS,
};

pub(super) static SESSION_METRICS_BY_NETWORK_INTERFACE: MetricFamilyInfo = MetricFamilyInfo {
    path: "aggregate-session/by-network-interface",
    title: "Aggregate Session Stats by Network Interface",
    label_names: &["network-interface"],
    metrics: PER_CATEGORY_SESSION_METRICS,
};

#[rustfmt::skip]
pub(super) static SVR_METADATA_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "metadata",
    title: "Metadata Stats",
    label_names: &["peer"],
    metrics: &[
        counter("add-false-positive-correction", "packets", "Payloads escaped because they resembled metadata."),
        counter("added", "packets", "Packets sent with metadata."),
        counter("duplication/eliminated", "packets", "Duplicates discarded."),
        counter("duplication/sent", "packets", "Packets duplicated on a second path."),
        counter("duplication/too-big", "packets", "Not duplicated: no room for a sequence number."),
        counter("hmac/invalid", "packets", "Packets with an invalid signature."),
        counter("moved", "sessions", "Sessions moved to another path."),
        counter("removed", "packets", "Packets received with metadata."),
        counter("stale", "packets", "Signed packets that were outdated or replayed."),
    ],
};

#[rustfmt::skip]
pub(super) static SESSION_RECOVERY_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "session-recovery",
    title: "Session Recovery Stats",
    label_names: &["peer"],
    metrics: &[
        counter("lost", "sessions", "Sessions whose probes were not answered."),
        counter("peer-restarts", "times", "Peer restarts, and peer failovers that kept none of this router's sessions."),
        counter("probing", "sessions", "Sessions probed."),
        counter("rebuilt", "sessions", "Sessions rebuilt from the peer."),
        counter("received-enable-metadata", "packets", "Metadata requests accepted from the peer."),
        counter("recovered", "sessions", "Sessions restored to the peer."),
        counter("sent-enable-metadata", "packets", "Requests for metadata to the peer."),
        counter("stale-answers", "packets", "Outdated signed replies."),
        counter("suspect", "sessions", "Sessions silent for the inactivity timeout."),
        counter("time-to-recover/1-ms", "sessions", "Recovered within a millisecond."),
        counter("time-to-recover/10-ms", "sessions", "Recovered in 1 to 10 ms."),
        counter("time-to-recover/100-ms", "sessions", "Recovered in 10 to 100 ms."),
        counter("time-to-recover/1000-ms", "sessions", "Recovered in 100 ms to 1 s."),
        counter("time-to-recover/longer", "sessions", "Later."),
    ],
};

#[rustfmt::skip]
pub(super) static PEER_PATH_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "bfd/by-peer-path",
    title: "Peer Path Stats",
    label_names: &["peer", "path"],
    metrics: &[
        gauge("jitter", "us", "How much the latency varies."),
        gauge("latency", "us", "Latency measured by link tests."),
        gauge("loss", "%", "Link test packets lost."),
        gauge("mtu", "bytes", "The longest IP packet that reaches the peer."),
        gauge("up", "0/1", "Whether the path is usable."),
    ],
};

#[rustfmt::skip]
pub(super) static INTERFACE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "interface",
    title: "Interface Stats",
    label_names: &["interface"],
    metrics: &[
        counter("received/bytes", "bytes", "Frame bytes received."),
        counter("received/dropped", "packets", "Frames dropped before processing."),
        counter("received/packets", "packets", "Frames received."),
        counter("sent/bytes", "bytes", "Frame bytes sent."),
        counter("sent/packets", "packets", "Frames sent."),
        gauge("up", "0/1", "Whether it has a link."),
    ],
};

#[rustfmt::skip]
pub(super) static PACKET_DROP_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "packet-processing",
    title: "Packet Processing Stats",
    label_names: &["reason"],
    metrics: &[
        counter("dropped", "packets", "Packets dropped; see docs/operate/drop-reasons.md."),
    ],
};

#[rustfmt::skip]
pub(super) static PER_HOST_LIMIT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "host-limit",
    title: "Host Limit Stats",
    label_names: &["resource"],
    metrics: &[
        counter("refused", "requests", "Refused because their host had used its share; the alarm host-limit names the host."),
    ],
};

#[rustfmt::skip]
pub(super) static MDNS_RELAY_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "mdns",
    title: "mDNS Relay Stats",
    label_names: &[],
    metrics: &[
        counter("relayed", "messages", "Messages that this node repeated on at least one interface."),
        counter("sent", "packets", "Copies of those messages."),
    ],
};

#[rustfmt::skip]
pub(super) static FIB_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "fib",
    title: "FIB Stats",
    label_names: &["origin"],
    metrics: &[
        gauge("entries", "routes", "Routes installed."),
        gauge("programming-latency", "us", "Time to install the last route update; origin 'all' only."),
        gauge("stale-entries", "routes", "Held until their protocol has converged."),
    ],
};

#[rustfmt::skip]
pub(super) static RIB_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "rib",
    title: "RIB Stats",
    label_names: &["origin"],
    metrics: &[
        gauge("convergence-time", "ms", "How long routes were held during the last reconvergence."),
        gauge("routes", "routes", "Routes known locally, installed or not."),
    ],
};

#[rustfmt::skip]
pub(super) static ROUTE_UPDATE_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "routing/route-updates",
    title: "Route Update Stats",
    label_names: &[],
    metrics: &[
        counter("received/add", "routes", "Routes added or changed by the local routing stack."),
        counter("received/delete", "routes", "Routes withdrawn by the local routing stack."),
        counter("received/total", "routes", "Both."),
    ],
};
