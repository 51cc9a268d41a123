//! x

pub(crate) mod alarms;
pub(crate) mod cluster;
pub(crate) mod drift;
pub(crate) mod explain;
pub(crate) mod ha;
pub(crate) mod history;
pub(crate) mod interfaces;
pub(crate) mod links;
pub(crate) mod peers;
pub(crate) mod platform;
pub(crate) mod quorum;
pub(crate) mod redundancy;
pub(crate) mod routes;
pub(crate) mod routing;
pub(crate) mod sessions;
pub(crate) mod stats;
pub(crate) mod tables;
pub(crate) mod threads;
pub(crate) mod vrrp;
