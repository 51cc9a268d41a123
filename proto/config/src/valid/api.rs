//! Validated API and report settings.

use core::time::Duration;

use ipnet::IpNet;
use types::Name;
use types::stat::Metric;

/// The API over HTTPS, the same on both nodes.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Api {
    /// At each node's address.
    pub port: u16,
    /// REST calls of one address.
    pub requests_per_second: u16,
    /// WebSocket connections of one node.
    pub connections: u16,
    /// Those of them with one key.
    pub connections_per_key: u16,
    /// Whether clients get recovery tokens.
    pub recovery: bool,
    /// Most messages that a session keeps.
    pub recovery_messages: u16,
    /// Their most KiB.
    pub recovery_kib: u16,
    /// When the other node gets them.
    pub replication: Replication,
    /// For how long a recovery waits for the other node.
    pub claim_wait: Duration,
    /// Of one address in ten seconds.
    pub recoveries_per_address: u16,
    /// Between two pings.
    pub ping_interval: Duration,
    /// For the answer to one.
    pub pong_timeout: Duration,
    /// Unsent KiB with which a client is behind.
    pub queue_soft_kib: u16,
    /// Those with which it is given up, beside a replay.
    pub queue_hard_kib: u16,
    /// For how long a session outlives its connection.
    pub recovery_ttl: Duration,
    /// For how long a message waits for the other node.
    pub peer_ack_timeout: Duration,
    /// Whether `/metrics` is served.
    pub prometheus: bool,
    /// Addresses without limits of their own.
    pub trusted: Vec<IpNet>,
    /// Origins of pages that may call, beside the nodes'.
    pub origins: Vec<String>,
}

/// When the other node gets the messages of a recoverable session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Replication {
    /// Before the client does.
    BeforeSend,
    /// When it does.
    Async,
    /// Not at all.
    Off,
}

/// Graphs under one name.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// That name.
    pub name: Name,
    /// In the order in which they are shown.
    pub graphs: Vec<Graph>,
}

/// One metric over time.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Graph {
    /// Its title.
    pub name: Name,
    /// What it shows.
    pub metric: Metric,
    /// Only this node's series.
    pub node: Option<Name>,
    /// Only series with a label like this, where `*` stands for anything.
    pub series: Option<String>,
}
