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

pub use channel::{Channel, TOP};
pub use encoder::{ChannelCounts, Counts};
pub use error::Close;
pub use event::{Action, Attempt, ConnectionId, Event, Moment, Peer, Principal, Role, Site};
pub use feed::{Cursor, Entry, Names, Position, Row};
pub use history::{Backfill, BackfillQuery};
pub use hub::{Census, Hub, Wanted};
pub use limits::{Bucket, BufferLimits, Limits, Replication, network_of};
pub use peer_message::{Answer, PeerRequest};
pub use request::{Credential, Request};

/// What a client offers, and the server chooses, in `Sec-WebSocket-Protocol`.
pub const PROTOCOL: &str = "tandem-ops.v1.json";

/// Most bytes of a client's message.
pub const LARGEST_REQUEST: usize = 64 << 10;
