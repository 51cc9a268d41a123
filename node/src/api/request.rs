//! x

pub(crate) mod drill;
pub(crate) mod force_quorum;
pub(crate) mod maintenance;
pub(crate) mod switchover;
pub(crate) mod upgrade;
