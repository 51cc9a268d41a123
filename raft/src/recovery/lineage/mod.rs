//! Supervises the control group across forced quorums.
//!
//! ```text
//!   empty store ──► join a lineage, or bootstrap the first one
//!        ▲                   │
//!        │                   ▼
//!        │             lineage runs ◄── one write: next generation, sole voter, all data kept
//!        │                   │                      ▲
//!        │                   ├── force quorum ──────┘
//!        │                   ▼
//!        └── one write: quarantine ◄── another lineage wins
//! ```
//!
//! [`Supervisor`] owns and replaces the Raft instance; other modules find it in the instance slot.
//! `raft_state::yielding` decides which side steps down, and `store::Held` computes the new store.
//! This module has the tasks, messages and sequencing.

mod instance;
mod quarantine;
mod request;
mod supervisor;
mod task;

pub(crate) use instance::Publisher;
pub(crate) use request::{ForceQuorum, YieldRequest};
pub use request::{ForceQuorumError, LineageView};
pub(crate) use supervisor::{Channels, Supervisor};
