//! Calls, status messages and replication between the two nodes, outside Raft.

mod call;
pub mod client;
pub mod clock_offset;
pub mod replicated;
pub mod replicator;
pub mod server;
pub mod status_message;

pub use call::{Nested, PeerCall};
pub use client::PeerClient;
pub use replicated::{Direction, Replicated};
