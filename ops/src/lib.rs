//! A node's management API, served over a Unix socket and HTTPS.
//!
//! ```text
//! CLI ─────────────────gRPC──► unix ─┬─► rpc ─┬─► backend (implemented by `node`)
//! the web process ─────link──► web ──┘        └─► the peer node
//! ```
//!
//! This crate owns the listeners and their connections, but no router state. All data comes through
//! [`Node`] and its [`Handler`] for each call, and [`view`] converts other crates' records into replies.

mod backend;
mod query;
mod rpc;
mod unix;
pub mod web;

pub use backend::authorize::describe_requirement;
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
pub use rpc::MAX_REQUEST_BYTES;
pub use rpc::error::{invalid_argument, is_nonprinting};
pub use rpc::json::add_query_parameter;
pub use rpc::reflect::{decode_reply, encode_request, method_descriptor};
pub use unix::serve;
pub use unix::socket::ServeError;
