//! Actors that move the active role and react to its changes.

pub(crate) mod drill;
pub(crate) mod first_peer;
pub(crate) mod link_checks;
pub(crate) mod path_carriers;
pub(crate) mod placement;
pub(crate) mod standing;
pub(crate) mod takeover;
pub(crate) mod tracking;
