//! Messages between the two nodes of a pair, outside the Raft logs.

pub(crate) mod certificates;
pub(crate) mod clock_offset;
pub(crate) mod leases;
pub(crate) mod logouts;
pub(crate) mod paths;
pub(crate) mod replicator;
pub(crate) mod rpc;
pub(crate) mod status_message;
