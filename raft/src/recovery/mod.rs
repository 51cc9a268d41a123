//! x

mod bootstrap;
mod data_loss;
pub(crate) mod generation;
pub(crate) mod lineage;
