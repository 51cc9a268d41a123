//! Validated API and report settings.

use core::time::Duration;

use ipnet::IpNet;
use types::Name;
use types::stat::Metric;

/// Settings of the HTTPS API, which are the same on both nodes.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Api {
    /// The TCP port at each node's API address.
    pub port: u16,
    /// The REST request rate limit per client address.
    pub requests_per_second: u16,
    /// The maximum number of WebSocket connections per node.
    pub max_connections: u16,
    /// The maximum number of WebSocket connections per API key or login.
    pub max_connections_per_key: u16,
    /// Whether WebSocket clients get tokens for recovering their session.
    pub is_websocket_recovery_enabled: bool,
    /// The maximum number of messages that a WebSocket session keeps for replay.
    pub max_replay_messages: u16,
    /// The maximum total size of the messages kept for replay, in KiB.
    pub max_replay_kib: u16,
    /// When WebSocket messages are replicated to the peer node.
    pub websocket_replication: WebSocketReplication,
    /// How long a session recovery waits for the node that owns the session.
    pub websocket_handover_timeout: Duration,
    /// The maximum number of session recoveries per client address in ten seconds.
    pub max_recoveries_per_address: u16,
    /// The interval between WebSocket pings.
    pub ping_interval: Duration,
    /// How long a client may take to answer a ping.
    pub pong_timeout: Duration,
    /// The send queue size in KiB above which a client receives only the latest state of each object.
    pub send_queue_soft_limit_kib: u16,
    /// The send queue size in KiB, excluding a replay, above which a client is disconnected.
    pub send_queue_hard_limit_kib: u16,
    /// How long a WebSocket session stays recoverable after a disconnect.
    pub websocket_recovery_ttl: Duration,
    /// How long a message waits for the peer node's acknowledgement before it is sent unreplicated.
    pub peer_ack_timeout: Duration,
    /// Whether `/metrics` is served.
    pub prometheus_enabled: bool,
    /// Client prefixes that are exempt from per-address limits.
    pub trusted_prefixes: Vec<IpNet>,
    /// Web origins that may call the API, in addition to the nodes' own.
    pub allowed_origins: Vec<String>,
}

/// When the messages of a recoverable WebSocket session are replicated to the peer node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WebSocketReplication {
    /// The peer node receives each message before it is sent to the client.
    BeforeSend,
    /// Messages are sent to the client without waiting for the peer node.
    Async,
    /// Messages are not replicated.
    Off,
}

/// A named set of graphs on the web page.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct MetricsReport {
    /// The report's name.
    pub name: Name,
    /// The graphs, in display order.
    pub graphs: Vec<Graph>,
}

/// A graph of one metric over time.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Graph {
    /// The graph's title.
    pub name: Name,
    /// The metric to plot.
    pub metric: Metric,
    /// If set, only this node's series are shown.
    pub node: Option<Name>,
    /// If set, only series with a label that matches this pattern are shown; `*` is a wildcard.
    pub series_label_pattern: Option<String>,
}
