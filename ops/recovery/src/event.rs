//! The input events and output actions of the hub, the state machine that serves all WebSocket sessions.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;

use crate::{
    BackfillQuery, Channel, CloseReason, Cursor, Entry, HubReply, Limits, MetricBackfill,
    PeerRequest, Request, Row,
};

/// The current time: monotonic for deadlines, wall clock for display only.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClockReading {
    /// The node's monotonic time.
    pub at: Instant,
    /// The wall-clock time, in Unix milliseconds.
    pub unix_ms: u64,
}

/// Identifies a WebSocket connection. Assigned by the I/O driver.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId(pub u64);

/// The configuration of the WebSocket server's state machine (the hub).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct HubConfig {
    /// This node's name.
    pub node: String,
    /// The router's name.
    pub router: String,
    /// The URLs at which a session can be recovered, this node's first.
    pub endpoints: Vec<String>,
    /// The limits that apply to clients.
    pub limits: Limits,
}

/// The authenticated owner of a WebSocket session.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Principal {
    /// Identifies an API key or a login on both nodes, without revealing the secret.
    pub id: String,
    /// The name that appears in the audit log.
    pub name: String,
    /// The principal's read access level.
    pub role: Role,
    /// The time until the credential expires, or `None` if it never does.
    #[serde(skip)]
    pub ends_in: Option<Duration>,
}

/// A read access level. Each level includes the previous one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Not authenticated; may read only the `system` channel.
    Anonymous,
    /// May read the router's operational state.
    Viewer,
    /// May also read the configuration and the audit log.
    Operator,
    /// Has full access to the API. On the WebSocket, the same as `Operator`.
    Admin,
}

/// Whether the peer node is reachable, which determines how its WebSocket sessions can be recovered here.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PeerLiveness {
    /// The peer is reachable, so its WebSocket sessions are obtained by requesting a handover.
    Reachable,
    /// The peer is unreachable or absent, and no quorum has declared it dead, so its sessions are not taken over.
    Unreachable,
    /// A quorum has formed without the peer, so its sessions may be taken over.
    Dead,
}

/// An input event of the WebSocket server's state machine (the hub).
#[derive(Debug)]
pub enum Event {
    /// A client has completed the WebSocket upgrade.
    Opened(ConnectionId, IpAddr),
    /// A client has sent a request. Includes the principal if the request carries a valid credential.
    ClientRequest(ConnectionId, Request, Option<Principal>),
    /// A client has answered the ping with this number.
    Pong(ConnectionId, u64),
    /// The socket has accepted all messages up to this `seq_id`.
    Flushed(ConnectionId, u64),
    /// The connection has closed, with the close code if either side sent one.
    Closed(ConnectionId, Option<u16>),
    /// These entries were appended to the cluster's event log.
    LogAppended(Vec<Entry>),
    /// A channel's current state, which reflects all log entries up to the cursor.
    ChannelState(Channel, Vec<Row>, Cursor),
    /// The result of an [`Action::QueryBackfill`]. Each such action gets exactly one.
    BackfillResult(Option<MetricBackfill>),
    /// The current state of the principal with this ID; `None` if its credential is no longer valid.
    PrincipalUpdated(String, Option<Principal>),
    /// The configuration has changed.
    Configured(HubConfig),
    /// The peer's liveness has changed to this value.
    Peer(PeerLiveness),
    /// A request from the peer's hub, with a number that the reply must repeat.
    PeerRequestReceived(u64, PeerRequest),
    /// The reply to the [`Action::SendPeerRequest`] with this number, or `None` if it failed. Each such action gets
    /// exactly one.
    PeerReplyReceived(u64, Option<HubReply>),
    /// The time at which the node released its last active role at an operator's request; `None` once it is active
    /// again.
    SwitchedOver(Option<Instant>),
    /// The node is about to shut down or to stop listening.
    Shutdown,
    /// The time returned by `Hub::next_deadline` has been reached.
    Tick,
}

/// An action that the WebSocket server's state machine requests from its I/O driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Write this text frame. If it has a `seq_id`, report when it is [flushed](Event::Flushed).
    Send(ConnectionId, Option<u64>, Arc<str>),
    /// Write a ping frame with this number.
    Ping(ConnectionId, u64),
    /// Close the connection. The hub has already removed its state.
    Close(ConnectionId, CloseReason),
    /// Send this numbered request to the peer's hub.
    SendPeerRequest(u64, PeerRequest),
    /// Reply to the peer's request with this number.
    SendPeerReply(u64, HubReply),
    /// Query the metric history from before a subscription started (backfill).
    QueryBackfill(BackfillQuery),
    /// Write a recovery attempt to the audit log.
    AuditRecovery(RecoveryAttempt),
}

/// A completed `recover_session` attempt.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RecoveryAttempt {
    /// The client's address.
    pub address: IpAddr,
    /// The name of the principal, if the credential was valid.
    pub principal_name: Option<String>,
    /// The number of replayed messages, or the error code.
    pub replayed_count_or_error: Result<u64, &'static str>,
    /// Whether the session moved here from the peer.
    pub moved_from_peer: bool,
    /// The time from the request to the response.
    pub duration: Duration,
}
