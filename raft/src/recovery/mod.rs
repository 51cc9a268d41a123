//! Bootstraps both groups, and recovers them after the loss of quorum or data.

mod bootstrap;
pub(crate) mod cluster_generation;
mod data_loss;
pub(crate) mod state_generation;
