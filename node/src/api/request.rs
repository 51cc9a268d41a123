//! Operator requests that change the state of the node or the cluster.

pub(crate) mod alarms;
pub(crate) mod candidates;
pub(crate) mod drill;
pub(crate) mod force_quorum;
pub(crate) mod maintenance;
pub(crate) mod sessions;
pub(crate) mod switchover;
pub(crate) mod upgrade;
