//! Process-wide utilities: the node's identity, actor inputs, thread statistics, formatting and the client runtime.

pub(crate) mod link_events;
pub(crate) mod threads;
