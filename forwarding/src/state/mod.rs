//! The `state` subsystem.

pub(crate) mod env;
pub(crate) mod first_packets;
pub(crate) mod fragments;
pub(crate) mod limiter;
pub mod outbox;
pub mod shared;
pub mod steering;
pub(crate) mod svr;
mod svr_reorder;
pub(crate) mod unresolved;

