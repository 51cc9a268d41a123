//! The inputs and the status of the local services.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use context::identity::NodeIdentity;
use context::inputs::WatchedInputs;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use forwarding::PuntHandle;
use runtime::{Clock, watch};

use crate::uplinks::PrefixLifetimes;

#[derive(Clone)]
pub(super) struct LocalServicesContext {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub punt: PuntHandle,
    pub roles: GroupRoles,
    pub running: watch::Receiver<RunningConfig>,
    /// The lifetimes of each uplink's delegated prefix.
    pub(crate) prefix_lifetimes: watch::Receiver<BTreeMap<types::Giid, PrefixLifetimes>>,
}

impl LocalServicesContext {
    /// Returns a notifier for each new configuration and each new data plane topology, which also changes with devices
    /// and DHCP leases.
    pub(super) fn config_and_topology_changes(&self) -> WatchedInputs {
        WatchedInputs::default()
            .with(self.running.clone())
            .with(self.punt.topology_changes())
    }
}

/// Whether a program listens on one port of a host service.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ListenerStatus {
    pub(crate) is_listening: bool,
    /// Whether a hook may stop the listening program while this node is standby.
    pub(crate) may_stop_on_standby: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct LocalServicesStatus {
    /// The listener status of each host service, by its name and port.
    pub listeners: BTreeMap<String, ListenerStatus>,
    pub device_errors: BTreeMap<String, String>,
    /// The hook failures at the last role change by redundancy group, and the failure of each address hook.
    pub(crate) hook_errors: BTreeMap<String, String>,
    /// The router addresses with `host-service web`, by their internal address.
    pub web_addresses: BTreeMap<IpAddr, IpAddr>,
    /// The internal addresses of `host-service snmp`.
    pub snmp_addresses: Vec<IpAddr>,
}

impl LocalServicesStatus {
    /// The endpoints of `host-service web` that a listener on `main` does not cover.
    pub fn web_endpoints(&self, main: SocketAddr) -> Vec<SocketAddr> {
        let is_covered =
            |ip: &IpAddr| main.ip().is_unspecified() && (main.is_ipv6() || ip.is_ipv4());
        let others = self.web_addresses.keys().filter(|ip| !is_covered(ip));
        others.map(|ip| SocketAddr::new(*ip, main.port())).collect()
    }
}
