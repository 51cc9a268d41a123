//! WebSocket sessions that survive connection loss and node failure (docs/protocol/websocket.md). Performs no
//! I/O.
//!
//! ```text
//!  log, tables ─► subscription ─► numbered ─► resend cache ─┬─► the other node's copy
//!  requests ────────────────────►                           └─► the connection, once that copy is made
//! ```
//! The resend cache is the only queue. A connection is a cursor into it, so a replay just rewinds the cursor
//! and new messages cannot overtake it.

mod budget;
mod cache;
mod channel;
mod encoder;
mod error;
mod event;
mod feed;
mod history;
mod hub;
mod limits;
mod peer_message;
mod request;
mod session;
mod subscription;

pub use channel::{Channel, MAX_TOP_SESSIONS};
pub use encoder::{ChannelCounts, HubCounters};
pub use error::CloseReason;
pub use event::{
    Action, ClockReading, ConnectionId, Event, HubConfig, PeerLiveness, Principal, RecoveryAttempt,
    Role,
};
pub use feed::{Cursor, Entry, Position, Row, RowEventTypes};
pub use history::{BackfillQuery, MetricBackfill};
pub use hub::{Hub, HubStats, SubscribedChannels};
pub use limits::{BufferLimits, Limits, ReplicationMode, per_address_limit_key};
pub use peer_message::{HubReply, PeerRequest};
pub use request::{Credential, Request};

/// The subprotocol name that is negotiated in `Sec-WebSocket-Protocol`.
pub const PROTOCOL: &str = "tandem-ops.v1.json";

/// Maximum size of a message from a client.
pub const MAX_REQUEST_BYTES: usize = 64 << 10;
