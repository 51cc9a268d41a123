//! x

pub(crate) mod rpc;
pub(crate) mod status_message;
