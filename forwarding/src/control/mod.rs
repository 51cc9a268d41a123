//! The `control` subsystem.

mod devices;
pub(crate) mod fabric_agent;
pub(crate) mod handle;
mod nat_ports;
pub(crate) mod punt;
pub(crate) mod reconfigure;
pub(crate) mod reports;
pub(crate) mod reshard;
pub(crate) mod start;
mod workers;
pub(crate) mod xdp_monitor;

