//! The interfaces that a node implements to serve the API.

pub(crate) mod diagnostics;
pub(crate) mod flows;
pub(crate) mod management;
pub(crate) mod members;
pub mod ports;
pub(crate) mod slot;
