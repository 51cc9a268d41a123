//! Replicates sessions between the data plane and the state group, verifies the copies, and claims NAT port
//! blocks.

pub(crate) mod divergence;
pub(crate) mod drift;
pub(crate) mod install;
pub(crate) mod latency;
pub(crate) mod nat_port_blocks;
pub(crate) mod publish;
pub(crate) mod sync_state;
