//! Schema of the HTTPS API, WebSocket sessions and reports.

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::WebSocketReplication;

/// The address on which a node serves the HTTPS API.
pub static API_ADDRESS: Leaf = Leaf::new(
    "api-address",
    Kind::Address,
    "One of the kernel's addresses on this machine, where it serves the API and the web page; without it, it serves neither.",
);

/// The TCP port of the HTTPS API.
pub static HTTPS_PORT: Leaf = Leaf::new(
    "port",
    Kind::number(1, 65_535),
    "The TCP port at each node's api-address.",
)
.default("443");

/// The REST request rate limit per client address.
pub static REQUESTS_PER_SECOND: Leaf = Leaf::new(
    "requests-per-second",
    Kind::number(1, 10_000),
    "REST request rate per client address; bursts may be twice as large.",
)
.default("50");

/// The maximum number of WebSocket connections per node.
pub static MAX_CONNECTIONS: Leaf = Leaf::new(
    "max-connections",
    Kind::number(1, 10_000),
    "Maximum WebSocket connections per node.",
)
.default("500");

/// The maximum number of WebSocket connections per API key or login.
pub static MAX_WEBSOCKETS_PER_API_KEY: Leaf = Leaf::new(
    "max-connections-per-key",
    Kind::number(1, 10_000),
    "Maximum WebSocket connections per API key or login.",
)
.default("20");

/// Whether WebSocket sessions can be recovered after a disconnect.
pub static WEBSOCKET_RECOVERY: Leaf = Leaf::new(
    "session-recovery",
    Kind::Flag,
    "Whether WebSocket clients get recovery tokens; those that have one keep it.",
)
.default("true");

/// How many messages a recoverable WebSocket session keeps for replay.
pub static MAX_REPLAY_MESSAGES: Leaf = Leaf::new(
    "recovery-messages",
    Kind::number(100, 10_000),
    "How many of its last messages a recoverable session keeps.",
)
.default("1000");

/// The maximum total size of the messages that a WebSocket session keeps for replay.
pub static MAX_REPLAY_KIB: Leaf = Leaf::new(
    "recovery-size",
    Kind::number(1_024, 4_096),
    "Maximum total size of the messages that a recoverable session keeps.",
)
.default_with_unit("4096", "KiB");

/// When WebSocket messages are replicated to the peer node.
pub static WEBSOCKET_REPLICATION: Leaf = Leaf::new(
    "recovery-replication",
    Kind::Choice(keywords::<WebSocketReplication>),
    "When messages are replicated to the other node: only before-send keeps every session when a node dies or stops.",
)
.default("before-send");

/// How long a WebSocket session recovery waits for the node that owns the session.
pub static WEBSOCKET_HANDOVER_TIMEOUT: Leaf = Leaf::new("claim-wait", Kind::number(100, 2_500), "For how long a recovery waits for the node that has the session, or for a quorum to do without it.").default_with_unit("1500", "ms");

/// The rate limit for WebSocket session recoveries per client address.
pub static MAX_RECOVERIES_PER_ADDRESS: Leaf = Leaf::new(
    "recoveries-per-address",
    Kind::number(3, 100),
    "Maximum recoveries per client address in ten seconds.",
)
.default("3");

/// The interval between pings to a WebSocket client.
pub static PING_INTERVAL: Leaf = Leaf::new(
    "ping-interval",
    Kind::number(1, 300),
    "Interval between pings to a WebSocket client.",
)
.default_with_unit("15", "s");

/// How long a WebSocket client may take to answer a ping.
pub static PONG_TIMEOUT: Leaf = Leaf::new(
    "pong-timeout",
    Kind::number(2, 300),
    "A client is disconnected after being silent for ping-interval plus this time.",
)
.default_with_unit("20", "s");

/// The send queue size above which updates to a WebSocket client are coalesced.
pub static SEND_QUEUE_SOFT_LIMIT: Leaf = Leaf::new(
    "queue-soft-limit",
    Kind::number(32, 1_024),
    "Send queue size above which a client receives only the latest state of each object.",
)
.default_with_unit("512", "KiB");

/// The send queue size above which a WebSocket client is disconnected.
pub static SEND_QUEUE_HARD_LIMIT: Leaf = Leaf::new(
    "queue-hard-limit",
    Kind::number(512, 2_048),
    "Send queue size, excluding a replay of recovery-size, above which a client is disconnected.",
)
.default_with_unit("2048", "KiB");

/// How long a WebSocket session stays recoverable after a disconnect.
pub static WEBSOCKET_RECOVERY_TTL: Leaf = Leaf::new(
    "recovery-ttl",
    Kind::number(5, 600),
    "For how long a WebSocket session can be recovered after its connection has dropped.",
)
.default_with_unit("30", "s");

/// How long a WebSocket message waits for the peer node's acknowledgement.
pub static WEBSOCKET_REPLICA_ACK_TIMEOUT: Leaf = Leaf::new("peer-ack-timeout", Kind::number(10, 5_000),
    "How long a message of a recoverable session waits for the other node's acknowledgement before it is sent unreplicated.").default_with_unit("250", "ms");

/// Whether the Prometheus endpoint `/metrics` is enabled.
pub static PROMETHEUS_ENABLED: Leaf = Leaf::new(
    "prometheus",
    Kind::Flag,
    "Whether /metrics serves the node's metrics to clients with an API key.",
)
.default("false");

/// Key of a `trusted-prefix` entry: the clients' IP prefix.
pub static TRUSTED_CLIENT_PREFIX: Leaf =
    Leaf::new("prefix", Kind::Prefix, "The clients' addresses.");

/// A prefix whose clients are exempt from per-address limits.
pub static TRUSTED_PREFIX: Branch = Branch::list(
    "trusted-prefix",
    &[&TRUSTED_CLIENT_PREFIX],
    &[Item::Leaf(&DESCRIPTION)],
    "Addresses that many clients share, such as a NOC's: per-address limits do not apply.",
);

/// Key of an `allowed-origin` entry: the origin's URL.
pub static ALLOWED_ORIGIN_URL: Leaf = Leaf::new(
    "url",
    Kind::Origin,
    "Scheme, host and port, as a browser sends them.",
);

/// A web origin that may call the API.
pub static ALLOWED_ORIGIN: Branch = Branch::list(
    "allowed-origin",
    &[&ALLOWED_ORIGIN_URL],
    &[Item::Leaf(&DESCRIPTION)],
    "A web origin that may call the API, in addition to the nodes' own addresses.",
);

/// The `api` container: settings of the HTTPS API and the web page.
pub static API: Branch = Branch::container(
    "api",
    &[
        Item::Leaf(&HTTPS_PORT),
        Item::Leaf(&REQUESTS_PER_SECOND),
        Item::Leaf(&MAX_CONNECTIONS),
        Item::Leaf(&MAX_WEBSOCKETS_PER_API_KEY),
        Item::Leaf(&WEBSOCKET_RECOVERY),
        Item::Leaf(&WEBSOCKET_RECOVERY_TTL),
        Item::Leaf(&MAX_REPLAY_MESSAGES),
        Item::Leaf(&MAX_REPLAY_KIB),
        Item::Leaf(&WEBSOCKET_REPLICATION),
        Item::Leaf(&WEBSOCKET_REPLICA_ACK_TIMEOUT),
        Item::Leaf(&WEBSOCKET_HANDOVER_TIMEOUT),
        Item::Leaf(&MAX_RECOVERIES_PER_ADDRESS),
        Item::Leaf(&PING_INTERVAL),
        Item::Leaf(&PONG_TIMEOUT),
        Item::Leaf(&SEND_QUEUE_SOFT_LIMIT),
        Item::Leaf(&SEND_QUEUE_HARD_LIMIT),
        Item::Leaf(&PROMETHEUS_ENABLED),
        Item::Branch(&TRUSTED_PREFIX),
        Item::Branch(&ALLOWED_ORIGIN),
    ],
    "REST, WebSocket and the web page, on the nodes that have an api-address.",
);

/// The metric that a report graph shows.
pub static GRAPH_METRIC: Leaf = Leaf::new(
    "metric",
    Kind::Metric,
    "Its path, such as /stats/process/thread/cpu/usage.",
)
.required();

/// Limits a report graph to the series of one node.
pub static GRAPH_NODE: Leaf = Leaf::new("node-name", Kind::Name, "Only the series of this node.");

/// Limits a report graph to the series with a matching label.
pub static GRAPH_SERIES_FILTER: Leaf = Leaf::new(
    "series",
    Kind::Text,
    "Only series with a matching label; * is a wildcard, as in SessionProc-*.",
);

/// A `graph` entry of a report, which shows one metric over time.
pub static GRAPH: Branch = Branch::list(
    "graph",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&GRAPH_METRIC),
        Item::Leaf(&GRAPH_NODE),
        Item::Leaf(&GRAPH_SERIES_FILTER),
    ],
    "One metric over time.",
);

/// A `report` entry: a set of graphs that the web page shows together.
pub static METRICS_REPORT: Branch = Branch::list(
    "report",
    &[&NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Branch(&GRAPH)],
    "Graphs that the web page shows together.",
);
