//! The state group: what must outlive a node, and may be lost with all of them (sessions, neighbours, learnt routes).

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
pub use names::Names;
pub use packed::{Packed, PackedChange};
pub use routes::{AgreedRoutes, RouteChanges};
pub use state::ClusterState;
