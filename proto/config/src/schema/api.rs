//! The HTTPS API, WebSocket sessions and reports.

use core::time::Duration;

use ipnet::IpNet;
use types::Name;
use types::stat::Metric;

use super::authority::NAME;
use super::certificate::{ACME, OWN_CERTIFICATE};
use super::declare::{choice, flag, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::valid::{Acme, ServerCertificate};

section! {
    /// Settings of the HTTPS API, which are the same on both nodes.
    #[non_exhaustive]
    pub struct Api(block);

    /// REST, WebSocket and the web page, on the nodes that have an api-address.
    API = container("api") {
        /// The TCP port at each node's api-address.
        HTTPS_PORT = number("port", 1, 65_535).default("443") => port: u16;
        /// REST request rate per client address; bursts may be twice as large.
        REQUESTS_PER_SECOND = number("requests-per-second", 1, 10_000).default("50") => requests_per_second: u16;
        /// Maximum WebSocket connections per node.
        MAX_CONNECTIONS = number("max-connections", 1, 10_000).default("500") => max_connections: u16;
        /// Maximum WebSocket connections per API key or login.
        MAX_WEBSOCKETS_PER_API_KEY = number("max-connections-per-key", 1, 10_000).default("20")
            => max_connections_per_key: u16;
        /// Whether WebSocket clients get recovery tokens; those that have one keep it.
        WEBSOCKET_RECOVERY = flag("session-recovery").default("true") => is_websocket_recovery_enabled: bool;
        /// For how long a WebSocket session can be recovered after its connection has dropped.
        WEBSOCKET_RECOVERY_TTL = number("recovery-ttl", 5, 600).default("30").unit("s")
            => websocket_recovery_ttl: Duration;
        /// How many of its last messages a recoverable session keeps.
        MAX_REPLAY_MESSAGES = number("recovery-messages", 100, 10_000).default("1000") => max_replay_messages: u16;
        /// Maximum total size of the messages that a recoverable session keeps.
        MAX_REPLAY_KIB = number("recovery-size", 1_024, 4_096).default("4096").unit("KiB") => max_replay_kib: u16;
        /// When messages are replicated to the other node: only before-send keeps every session when a node dies or
        /// stops.
        WEBSOCKET_REPLICATION = choice::<WebSocketReplication>("recovery-replication").default("before-send")
            => websocket_replication: WebSocketReplication;
        /// How long a message of a recoverable session waits for the other node's acknowledgement before it is sent
        /// unreplicated.
        WEBSOCKET_REPLICA_ACK_TIMEOUT = number("peer-ack-timeout", 10, 5_000).default("250").unit("ms")
            => peer_ack_timeout: Duration;
        /// For how long a recovery waits for the node that has the session, or for a quorum to do without it.
        WEBSOCKET_HANDOVER_TIMEOUT = number("claim-wait", 100, 2_500).default("1500").unit("ms")
            => websocket_handover_timeout: Duration;
        /// Maximum recoveries per client address in ten seconds.
        MAX_RECOVERIES_PER_ADDRESS = number("recoveries-per-address", 3, 100).default("3")
            => max_recoveries_per_address: u16;
        /// Interval between pings to a WebSocket client.
        PING_INTERVAL = number("ping-interval", 1, 300).default("15").unit("s") => ping_interval: Duration;
        /// A client is disconnected after being silent for ping-interval plus this time.
        PONG_TIMEOUT = number("pong-timeout", 2, 300).default("20").unit("s") => pong_timeout: Duration;
        /// Send queue size above which a client receives only the latest state of each object.
        SEND_QUEUE_SOFT_LIMIT = number("queue-soft-limit", 32, 1_024).default("512").unit("KiB")
            => send_queue_soft_limit_kib: u16;
        /// Send queue size, excluding a replay of recovery-size, above which a client is disconnected.
        SEND_QUEUE_HARD_LIMIT = number("queue-hard-limit", 512, 2_048).default("2048").unit("KiB")
            => send_queue_hard_limit_kib: u16;
        /// Whether /metrics serves the node's metrics to clients with an API key.
        PROMETHEUS_ENABLED = flag("prometheus").default("false") => prometheus_enabled: bool;
        TRUSTED_PREFIX => trusted_prefixes: Vec<IpNet>;
        ALLOWED_ORIGIN => allowed_origins: Vec<String>;
        OWN_CERTIFICATE => own_certificate: Option<ServerCertificate>;
        ACME => acme: Option<Acme>;
    }
}

keywords! {
    /// When the messages of a recoverable WebSocket session are replicated to the peer node.
    pub enum WebSocketReplication {
        /// The peer node receives each message before it is sent to the client.
        BeforeSend = "before-send",
        /// Messages are sent to the client without waiting for the peer node.
        Async = "async",
        /// Messages are not replicated.
        Off = "off",
    }
}

branches! {
    /// Addresses that many clients share, such as a NOC's: per-address limits do not apply.
    TRUSTED_PREFIX = list("trusted-prefix") {
        /// The clients' addresses.
        TRUSTED_CLIENT_PREFIX = leaf("prefix", Kind::Prefix);
        DESCRIPTION;
    }

    /// A web origin that may call the API, in addition to the nodes' own addresses.
    ALLOWED_ORIGIN = list("allowed-origin") {
        /// Scheme, host and port, as a browser sends them.
        ALLOWED_ORIGIN_URL = leaf("url", Kind::Origin);
        DESCRIPTION;
    }
}

section! {
    /// A named set of graphs on the web page.
    #[non_exhaustive]
    pub struct MetricsReport(block);

    /// Graphs that the web page shows together.
    METRICS_REPORT = list("report") {
        NAME => name: Name;
        DESCRIPTION;
        GRAPH => graphs: Vec<Graph>;
    }
}

section! {
    /// A graph of one metric over time.
    #[non_exhaustive]
    pub struct Graph(block);

    /// One metric over time.
    GRAPH = list("graph") {
        NAME => name: Name;
        DESCRIPTION;
        /// Its path, such as /stats/process/thread/cpu/usage.
        GRAPH_METRIC = leaf("metric", Kind::Metric).required() => metric: Metric;
        /// Only the series of this node.
        GRAPH_NODE = leaf("node-name", Kind::Name) => node: Option<Name>;
        /// Only series with a matching label; * is a wildcard, as in SessionProc-*.
        GRAPH_SERIES_FILTER = leaf("series", Kind::Text) => series_label_pattern: Option<String>;
    }
}
