//! The hub's input events and output actions.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::Instant;

use crate::{
    Answer, Backfill, BackfillQuery, Channel, Close, Cursor, Entry, Limits, PeerRequest, Request,
    Row,
};

/// The current time: monotonic for deadlines, wall clock for display only.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Moment {
    /// On the node's own clock.
    pub at: Instant,
    /// In milliseconds of Unix time.
    pub unix_ms: u64,
}

/// Identifies a WebSocket connection. Assigned by the I/O driver.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId(pub u64);

/// The hub's configuration.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Site {
    /// This node's name.
    pub node: String,
    /// The router's.
    pub router: String,
    /// The URLs at which a session can be recovered, this node's first.
    pub endpoints: Vec<String>,
    /// What clients may.
    pub limits: Limits,
}

/// The authenticated owner of a session.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Principal {
    /// Names one key or one login on both nodes, and does not give it away.
    pub id: String,
    /// As the audit trail has it.
    pub name: String,
    /// What it may read.
    pub role: Role,
    /// How much longer it is good, if not for ever.
    #[serde(skip)]
    pub ends_in: Option<Duration>,
}

/// A read access level. Each level includes the previous one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Nobody is known: the channel `system`.
    Anonymous,
    /// The router's state.
    Viewer,
    /// Its configuration and the audit trail.
    Operator,
    /// No more here, and everything elsewhere.
    Admin,
}

/// The status of the peer node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Peer {
    /// It is there: its sessions are asked for.
    Heard,
    /// It is not heard, or there is none, and nobody has decided anything: its sessions are left alone.
    Silent,
    /// A quorum does without it: its sessions may be taken.
    Dead,
}

/// An input to the hub.
#[derive(Debug)]
pub enum Event {
    /// A client has upgraded.
    Opened(ConnectionId, IpAddr),
    /// It has sent a message; whose the credential in it is, if there is one and it is good.
    Said(ConnectionId, Request, Option<Principal>),
    /// It has answered the ping with this number.
    Pong(ConnectionId, u64),
    /// The socket has taken all up to this `seq_id`.
    Flushed(ConnectionId, u64),
    /// The connection is over, with the code of whichever side has said one.
    Closed(ConnectionId, Option<u16>),
    /// The cluster's log goes on so.
    Logged(Vec<Entry>),
    /// A channel's state is this now; all that the log had up to this cursor has gone into it.
    Looked(Channel, Vec<Row>, Cursor),
    /// What has come of the [`Action::Recall`]. Each has exactly one.
    Recalled(Option<Backfill>),
    /// The principal with this id is this now, or nobody any more.
    Rights(String, Option<Principal>),
    /// The configuration has changed.
    Configured(Site),
    /// So it is with the other node now.
    Peer(Peer),
    /// The other node writes; the number comes back with the answer.
    Asked(u64, PeerRequest),
    /// What has come of the [`Action::Ask`] with this number. Each has exactly one.
    Answered(u64, Option<Answer>),
    /// At this moment the node has given its last role away, because an operator wanted it; `None` when it has one again.
    GivenWay(Option<Instant>),
    /// The node is going to stop, or to listen no more.
    Leave,
    /// The deadline has come.
    Tick,
}

/// An action for the I/O driver to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Write this text; if it has a `seq_id`, say when it is [flushed](Event::Flushed).
    Send(ConnectionId, Option<u64>, Arc<str>),
    /// Write a ping frame with this number.
    Ping(ConnectionId, u64),
    /// Close it. The hub has forgotten it already.
    Close(ConnectionId, Close),
    /// Write to the other node.
    Ask(u64, PeerRequest),
    /// Answer it.
    Answer(u64, Answer),
    /// Read the past of some series.
    Recall(BackfillQuery),
    /// Put a recovery on record.
    Record(Attempt),
}

/// A completed `recover_session` attempt.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Attempt {
    /// Where it came from.
    pub address: IpAddr,
    /// Whose credential it had, if that was good.
    pub by: Option<String>,
    /// How many messages were replayed, or the code of the error.
    pub outcome: Result<u64, &'static str>,
    /// The session was the other node's.
    pub has_moved: bool,
    /// From the request to the answer.
    pub took: Duration,
}
