//! A node's management API, served over a Unix socket and HTTPS.
//!
//! ```text
//! CLI ─────────────────gRPC──► unix ─┬─► rpc ─┬─► backend (implemented by `node`)
//! browsers, programs ──HTTPS─► web ──┘        └─► the peer node
//! ```
//!
//! This crate owns the listeners and their connections, but no router state. All data comes through
//! [`Node`] and its [`Handler`] for each call, and [`view`] converts other crates' records into replies.

mod backend;
mod query;
mod rpc;
mod unix;
pub mod web;

pub use backend::context::CallContext;
pub use backend::handler::{Backend, Handler, Handlers};
pub use backend::ports::{ApiError, Node, RelayedCall, RelayedReply, ReplyFuture, ReplyMetadata};
pub use backend::slot::BackendSlot;
pub use query::commit::CommitParams;
pub use query::drill::{DrillKind, FailoverDrillParams};
pub use query::flows::{DropFilter, ServiceOrTenantFilter, TracedFlow};
pub use query::history::HistoryQuery;
pub use query::view::{FibFilter, RibFilter, SessionFilter};
pub use query::{stats, view};
pub use rpc::error::is_nonprinting;
pub use unix::serve;
pub use unix::socket::ServeError;
