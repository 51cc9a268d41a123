//! The configuration of a local redundancy group, and its startup errors.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use types::{ClusterVersion, Epoch, Giid, GroupId, MacAddr, Name, NodeId, VlanId, Vrid};
use vrrp_machine::{
    AdvertInterval, Family, InvalidGroup, InvalidInterval, Priority, ReservedPriorityError,
};
use wire::SharedHmacKey;
use wire::vrrp::ChecksumForm;

use crate::link::HEARTBEAT_TIMEOUT_INTERVALS;
use crate::socket::Device;

/// The upper limit of the heartbeat interval, which keeps failure detection fast with slow advertisements.
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time after its last heartbeat for which the peer is reported as alive, with any configuration.
pub const PEER_ALIVE_TIMEOUT: Duration =
    MAX_HEARTBEAT_INTERVAL.saturating_mul(HEARTBEAT_TIMEOUT_INTERVALS);

/// The configuration of one redundancy group on this node.
#[derive(Clone, Debug)]
pub struct GroupPlan {
    /// The local node's ID.
    pub node: NodeId,
    /// The group's name.
    pub group: Name,
    /// The group's ID among the router's redundancy groups.
    pub group_id: GroupId,
    /// The group's initial settings, which [`crate::VrrpGroupHandle::reconfigure`] can change later.
    pub settings: GroupSettings,
    /// The tracked neighbours, whose loss lowers this node's priority; see [`crate::VrrpGroupHandle::track_neighbors`].
    pub neighbors: Vec<TrackedNeighborPlan>,

    /// The peer node, if it is known at startup; see [`crate::VrrpGroupHandle::set_expected_peer`].
    pub peer: Option<NodeId>,
    /// The cluster version at startup; see [`crate::VrrpGroupHandle::set_cluster_version`].
    pub cluster_version: ClusterVersion,
    /// The HA links on which the group exchanges heartbeats with the peer.
    pub links: Vec<HaLinkPlan>,
    /// Time between two heartbeats; `None` chooses it by [`GroupPlan::default_heartbeat_interval`].
    pub heartbeat_interval: Option<Duration>,
    /// The key that signs heartbeats. Both nodes have the same key or none.
    pub heartbeat_key: SharedHmacKey,
    /// The cluster's name; heartbeats of another cluster or group are ignored.
    pub cluster_name: String,
    /// The highest epoch that this node has stored from earlier runs.
    pub initial_epoch: Epoch,
    /// How long after startup this node waits before it may take over.
    pub startup_takeover_delay: Duration,
    /// The form of the checksum in IPv4 advertisements; keepalived's default includes the pseudo-header.
    pub advert_checksum_form: ChecksumForm,
}

/// The redundancy group settings that a commit can change while the group runs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct GroupSettings {
    /// The VRRP priority: 1 to 254, or 255 for the address owner, which has no peer.
    pub priority: u8,
    /// Whether a higher priority takes the role from a running peer.
    pub preempt: bool,
    /// Whether the node with the longer uptime wins between two Active nodes of equal priority.
    pub uptime_tiebreaker: bool,
    /// `Advertisement_Interval` of every member, 10 ms to 40.95 s in steps of 10 ms.
    pub advert_interval: Duration,
    /// The virtual routers that fail over together.
    pub members: Vec<MemberPlan>,
    /// Whether the configuration gives the router a second node, even if that has not joined.
    pub has_two_nodes: bool,
    /// The configured source addresses of the peer's advertisements.
    pub peer_advert_sources: Vec<IpAddr>,
    /// When the standby forwards frames for the virtual MAC address that a switch floods to it.
    pub flooded_frame_forwarding: FloodedFrameForwarding,
}

/// When the standby forwards frames for the virtual MAC address.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum FloodedFrameForwarding {
    /// The standby always drops frames for the virtual MAC address (RFC 9568 §6.4.2).
    #[default]
    Never,
    /// The standby forwards frames for the virtual MAC address while the active node's heartbeat is overdue.
    Suspect,
    /// The standby forwards frames for the virtual MAC address whenever they arrive.
    Always,
}

impl GroupPlan {
    /// Builds the state machine's configuration from `settings`. `boot` is the start time of this process.
    pub(crate) fn to_machine_plan(
        &self,
        settings: &GroupSettings,
        boot: u64,
    ) -> Result<vrrp_machine::GroupPlan, StartError> {
        let members = settings.members.iter();
        let is_invalid = |it: &&MemberPlan| it.advertises && !it.addresses.fits_in_advert();
        if let Some(member) = members.clone().find(is_invalid) {
            return Err(StartError::Addresses {
                device: member.device.clone(),
                vrid: member.vrid,
                count: member.addresses.len(),
            });
        }
        let mut listed = members.clone().filter_map(|it| it.other_routers.as_ref());
        let members = members.map(|it| vrrp_machine::MemberPlan {
            vrid: it.vrid,
            family: it.addresses.family(),
            source: it.source(),
        });
        Ok(vrrp_machine::GroupPlan {
            node: self.node,
            priority: Priority::from_config(settings.priority).map_err(StartError::Priority)?,
            preempt_mode: settings.preempt,
            uptime_tiebreaker: settings.uptime_tiebreaker,
            has_other_router: listed.any(|it| !it.is_empty()),
            boot,
            interval: AdvertInterval::from_duration(settings.advert_interval)
                .map_err(StartError::Interval)?,
            members: members.collect(),
            peer_sources: settings.peer_advert_sources.clone(),
            initial_epoch: self.initial_epoch,
            start_hold: self.startup_takeover_delay,
        })
    }

    /// The default heartbeat interval: half the advertisement `interval`, or 5 ms if that is at most 20 ms.
    pub fn default_heartbeat_interval(interval: Duration) -> Duration {
        if interval <= Duration::from_millis(20) {
            Duration::from_millis(5)
        } else {
            interval / 2
        }
    }

    /// The time between two heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        self.heartbeat_interval_for_stalled_peer()
            .min(MAX_HEARTBEAT_INTERVAL)
    }

    /// The heartbeat interval on which the link timeout is based while the peer's process is stalled but its kernel
    /// still answers pings. It does not exceed the BFD interval, because heartbeats block a takeover until they time
    /// out.
    pub(crate) fn heartbeat_interval_for_stalled_peer(&self) -> Duration {
        let chosen = self.heartbeat_interval;
        let chosen = chosen
            .unwrap_or_else(|| Self::default_heartbeat_interval(self.settings.advert_interval));
        chosen.min(self.fastest_advert_or_bfd_interval())
    }

    /// A third of the time after which another router may take over: the advertisement interval, or less if BFD with
    /// that router is faster.
    pub(crate) fn fastest_advert_or_bfd_interval(&self) -> Duration {
        let others = self.neighbors.iter().filter(|it| it.is_other_router);
        let paces = others.filter_map(|it| it.bfd).map(|bfd| {
            bfd.desired_min_tx.max(bfd.required_min_rx) * u32::from(bfd.detect_mult)
                / HEARTBEAT_TIMEOUT_INTERVALS
        });
        paces.fold(self.settings.advert_interval, Duration::min)
    }
}

/// The configuration of one virtual router: a VRID of one address family on one device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberPlan {
    /// The global ID of the network-interface on which VRRP runs, or the device's first one if it runs on none.
    pub giid: Giid,
    /// All network-interfaces of the device.
    pub device_interfaces: Vec<Giid>,
    /// The name of the Linux device that sends the advertisements.
    pub device: String,
    /// The index and MAC address of `device`, once the data plane has opened it. While this is `None` the link counts
    /// as down, because nothing would be forwarded.
    pub resolved_device: Option<Device>,
    /// The virtual router ID.
    pub vrid: Vrid,
    /// The MAC address that neighbours learn for the virtual addresses, and that advertisements come from; `None` for
    /// the device's own.
    pub mac: Option<MacAddr>,
    /// The VLANs whose provider must see one MAC address, and that address. It replaces both `mac` and the device's own there.
    pub provider_macs: Vec<(VlanId, MacAddr)>,
    /// Whether the virtual router sends and receives advertisements. Otherwise it follows its group's state.
    pub advertises: bool,
    /// The addresses that get gratuitous ARP or unsolicited NA, on all VLANs of the device, in the order of sending.
    pub announced_addresses: Vec<(VlanId, IpAddr)>,
    /// The PPPoE sessions on the device. Each is announced, before the addresses, with an LCP Discard-Request.
    pub pppoe_sessions: Vec<(VlanId, wire::pppoe::Session)>,
    /// The longest time between two announcements of the virtual addresses.
    pub max_announcement_interval: Duration,
    /// The virtual addresses on the network-interface on which VRRP runs.
    pub addresses: VirtualAddresses,
    /// This node's own addresses on the interface, in the virtual router's family, at which it accepts unicast
    /// advertisements.
    pub local_addresses: Vec<IpAddr>,
    /// The routers that receive unicast advertisements instead of multicast ones.
    pub unicast_peers: Vec<IpAddr>,
    /// The source addresses of the routers besides the peer that take part in the election; `None` admits any router.
    pub other_routers: Option<Vec<IpAddr>>,
}

impl MemberPlan {
    /// Whether `other` is the same virtual router, so that its timers and counters carry over.
    pub(crate) fn is_same_router(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.giid, it.vrid, it.addresses.family(), it.advertises);
        self.device == other.device && key(self) == key(other)
    }

    /// The source address of the virtual router's advertisements; unspecified if it sends none.
    pub(crate) fn source(&self) -> IpAddr {
        match (&self.addresses, self.advertises) {
            (VirtualAddresses::V4 { source, .. }, true) => (*source).into(),
            (VirtualAddresses::V6 { .. }, true) => self.device_mac().link_local().into(),
            (VirtualAddresses::V4 { .. }, false) => Ipv4Addr::UNSPECIFIED.into(),
            (VirtualAddresses::V6 { .. }, false) => Ipv6Addr::UNSPECIFIED.into(),
        }
    }

    /// The only source address that may be used on `vlan`, if it has a provider.
    pub(crate) fn provider_mac(&self, vlan: VlanId) -> Option<MacAddr> {
        let mut macs = self.provider_macs.iter();
        macs.find(|it| it.0 == vlan).map(|it| it.1)
    }

    /// The source address of the active node's probes and replies on the VLAN on which VRRP runs.
    pub(crate) fn probe_mac(&self) -> MacAddr {
        let vlan = self.resolved_device.map(|it| it.vlan);
        vlan.and_then(|it| self.provider_mac(it))
            .unwrap_or_else(|| self.device_mac())
    }

    /// The MAC address that the neighbours on `vlan` learn for the virtual addresses; `None` for the device's own.
    pub(crate) fn virtual_mac_on(&self, vlan: VlanId) -> Option<MacAddr> {
        self.provider_mac(vlan).or(self.mac)
    }

    /// [`Self::virtual_mac_on`] for the VLAN on which VRRP runs.
    pub(crate) fn advert_mac(&self) -> Option<MacAddr> {
        self.resolved_device
            .map_or(self.mac, |it| self.virtual_mac_on(it.vlan))
    }

    /// The device's own MAC address; zero while the device is missing, in which case nothing is sent.
    pub(crate) fn device_mac(&self) -> MacAddr {
        self.resolved_device
            .map_or(MacAddr::ZERO, |device| device.mac)
    }
}

/// A virtual router's addresses of one family, and the source address of its advertisements.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum VirtualAddresses {
    /// The addresses of an IPv4 virtual router.
    V4 {
        /// The source address of advertisements: this node's own (non-virtual) address on the interface.
        source: Ipv4Addr,
        /// The virtual IPv4 addresses.
        addresses: Vec<Ipv4Addr>,
    },
    /// The addresses of an IPv6 virtual router. Its advertisements come from the link-local address that is derived
    /// from the device's own MAC address.
    V6 {
        /// The virtual addresses. Unless one of them is link-local, advertisements begin with [`virtual_link_local`],
        /// because RFC 9568 §5.2.9 requires one.
        addresses: Vec<Ipv6Addr>,
    },
}

impl VirtualAddresses {
    /// The address family.
    pub const fn family(&self) -> Family {
        match self {
            Self::V4 { .. } => Family::V4,
            Self::V6 { .. } => Family::V6,
        }
    }

    /// The virtual addresses.
    pub fn virtual_addresses(&self) -> Vec<IpAddr> {
        match self {
            Self::V4 { addresses, .. } => addresses.iter().copied().map(IpAddr::from).collect(),
            Self::V6 { addresses } => addresses.iter().copied().map(IpAddr::from).collect(),
        }
    }

    /// How many virtual addresses there are.
    pub const fn len(&self) -> usize {
        match self {
            Self::V4 { addresses, .. } => addresses.len(),
            Self::V6 { addresses } => addresses.len(),
        }
    }

    /// Whether there are no virtual addresses.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether one advertisement can carry the addresses (RFC 9568 §5.2.5), with space for a leading link-local
    /// address.
    pub(crate) const fn fits_in_advert(&self) -> bool {
        !self.is_empty() && self.len() <= 254
    }

    /// The addresses in advertisement order: for IPv6, a link-local address comes first.
    #[must_use]
    pub(crate) fn into_advertisement_order(self, vrid: Vrid) -> Self {
        match self {
            Self::V4 { .. } => self,
            Self::V6 { mut addresses } => {
                let first = addresses
                    .iter()
                    .position(Ipv6Addr::is_unicast_link_local)
                    .map_or_else(|| virtual_link_local(vrid), |at| addresses.remove(at));
                addresses.insert(0, first);
                Self::V6 { addresses }
            }
        }
    }
}

/// The virtual router's link-local address if the configuration has none: `fe80::5e00:2xx` with the VRID as last byte.
/// It resembles the virtual MAC address for readability, but is not an interface identifier derived from it, which RFC
/// 9568 §7.4 forbids.
pub const fn virtual_link_local(vrid: Vrid) -> Ipv6Addr {
    let last = u16::from_be_bytes([0x02, vrid.get()]);
    Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x5e00, last)
}

/// A tracked neighbour on a shared interface, or a host behind one, which is probed to test the network's reachability.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TrackedNeighborPlan {
    /// The IP address to probe.
    pub address: IpAddr,
    /// The on-link gateway through which the address is reached; `None` if the address is on-link.
    pub gateway: Option<IpAddr>,
    /// The TCP port that must accept connections; `None` if it is enough that the host replies.
    pub tcp_port: Option<u16>,
    /// The HTTP path that the service must serve, if any.
    pub http_path: Option<String>,
    /// The name of the Linux device through which the neighbour is reached.
    pub device: String,
    /// The index and MAC address of `device`, once the data plane has opened it; while this is `None`, the neighbour is
    /// unreachable.
    pub resolved_device: Option<Device>,
    /// This node's own address on the interface. If it is unspecified, probes have no sender address, and only on-link
    /// neighbours can reply.
    pub source: IpAddr,
    /// The amount subtracted from the priority while the neighbour is unreachable.
    pub weight: u8,
    /// The timers of the BFD session with the neighbour; `None` to use probes only.
    pub bfd: Option<BfdPlan>,
    /// Whether the neighbour is the other VRRP router on its device, so that a BFD timeout means that the Active router
    /// is down.
    pub is_other_router: bool,
}

/// Timers of a BFD session (RFC 5880 §6.8.1).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BfdPlan {
    /// The desired minimum transmit interval.
    pub desired_min_tx: Duration,
    /// The required minimum receive interval.
    pub required_min_rx: Duration,
    /// The detection multiplier: the neighbour declares a failure after missing this many consecutive packets.
    pub detect_mult: u8,
}

impl TrackedNeighborPlan {
    /// The on-link address to resolve: the gateway, or else the neighbour itself.
    pub(crate) fn on_link_address(&self) -> IpAddr {
        self.gateway.unwrap_or(self.address)
    }

    pub(crate) const fn probes_remote_host_or_service(&self) -> bool {
        self.gateway.is_some() || self.tcp_port.is_some()
    }

    /// Whether `other` probes the same target in the same way, so that its state carries over. The weight, the resolved
    /// device and `is_other_router` may differ.
    pub(crate) fn has_same_target(&self, other: &Self) -> bool {
        Self {
            weight: other.weight,
            resolved_device: other.resolved_device,
            is_other_router: other.is_other_router,
            ..self.clone()
        } == *other
    }
}

/// The configuration of one HA link, on which heartbeats travel between two UDP endpoints.
#[derive(Clone, Debug)]
pub struct HaLinkPlan {
    /// The link's name.
    pub name: Name,
    /// The local UDP endpoint.
    pub local: SocketAddr,
    /// The peer's UDP endpoint.
    pub remote: SocketAddr,
    /// The name of the Linux device that heartbeats must use, if any.
    pub device: Option<String>,
}

/// Why a redundancy group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The priority is 0, which is reserved.
    #[error("the group's priority is not usable")]
    Priority(#[source] ReservedPriorityError),
    /// The interval cannot be encoded in an advertisement.
    #[error("the group's interval is not usable")]
    Interval(#[source] InvalidInterval),
    /// The group has no members, or too many.
    #[error("the group's members are not usable")]
    Group(#[source] InvalidGroup),
    /// A virtual router has no addresses, or more than an advertisement can carry.
    #[error("virtual router {vrid} on {device} has {count} addresses; 1 to 254 are possible")]
    Addresses {
        /// The name of the virtual router's device.
        device: String,
        /// The virtual router's ID.
        vrid: Vrid,
        /// The number of configured addresses.
        count: usize,
    },
    /// The socket of an HA link could not be opened.
    #[error("HA link {link} from {local} cannot be opened")]
    Link {
        /// The name of the HA link.
        link: Name,
        /// The link's local endpoint.
        local: SocketAddr,
        /// The error that the kernel returned.
        #[source]
        cause: io::Error,
    },
    /// The heartbeat thread or one of its descriptors could not be created.
    #[error("the heartbeat thread cannot be started")]
    Thread(#[source] io::Error),
}
