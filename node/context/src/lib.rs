//! What every part of a running node can see, and the contract between the node and its features.
//!
//! A feature starts with a [`Setup`], reads the node through its [`NodeContext`], and reports through [`Feature`].

#![expect(missing_docs, reason = "only the node uses these items")]

pub mod backup;
pub mod faults;
mod feature;
pub mod format;
pub mod identity;
pub mod inputs;
pub mod maintenance_clock;
mod node;
pub mod peer;
pub mod roles;
pub mod running;
mod setup;
pub mod shared_state;
pub mod state_file;
pub mod stats;

pub use feature::{Alarm, Feature, ObjectState};
pub use node::NodeContext;
pub use setup::Setup;
