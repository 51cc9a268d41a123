//! The `stats` subsystem.

pub mod counters;
pub(crate) mod orphans;
pub mod sessions;

