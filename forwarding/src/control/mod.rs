//! Starts, reconfigures and queries the data plane, and runs its auxiliary threads.

pub(crate) mod capture;
mod context;
mod devices;
pub(crate) mod fabric;
mod fabric_agent;
pub(crate) mod flows;
pub(crate) mod handle;
pub(crate) mod interfaces;
pub(crate) mod nat_ports;
pub(crate) mod neighbors;
pub(crate) mod peer_paths;
pub(crate) mod ping;
mod ports;
pub(crate) mod punt;
pub(crate) mod reconfigure;
mod relayed_frames;
pub(crate) mod replication;
pub(crate) mod reports;
pub(crate) mod reshard;
pub(crate) mod routes;
pub(crate) mod sessions;
mod shaper;
pub(crate) mod start;
pub(crate) mod status;
mod tunnels;
mod workers;
mod xdp_monitor;
