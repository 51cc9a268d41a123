//! WebSocket sessions that survive connection loss and node failure (docs/protocol/websocket.md). Performs no
//! I/O.
//!
//! ```text
//!  log, tables ─► subscription ─► numbered ─► resend cache ─┬─► the other node's copy
//!  requests ────────────────────►                           └─► the connection, once that copy is made
//! ```
//! The resend cache is the only queue. A connection is a cursor into it, so a replay just rewinds the cursor
//! and new messages cannot overtake it.

mod allowance;
mod cache;
mod channel;
mod event;
mod feed;
mod hub;
mod letter;
mod limits;
mod past;
mod press;
mod refusal;
mod request;
mod session;
mod subscription;

pub use channel::{Channel, TOP};
pub use event::{Action, Attempt, ConnectionId, Event, Moment, Peer, Principal, Role, Site};
pub use feed::{Cursor, Entry, Names, Position, Row};
pub use hub::{Census, Hub, Wanted};
pub use letter::{Answer, Letter};
pub use limits::{Bucket, Limits, Replication, Room, network_of};
pub use past::{Past, Recall};
pub use press::{Counts, OfChannel};
pub use refusal::Close;
pub use request::{Credential, Request};

/// What a client offers, and the server chooses, in `Sec-WebSocket-Protocol`.
pub const PROTOCOL: &str = "tandem-ops.v1.json";

/// Most bytes of a client's message.
pub const LARGEST_REQUEST: usize = 64 << 10;
