//! Starts a member: opens the store, creates the threads and connects the subsystems.

pub(crate) mod assembly;
pub(crate) mod start;
