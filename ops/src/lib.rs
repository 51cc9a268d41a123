//! A node's management API, served over a Unix socket and HTTPS.
//!
//! ```text
//! CLI ─────────────────gRPC──► unix ─┬─► rpc ─┬─► backend (implemented by `node`)
//! browsers, programs ──HTTPS─► web ──┘        └─► the peer node
//! ```
//!
//! This crate owns the listeners and their connections, but no router state. All data comes through
//! [`ports::Node`], and [`view`] converts other crates' records into replies.

mod audit;
mod cleared;
mod door;
mod drill;
mod gate;
mod management;
mod members;
mod place;
pub mod ports;
mod refusal;
mod relay;
mod server;
mod socket;
pub mod stats;
pub mod view;
pub mod web;

pub use management::{EventFilter, HistoryQuery, ManagementPort};
pub use members::{MembersPort, Removal};
pub use place::Place;
pub use ports::{
    Answer, Commit, Drill, DrillKind, GoOn, Header, Maintain, Node, SwitchOver, Unanswered,
};
pub use refusal::is_unseen;
pub use relay::{Relayed, RelayedReply};
pub use server::serve;
pub use socket::ServeError;
pub use view::{FibFilter, RibFilter, SessionFilter};
