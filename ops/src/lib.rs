//! People and programs looking in: the operators' API of one node, over a Unix socket and over HTTPS.
//!
//! ```text
//! tandem show … ──gRPC── tandem.sock ──► gate ──► server ──► ports::Node (filled by `node`)
//! browsers, programs ──HTTPS── web ───► └─► relay ──► the other node's gate
//! ```
//!
//! This crate owns the socket and its connections. It knows nothing itself: every answer comes
//! through the port [`ports::Node`], and [`view`] turns what other crates keep into replies.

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
