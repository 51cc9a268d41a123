//! The `neighbors` subsystem.

pub(crate) mod conflicts;
pub(crate) mod gateway_probes;
pub(crate) mod multicast;
pub(crate) mod table;

