//! The review of a configuration before it is committed.

pub mod analysis;
