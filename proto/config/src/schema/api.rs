//! Schema of the HTTPS API, WebSocket sessions and reports.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, Item, Kind, Leaf};
use crate::keyword::words;
use crate::valid::Replication;

/// Where a node listens.
pub static API_ADDRESS: Leaf = Leaf::new(
    "api-address",
    Kind::Address,
    "One of the kernel's addresses on this machine, where it serves the API and the web page; without it, it serves neither.",
);

/// The port there.
pub static PORT: Leaf = Leaf::new(
    "port",
    Kind::number(1, 65_535),
    "The TCP port at each node's api-address.",
)
.default("443");

/// How fast a client may ask.
pub static REQUESTS: Leaf = Leaf::new(
    "requests-per-second",
    Kind::number(1, 10_000),
    "REST request rate per client address; bursts may be twice as large.",
)
.default("50");

/// How many clients there may be.
pub static CONNECTIONS: Leaf = Leaf::new(
    "max-connections",
    Kind::number(1, 10_000),
    "Maximum WebSocket connections per node.",
)
.default("500");

/// How many of them may have one key.
pub static CONNECTIONS_PER_KEY: Leaf = Leaf::new(
    "max-connections-per-key",
    Kind::number(1, 10_000),
    "Maximum WebSocket connections per API key or login.",
)
.default("20");

/// Whether sessions can be recovered.
pub static RECOVERY: Leaf = Leaf::new(
    "session-recovery",
    Kind::Flag,
    "Whether WebSocket clients get recovery tokens; those that have one keep it.",
)
.default("true");

/// How many messages a session keeps.
pub static RECOVERY_MESSAGES: Leaf = Leaf::new(
    "recovery-messages",
    Kind::number(100, 10_000),
    "How many of its last messages a recoverable session keeps.",
)
.default("1000");

/// How large they may be.
pub static RECOVERY_SIZE: Leaf = Leaf::new(
    "recovery-size",
    Kind::number(1_024, 4_096),
    "Maximum total size of the messages that a recoverable session keeps.",
)
.default("4096")
.unit("KiB");

/// When the other node gets them.
pub static REPLICATION: Leaf = Leaf::new(
    "recovery-replication",
    Kind::Choice(words::<Replication>),
    "When messages are replicated to the other node: only before-send keeps every session when a node dies or stops.",
)
.default("before-send");

/// How long a recovery waits for the other node.
pub static CLAIM_WAIT: Leaf = Leaf::new("claim-wait", Kind::number(100, 2_500), "For how long a recovery waits for the node that has the session, or for a quorum to do without it.").default("1500").unit("ms");

/// How often an address may recover.
pub static RECOVERIES: Leaf = Leaf::new(
    "recoveries-per-address",
    Kind::number(3, 100),
    "Maximum recoveries per client address in ten seconds.",
)
.default("3");

/// How often a client is pinged.
pub static PING_INTERVAL: Leaf = Leaf::new(
    "ping-interval",
    Kind::number(1, 300),
    "Interval between pings to a WebSocket client.",
)
.default("15")
.unit("s");

/// How long it has for its answer.
pub static PONG_TIMEOUT: Leaf = Leaf::new(
    "pong-timeout",
    Kind::number(2, 300),
    "A client is disconnected after being silent for ping-interval plus this time.",
)
.default("20")
.unit("s");

/// When a client is behind.
pub static QUEUE_SOFT: Leaf = Leaf::new(
    "queue-soft-limit",
    Kind::number(32, 1_024),
    "Send queue size above which a client receives only the latest state of each object.",
)
.default("512")
.unit("KiB");

/// When it is given up.
pub static QUEUE_HARD: Leaf = Leaf::new(
    "queue-hard-limit",
    Kind::number(512, 2_048),
    "Send queue size, excluding a replay of recovery-size, above which a client is disconnected.",
)
.default("2048")
.unit("KiB");

/// How long a session waits for its client.
pub static RECOVERY_TTL: Leaf = Leaf::new(
    "recovery-ttl",
    Kind::number(5, 600),
    "For how long a WebSocket session can be recovered after its connection has dropped.",
)
.default("30")
.unit("s");

/// How long a message waits for the other node.
pub static PEER_ACK_TIMEOUT: Leaf = Leaf::new("peer-ack-timeout", Kind::number(10, 5_000),
    "How long a message of a recoverable session waits for the other node's acknowledgement before it is sent unreplicated.").default("250").unit("ms");

/// Whether there is `/metrics`.
pub static PROMETHEUS: Leaf = Leaf::new(
    "prometheus",
    Kind::Flag,
    "Whether /metrics serves the node's metrics to clients with an API key.",
)
.default("false");

/// Key of a trusted prefix.
pub static PREFIX: Leaf = Leaf::new("prefix", Kind::Prefix, "The clients' addresses.");

/// Clients without limits by address.
pub static TRUSTED_PREFIX: Branch = Branch {
    name: "trusted-prefix",
    keys: &[&PREFIX],
    items: &[Item::Leaf(&super::DESCRIPTION)],
    since: ClusterVersion::V13,
    help: "Addresses that many clients share, such as a NOC's: per-address limits do not apply.",
};

/// Key of an origin.
pub static ORIGIN: Leaf = Leaf::new(
    "url",
    Kind::Origin,
    "Scheme, host and port, as a browser sends them.",
);

/// Pages that may call the API.
pub static ALLOWED_ORIGIN: Branch = Branch {
    name: "allowed-origin",
    keys: &[&ORIGIN],
    items: &[Item::Leaf(&super::DESCRIPTION)],
    since: ClusterVersion::V13,
    help: "A web origin that may call the API, in addition to the nodes' own addresses.",
};

/// The API over HTTPS.
pub static API: Branch = Branch {
    name: "api",
    keys: &[],
    items: &[
        Item::Leaf(&PORT),
        Item::Leaf(&REQUESTS),
        Item::Leaf(&CONNECTIONS),
        Item::Leaf(&CONNECTIONS_PER_KEY),
        Item::Leaf(&RECOVERY),
        Item::Leaf(&RECOVERY_TTL),
        Item::Leaf(&RECOVERY_MESSAGES),
        Item::Leaf(&RECOVERY_SIZE),
        Item::Leaf(&REPLICATION),
        Item::Leaf(&PEER_ACK_TIMEOUT),
        Item::Leaf(&CLAIM_WAIT),
        Item::Leaf(&RECOVERIES),
        Item::Leaf(&PING_INTERVAL),
        Item::Leaf(&PONG_TIMEOUT),
        Item::Leaf(&QUEUE_SOFT),
        Item::Leaf(&QUEUE_HARD),
        Item::Leaf(&PROMETHEUS),
        Item::Branch(&TRUSTED_PREFIX),
        Item::Branch(&ALLOWED_ORIGIN),
    ],
    since: ClusterVersion::V13,
    help: "REST, WebSocket and the web page, on the nodes that have an api-address.",
};

/// What a graph shows.
pub static GRAPH_METRIC: Leaf = Leaf::new(
    "metric",
    Kind::Metric,
    "Its path, such as /stats/process/thread/cpu/usage.",
)
.required();

/// Of which node.
pub static GRAPH_NODE: Leaf = Leaf::new("node-name", Kind::Name, "Only the series of this node.");

/// Which series.
pub static GRAPH_SERIES: Leaf = Leaf::new(
    "series",
    Kind::Text,
    "Only series with a matching label; * is a wildcard, as in SessionProc-*.",
);

/// A graph of a report.
pub static GRAPH: Branch = Branch {
    name: "graph",
    keys: &[&NAME],
    items: &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&GRAPH_METRIC),
        Item::Leaf(&GRAPH_NODE),
        Item::Leaf(&GRAPH_SERIES),
    ],
    since: ClusterVersion::V13,
    help: "One metric over time.",
};

/// A custom report.
pub static REPORT: Branch = Branch {
    name: "report",
    keys: &[&NAME],
    items: &[Item::Leaf(&super::DESCRIPTION), Item::Branch(&GRAPH)],
    since: ClusterVersion::V13,
    help: "Graphs that the web page shows together.",
};
