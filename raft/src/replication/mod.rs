//! x

pub(crate) mod changes;
mod checksums;
pub(crate) mod pending;
pub(crate) mod publisher;
