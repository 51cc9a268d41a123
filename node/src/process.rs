//! Process-wide utilities: the node's identity, actor inputs, thread statistics, formatting and the client runtime.

pub(crate) mod client;
pub(crate) mod format;
pub(crate) mod inputs;
pub(crate) mod link_events;
mod maintenance_clock;
pub(crate) mod site;
pub(crate) mod threads;
