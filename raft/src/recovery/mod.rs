//! Bootstraps both groups, and recovers them after the loss of quorum or data.

mod bootstrap;
mod data_loss;
pub(crate) mod generation;
pub(crate) mod lineage;
