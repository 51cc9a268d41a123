//! A node's management API, served over a Unix socket and HTTPS.
//!
//! ```text
//! CLI ─────────────────gRPC──► unix ─┬─► rpc ─┬─► backend (implemented by `node`)
//! browsers, programs ──HTTPS─► web ──┘        └─► the peer node
//! ```
//!
//! This crate owns the listeners and their connections, but no router state. All data comes through
//! [`ports::Node`], and [`view`] converts other crates' records into replies.

mod auth;
mod backend;
mod query;
mod rpc;
mod unix;
pub mod web;

pub use backend::diagnostics::DiagnosticsPort;
pub use backend::flows::FlowsPort;
pub use backend::management::{EventFilter, HistoryQuery, ManagementPort, Relayed, RelayedReply};
pub use backend::members::{MembersPort, Removal};
pub use backend::ports::{
    self, ApiError, Commit, Drill, DrillKind, Header, MaintenanceAction, Node, QuorumRecovery,
    ReplyFuture, SwitchOver,
};
pub use backend::slot::NodeSlot;
pub use query::flows::{DropFilter, NameFilter, TracedFlow};
pub use query::view::{FibFilter, RibFilter, SessionFilter};
pub use query::{stats, view};
pub use rpc::error::is_nonprinting;
pub use unix::serve;
pub use unix::socket::ServeError;
