//! This member's local knowledge of itself and the other members.

pub(crate) mod acknowledged;
pub(crate) mod join_stall;
pub(crate) mod local;
pub(crate) mod peer_status;
pub(crate) mod quiet;
mod rejection;
pub(crate) mod removal;
pub(crate) mod roster;
pub(crate) mod rpc_handler;
pub(crate) mod stats;
pub(crate) mod status_message;
pub(crate) mod traces;
