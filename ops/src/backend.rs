//! The interfaces that a node implements to serve the API.

pub(crate) mod authorize;
pub(crate) mod context;
pub(crate) mod handler;
pub(crate) mod ports;
pub(crate) mod slot;
mod stats;
