//! Carries session changes from the node to the state group, and committed changes back.

pub(crate) mod changes;
mod checksums;
pub(crate) mod pending;
pub(crate) mod publisher;
