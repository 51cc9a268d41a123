//! x

pub(crate) mod divergence;
pub(crate) mod drift;
pub(crate) mod install;
pub(crate) mod latency;
pub(crate) mod nat_port_blocks;
pub(crate) mod publish;
pub(crate) mod sync_state;
