//! Tasks that move the active role and react to its changes.

pub(crate) mod drill;
pub(crate) mod isolation;
pub(crate) mod placement;
pub(crate) mod takeover;
pub(crate) mod tracking;
