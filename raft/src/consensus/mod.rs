//! Runs the openraft instance of a group: proposals, voter changes and status.

mod commit_stall;
mod config;
pub(crate) mod health;
pub(crate) mod instance;
mod log_conflict;
pub(crate) mod propose;
pub(crate) mod quiet;
pub(crate) mod slot;
pub(crate) mod status;
pub(crate) mod voters;
