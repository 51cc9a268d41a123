//! x

pub(crate) mod role_events;
pub(crate) mod traffic;
pub(crate) mod writer;
