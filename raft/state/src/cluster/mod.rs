//! The state group's data: sessions, neighbours and learned routes. It survives the loss of one node, but not of all.

mod bytes;
mod command;
mod leaf;
mod names;
mod packed;
mod record;
mod routes;
mod shard;
mod state;
mod table;

pub use command::{Batch, Incarnation, StateCommand, StateOutcome};
pub use names::NameInterner;
pub use packed::{OwnedPackedChange, PackedChange, PackedChanges};
pub use routes::{CommittedRoutes, RouteChanges};
pub use state::ClusterState;
