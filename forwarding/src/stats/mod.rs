//! Counters and histograms of the workers.

pub mod counters;
pub(crate) mod orphans;
pub mod sessions;
