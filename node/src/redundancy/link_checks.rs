//! Supplies the heartbeat threads' link checks with their networks, the hosts to probe and the peer's results.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use config::valid::{DeviceInterface, NetworkInterface};
use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::peer::status_message;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use ha::measured::HealthMeasurements;
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::{Giid, Instant};
use vrrp::{Connectivity, LinkCheckPlan, NetworkKind, NetworkPlan};

/// The interval for rereading the hosts to probe from the neighbour table, while the peer's hellos arrive on every
/// network.
const HOST_LIST_REFRESH_WHEN_IDLE: Duration = Duration::from_secs(5);
const HOST_LIST_REFRESH_WHEN_PROBING: Duration = Duration::from_millis(500);
/// How long the peer's status report stays valid. The peer sends one every second.
const PEER_REPORT_LIFETIME: Duration = Duration::from_millis(2_500);
/// The maximum number of neighbours probed on one network, excluding its gateways. A different subset is chosen every
/// `PROBED_HOST_ROTATION_SECONDS`.
const MAX_PROBED_HOSTS: usize = 32;
const PROBED_HOST_ROTATION_SECONDS: u64 = 4;
/// The bytes that PPPoE adds to an IP packet.
const PPPOE_HEADER_LEN: u16 = 8;
const ETHERNET_MTU: u16 = 1_500;

type NetworksByDevice = BTreeMap<String, BTreeMap<Giid, NetworkPlan>>;

pub(crate) struct LinkCheckPlanner {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) roles: GroupRoles,
    pub(crate) state_group: raft::StateGroupHandle,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// The devices that are exempt from link checks, from `unchecked-devices` in `node.toml`.
    pub(crate) devices_exempt_from_checks: Vec<String>,
    pub(crate) inputs: WatchedInputs,
    pub(crate) cache: LinkCheckCache,
}

#[derive(Default)]
pub(crate) struct LinkCheckCache {
    devices: NetworksByDevice,
    refreshed_at: Instant,
    /// The peer's link check results from its last status report.
    peer_results: Option<HealthMeasurements>,
    received_at: Option<Instant>,
    update_at: Option<Instant>,
}

impl Actor for LinkCheckPlanner {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        self.cache.update_at
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let statuses = self.roles.statuses();
        let checks = statuses.iter().map(|it| &it.link_checks);
        let mut states = checks.flat_map(|it| it.connectivity_by_interface.values());
        let period = if states.all(|it| *it == Connectivity::PeerReachable) {
            HOST_LIST_REFRESH_WHEN_IDLE
        } else {
            HOST_LIST_REFRESH_WHEN_PROBING
        };
        if self.cache.devices.is_empty()
            || now >= self.cache.refreshed_at + period
            || self.running.has_changed() == Ok(true)
        {
            (self.cache.devices, self.cache.refreshed_at) = (self.networks_to_check(), now);
        }
        let known = &mut self.cache;
        if let Some(peer) = self.site.peer()
            && let Some((report, at)) =
                status_message::latest_report_if_new(&self.state_group, peer.id, known.received_at)
        {
            (known.peer_results, known.received_at) = (report.facts.traffic.measurements, Some(at));
        }
        let expires_at = known.received_at.map(|at| at + PEER_REPORT_LIFETIME);
        let expires_at = expires_at.filter(|at| now < *at);
        let refresh_at = (!known.devices.is_empty()).then(|| known.refreshed_at + period);
        known.update_at = expires_at.into_iter().chain(refresh_at).min();
        for (role, status) in self.roles.iter().zip(&statuses) {
            let mut devices = known.devices.clone();
            devices.retain(|name, _| status.members.iter().any(|it| it.device == *name));
            // Heartbeats show that the peer runs even if its status messages are late.
            let peer = status.peer.and(known.peer_results.as_ref());
            let fresh = |hosts: &[_]| expires_at.map_or_else(Vec::new, |_| hosts.to_vec());
            role.vrrp_handle.set_link_checks(LinkCheckPlan {
                devices,
                peer_reachable_hosts: peer.map(|it| fresh(&it.reached)),
                peer_unanswered_hosts: peer.map_or_default(|it| fresh(&it.unanswered)),
            });
        }
    }
}

impl LinkCheckPlanner {
    /// The networks to check on each shared device; empty on a single-node router.
    fn networks_to_check(&mut self) -> NetworksByDevice {
        let running = self.running.get_and_mark_seen();
        let located = self.site.find_router_and_node(&running.valid).ok();
        let Some((router, node)) = located.filter(|_| self.site.peer().is_some()) else {
            return NetworksByDevice::new();
        };
        let interfaces = router.nodes.iter().flat_map(plan::network_interfaces);
        let own: BTreeSet<_> = interfaces
            .flat_map(|it| &it.addresses)
            .filter_map(|it| it.interface.utility)
            .collect();
        let mut neighbors = BTreeMap::<Giid, Vec<IpAddr>>::new();
        for host in self.data_plane.status().neighbors() {
            // A link-local address may be a node's own, or exist on several VLANs.
            if !plan::is_link_local(host.ip) && !own.contains(&host.ip) {
                neighbors.entry(host.interface).or_default().push(host.ip);
            }
        }
        let uptime = self.clock.now() - Instant::START;
        let round = usize::try_from(uptime.as_secs() / PROBED_HOST_ROTATION_SECONDS).unwrap_or(0);
        let devices = self.data_plane.interfaces().devices();
        let networks = |device: &DeviceInterface| {
            let plan = |it: &NetworkInterface| {
                let hosts = neighbors.get(&it.giid).map_or(&[][..], Vec::as_slice);
                let device_mtu = devices.get(&it.giid).map_or(u16::MAX, |it| it.mtu);
                (
                    it.giid,
                    network_check_plan((device, it), device_mtu, hosts, round),
                )
            };
            let plans = checked_interfaces(device).map(plan);
            (device.linux_device_name.clone(), plans.collect())
        };
        let is_checked = |it: &&DeviceInterface| {
            it.is_shared()
                && checked_interfaces(it).next().is_some()
                && !self
                    .devices_exempt_from_checks
                    .contains(&it.linux_device_name)
        };
        let devices = node.device_interfaces.iter();
        devices.filter(is_checked).map(networks).collect()
    }
}

/// The interfaces of `device` that have link checks. Those of a PPPoE line need a shared MAC address.
fn checked_interfaces(device: &DeviceInterface) -> impl Iterator<Item = &NetworkInterface> {
    device
        .network_interfaces
        .iter()
        .filter(|it| it.pppoe.is_none() || device.virtual_mac_v4().is_some())
}

/// Builds the link check plan of one network. Each value of `round` selects different neighbours, because many may have
/// left.
fn network_check_plan(
    (device, interface): (&DeviceInterface, &NetworkInterface),
    device_mtu: u16,
    neighbors: &[IpAddr],
    round: usize,
) -> NetworkPlan {
    let addresses = interface.addresses.iter();
    let gateways: Vec<_> = addresses.filter_map(|it| it.gateway).collect();
    let step = neighbors.len().div_ceil(MAX_PROBED_HOSTS).max(1);
    let sample = neighbors.iter().skip(round % step).step_by(step);
    let sample = sample.filter(|it| !gateways.contains(it));
    let mtu = match (&interface.pppoe, &interface.pppoe_session) {
        (None, _) => interface.mtu,
        (Some(_), Some(session)) => session.mtu.saturating_add(PPPOE_HEADER_LEN),
        (Some(_), None) => ETHERNET_MTU.min(interface.mtu.saturating_add(PPPOE_HEADER_LEN)),
    };
    let kind = match (
        &interface.pppoe,
        plan::virtual_routers::provider_mac(device, interface),
    ) {
        (Some(_), _) => NetworkKind::PppoeLine,
        (None, Some(_)) => NetworkKind::EthernetLine,
        (None, None) => NetworkKind::Ordinary,
    };
    // Some providers answer only the address that they have leased.
    let leased = interface
        .addresses
        .iter()
        .find_map(|it| match it.interface.ip {
            IpAddr::V4(ip) => kind.is_line().then_some(ip),
            IpAddr::V6(_) => None,
        });
    NetworkPlan {
        mtu: mtu.min(device_mtu),
        vlan: interface.vlan,
        kind,
        source: plan::virtual_routers::advertisement_source_v4(interface)
            .or(leased)
            .unwrap_or(Ipv4Addr::UNSPECIFIED),
        hosts_to_probe: gateways.iter().chain(sample).copied().collect(),
    }
}
