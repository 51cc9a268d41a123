//! The control group, one lineage after the other.
//!
//! ```text
//!   empty disk ── who is there? ──► adopt a lineage, or found the first one
//!        ▲                                   │
//!        │                                   ▼
//!        │            ┌──────────────► one reign: the group runs, answers, hears how others stand
//!        │            │                      │
//!        │   survive: everything held,       ├── an order: go on alone ──► one write ──┐
//!        │   next generation, alone ◄────────┼───────────────────────────────────────-┘
//!        │                                   │
//!        └── one write: all put aside ◄──────┴── another lineage has won: give way
//! ```
//! [`Keeper`] owns the group's one instance and changes it; whoever else wants something of the group
//! finds the instance on its seat. Who gives way is decided by `raft_state::yielding`, what the store
//! becomes by `store::Held`; here are the tasks, the messages and the order of steps.

mod instance;
mod quarantine;
mod request;
mod supervisor;
mod task;

pub(crate) use instance::Publisher;
pub(crate) use request::{Asked, Order};
pub use request::{LineageView, SurviveError};
pub(crate) use supervisor::{Channels, Keeper};
