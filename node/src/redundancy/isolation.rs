//! Detects shared networks from which the active node is isolated although its links are up.
//!
//! When the standby misses advertisements on a network, both nodes probe the known hosts there. If a host or
//! the standby answers the active node, multicast is lost or the network is split, and the role stays. If
//! hosts answer only the standby, the active node is isolated and [`super::placement`] moves the role.
//!
//! Carrier is not enough: a switch that has lost its uplink keeps it up. After a full partition both nodes
//! are active, and the isolated one may win dual-active resolution.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use config::valid::{DeviceInterface, Node};
use runtime::{Clock, Shutdown};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use types::{Giid, Name, VlanId};

use crate::configuration::running::Running;
use crate::health::Verdict;
use crate::plan;
use crate::plan::{link_id, link_of, other_node};
use crate::probe::any_responds;
use crate::process::site::Site;
use crate::roles::switchover::Role;

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Most hosts that are asked on one network, and how often.
const HOSTS: usize = 64;
const TRIES: u32 = 2;

/// Probes the networks on which advertisements are lost.
pub(crate) struct IsolationProbe {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) role: Role,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<Running>,
    pub(crate) verdict: watch::Receiver<Verdict>,
    /// The links, by [`link_id`], from which this node is cut off.
    pub(crate) cut_off: watch::Sender<BTreeSet<Giid>>,
    /// Devices on which hosts answer while this node stands by and misses advertisements there.
    pub(crate) reached: watch::Sender<Vec<Name>>,
}

/// A network that is asked, by this node's device, and whether anybody has answered.
type Asked = (Name, Giid, JoinHandle<bool>);

impl IsolationProbe {
    /// Until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        loop {
            // Cancel safe: all three only wait.
            tokio::select! {
                () = self.look() => {}
                () = shutdown.requested() => return,
            }
            tokio::select! {
                () = self.clock.wait_until(Some(self.clock.now() + POLL_INTERVAL)) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    async fn look(&self) {
        let (mut cut_off, mut reached) = (BTreeSet::new(), Vec::new());
        let is_active = self.role.is_ours();
        for (device, link, answered) in self.ask() {
            let is_answered = answered.await.unwrap_or(is_active);
            if is_active && !is_answered {
                cut_off.insert(link);
            } else if !is_active && is_answered {
                reached.push(device);
            }
        }
        self.cut_off.send_replace(cut_off);
        self.reached.send_replace(reached);
    }

    /// Asks on all networks in question at once.
    fn ask(&self) -> Vec<Asked> {
        let valid = Arc::clone(&self.running.borrow().valid);
        let located = plan::locate(&valid, &self.site.router, &self.site.node).ok();
        let both = located.and_then(|(router, here)| Some((here, other_node(router, here)?)));
        let Some((here, there)) = both else {
            return Vec::new();
        };
        let is_active = self.role.is_ours();
        let asked = self.in_question(is_active, here, there).into_iter();
        asked
            .filter_map(|(device, link)| {
                let mut known = self.hosts(device);
                // Who knows no host there knows nothing: the other node may be the one that nobody reaches.
                if known.is_empty() {
                    return None;
                }
                if is_active {
                    known.extend(own_addresses(there, link));
                }
                let name = Name::from(device.interface_name.as_str());
                let asking = self.ask_on(name.clone(), known, Arc::clone(&valid));
                Some((name, link, asking))
            })
            .collect()
    }

    /// Where the standby misses advertisements, and the active node, if this is the one, has a link: by its own word that node
    /// is answered by hosts there.
    fn in_question<'a>(
        &self,
        is_active: bool,
        here: &'a Node,
        there: &Node,
    ) -> Vec<(&'a DeviceInterface, Giid)> {
        let verdict = self.verdict.borrow().clone();
        let Some(pair) = verdict.pair else {
            return Vec::new();
        };
        let told = pair.peer.as_ref().and_then(|peer| peer.report.as_ref());
        let links: BTreeSet<Giid> = if is_active {
            let reached = told.iter().flat_map(|told| &told.interfaces_reached);
            reached
                .filter_map(|device| link_of(there, device.as_str()))
                .collect()
        } else {
            let deaf = pair.here.interfaces_deaf.iter();
            deaf.filter_map(|device| link_of(here, device.as_str()))
                .collect()
        };
        let status = self.role.redundancy.status();
        let has_link = |device: &DeviceInterface| {
            let mut members = status.members.iter();
            members.any(|member| member.device == device.interface_name && member.link_up)
        };
        let devices = here.device_interfaces.iter();
        devices
            .filter_map(|device| Some((device, link_id(device)?)))
            .filter(|(device, link)| links.contains(link) && has_link(device))
            .collect()
    }

    /// Hosts on a device that have been resolved, here or on the other node: as many from each part of the list.
    fn hosts(&self, device: &DeviceInterface) -> Vec<(VlanId, IpAddr)> {
        let interfaces = device.network_interfaces.iter();
        let interfaces: BTreeMap<_, _> = interfaces.map(|it| (it.giid, it.vlan)).collect();
        let known = self.data_plane.status().neighbors().into_iter();
        let known: Vec<_> = known
            .filter_map(|host| Some((*interfaces.get(&host.interface)?, host.ip)))
            .collect();
        let step = known.len().div_ceil(HOSTS).max(1);
        known.into_iter().step_by(step).collect()
    }

    fn ask_on(
        &self,
        device: Name,
        known: Vec<(VlanId, IpAddr)>,
        valid: Arc<Valid>,
    ) -> JoinHandle<bool> {
        let (site, clock) = (self.site.clone(), self.clock);
        tokio::task::spawn_blocking(move || {
            let Ok((_, node)) = plan::locate(&valid, &site.router, &site.node) else {
                return false;
            };
            let ask = || any_responds((device.as_str(), node), &known, clock);
            (0..TRIES).any(|_| ask())
        })
    }
}

/// Where `node` answers for itself on the network of a virtual router, whatever its role.
fn own_addresses(node: &Node, link: Giid) -> Vec<(VlanId, IpAddr)> {
    let devices = node.device_interfaces.iter();
    let there = devices.filter(|device| link_id(device) == Some(link));
    let interfaces = there.filter_map(DeviceInterface::advertising_interface);
    interfaces
        .flat_map(|it| {
            it.addresses
                .iter()
                .filter_map(|address| Some((it.vlan, address.interface.utility?)))
        })
        .collect()
}
