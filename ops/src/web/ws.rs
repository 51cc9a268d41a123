//! The WebSocket API: I/O and data sources for [`recovery::Hub`].

pub(super) mod driver;
pub(super) mod feeder;
mod snapshots;
pub(super) mod socket;
