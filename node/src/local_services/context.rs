//! The inputs and the status of the local services.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use forwarding::PuntHandle;
use runtime::{Clock, watch};

use crate::configuration::running::RunningConfig;
use crate::process::inputs::Inputs;
use crate::process::site::NodeIdentity;
use crate::roles::Roles;

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) punt: PuntHandle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Receiver<RunningConfig>,
}

impl Context {
    /// Wakes for a new configuration, and for a new plan of the data plane, which also follows devices and leases.
    pub(super) fn plan_changes(&self) -> Inputs {
        Inputs::default()
            .with(self.running.clone())
            .with(self.punt.topology_changes())
    }
}

/// The program behind one port of a host service.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Listener {
    pub(crate) is_open: bool,
    /// A hook may run the program only while this node is active.
    pub(crate) may_follow_role: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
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
