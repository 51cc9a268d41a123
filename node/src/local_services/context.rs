//! The inputs and the status of the local services.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use forwarding::PuntHandle;
use forwarding::model::plan::Topology;
use runtime::{Clock, watch};
use tokio::time::{Interval, MissedTickBehavior};

use crate::configuration::running::RunningConfig;
use crate::process::site::NodeIdentity;
use crate::roles::Roles;

/// Local services poll the roles and the plan, so the heartbeat threads do no work for them.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Context {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) punt: PuntHandle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Receiver<RunningConfig>,
}

/// The configuration, and the data plane's plan, which also changes with devices and leases.
#[derive(Clone)]
pub(super) struct Inputs {
    pub(super) valid: Arc<Valid>,
    pub(super) topology: Arc<Topology>,
}

impl Context {
    /// Returns the current inputs and whether they differ from `seen`, which it updates.
    pub(super) fn inputs(&self, seen: &mut Option<Inputs>) -> (Inputs, bool) {
        let valid = Arc::clone(&self.running.get().valid);
        let now = Inputs {
            valid,
            topology: self.punt.topology(),
        };
        let is_same = seen.replace(now.clone()).is_some_and(|old| {
            Arc::ptr_eq(&old.valid, &now.valid) && Arc::ptr_eq(&old.topology, &now.topology)
        });
        (now, !is_same)
    }
}

pub(super) fn ticker() -> Interval {
    let mut ticker = tokio::time::interval(POLL_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticker
}

/// The program behind one port of a host service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listener {
    pub(crate) is_open: bool,
    /// A hook may run the program only while this node is active.
    pub(crate) may_follow_role: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// By the name and port of the host service.
    pub(crate) listeners: BTreeMap<String, Listener>,
    /// Why a device cannot be configured, by its name.
    pub(crate) device_errors: BTreeMap<String, String>,
    /// The failures of the last role change, by redundancy group.
    pub(crate) hook_errors: BTreeMap<String, String>,
    /// The internal addresses of `host-service web`.
    pub(super) web_addresses: Vec<IpAddr>,
}

impl Status {
    /// The endpoints of `host-service web` that a listener on `main` does not cover.
    pub(crate) fn web_endpoints(&self, main: SocketAddr) -> Vec<SocketAddr> {
        let is_covered =
            |ip: &IpAddr| main.ip().is_unspecified() && (main.is_ipv6() || ip.is_ipv4());
        self.web_addresses
            .iter()
            .filter(|ip| !is_covered(ip))
            .map(|ip| SocketAddr::new(*ip, main.port()))
            .collect()
    }
}
