//! Process-wide utilities: the node's identity, thread statistics, formatting and the client runtime.

pub(crate) mod client;
pub(crate) mod format;
mod maintenance_clock;
pub(crate) mod site;
pub(crate) mod threads;
