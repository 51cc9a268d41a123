//! The configuration of a local redundancy group, and its startup errors.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use types::{Epoch, Giid, GroupId, MacAddr, Name, NodeId, VlanId, Vrid};
use vrrp_machine::{
    AdvertInterval, Family, InvalidGroup, InvalidInterval, Priority, ReservedPriority,
};
use wire::PairKey;
use wire::vrrp::ChecksumForm;

use crate::link::MISSED;
use crate::socket::Device;

/// Keeps failure detection fast with slow advertisements.
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// A redundancy group of this node.
#[derive(Clone, Debug)]
pub struct GroupPlan {
    /// This node.
    pub node: NodeId,
    /// The group's name.
    pub group: Name,
    /// Which one of the router's it is.
    pub place: GroupId,
    /// The initial settings; see [`crate::Handle::reconfigure`].
    pub settings: GroupSettings,
    /// Neighbours that this node must reach to be worth its whole priority; see [`crate::Handle::track`].
    pub neighbors: Vec<NeighborPlan>,

    /// The other node, as far as it is known at the start; see [`crate::Handle::expect_peer`].
    pub peer: Option<NodeId>,
    /// The HA links.
    pub links: Vec<LinkPlan>,
    /// Time between two heartbeats; `None` chooses it by [`GroupPlan::default_heartbeat_interval`].
    pub heartbeat_interval: Option<Duration>,
    /// Signs the heartbeats. Both nodes have the same key or none.
    pub heartbeat_key: PairKey,
    /// The cluster's name; heartbeats of another cluster or group are ignored.
    pub cluster: String,
    /// The highest epoch that this node remembers.
    pub initial_epoch: Epoch,
    /// How long after its start this node leaves the role to others.
    pub start_hold: Duration,
    /// What the checksum of IPv4 adverts covers; keepalived's default is the pseudo-header.
    pub checksum: ChecksumForm,
}

/// The settings that a commit can change while the group runs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct GroupSettings {
    /// 1 to 254; 255 for the address owner, which has no peer.
    pub priority: u8,
    /// Whether a higher priority takes the role from a running peer.
    pub preempt: bool,
    /// Whether the older process wins between two Active nodes of equal priority.
    pub uptime_tiebreaker: bool,
    /// `Advertisement_Interval` of every member, 10 ms to 40.95 s in steps of 10 ms.
    pub interval: Duration,
    /// The virtual routers that fail over together.
    pub members: Vec<MemberPlan>,
    /// The configured source addresses of the peer's advertisements.
    pub peer_sources: Vec<IpAddr>,
    /// When the standby forwards flooded frames.
    pub forward_flooded: ForwardFlooded,
}

/// When the standby forwards frames for the virtual MAC address.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum ForwardFlooded {
    /// It drops them (RFC 9568 §6.4.2).
    #[default]
    Never,
    /// While the active node's heartbeat is overdue.
    Suspect,
    /// Whenever they arrive.
    Always,
}

impl GroupPlan {
    /// The state machine's plan for `settings`, in the process that started at `boot`.
    pub(crate) fn for_machine(
        &self,
        settings: &GroupSettings,
        boot: u64,
    ) -> Result<vrrp_machine::GroupPlan, StartError> {
        let members = settings.members.iter();
        if let Some(member) = members
            .clone()
            .find(|it| it.advertises && !it.addresses.fit_an_advert())
        {
            return Err(StartError::Addresses {
                device: member.device.clone(),
                vrid: member.vrid,
                count: member.addresses.len(),
            });
        }
        let members = members.map(|it| vrrp_machine::MemberPlan {
            vrid: it.vrid,
            family: it.addresses.family(),
            source: it.source(),
        });
        Ok(vrrp_machine::GroupPlan {
            node: self.node,
            priority: Priority::configured(settings.priority).map_err(StartError::Priority)?,
            preempt_mode: settings.preempt,
            uptime_tiebreaker: settings.uptime_tiebreaker,
            boot,
            interval: AdvertInterval::from_duration(settings.interval)
                .map_err(StartError::Interval)?,
            members: members.collect(),
            peer_sources: settings.peer_sources.clone(),
            initial_epoch: self.initial_epoch,
            start_hold: self.start_hold,
        })
    }

    /// Half an advertisement interval, and never more than 5 ms while adverts are fast.
    pub fn default_heartbeat_interval(interval: Duration) -> Duration {
        if interval <= Duration::from_millis(20) {
            Duration::from_millis(5)
        } else {
            interval / 2
        }
    }

    /// The time between two heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        self.stall_interval().min(MAX_HEARTBEAT_INTERVAL)
    }

    /// Replaces the heartbeat interval in the timeout of a peer whose kernel still answers. It is no longer than that of BFD,
    /// because heartbeats forbid a takeover until they time out.
    pub(crate) fn stall_interval(&self) -> Duration {
        let chosen = self.heartbeat_interval;
        let chosen =
            chosen.unwrap_or_else(|| Self::default_heartbeat_interval(self.settings.interval));
        chosen.min(self.pace())
    }

    /// A third of the silence after which another router may take over: the advertisement interval, unless its BFD is quicker.
    pub(crate) fn pace(&self) -> Duration {
        let others = self.neighbors.iter().filter(|it| it.is_other_router);
        let paces = others.filter_map(|it| it.bfd).map(|bfd| {
            bfd.desired_min_tx.max(bfd.required_min_rx) * u32::from(bfd.detect_mult) / MISSED
        });
        paces.fold(self.settings.interval, Duration::min)
    }
}

/// One virtual router: a VRID of one family on one device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberPlan {
    /// The network-interface of the election, or the device's first one if it has no election.
    pub giid: Giid,
    /// All network-interfaces of the device.
    pub interfaces: Vec<Giid>,
    /// The Linux device that adverts leave by.
    pub device: String,
    /// The one of that name that the data plane has the packets of. `None` while it has none: then the link counts as down,
    /// since nobody would forward behind it.
    pub found: Option<Device>,
    /// Which virtual router.
    pub vrid: Vrid,
    /// The MAC address that neighbours learn for its addresses, and advertisements come from; `None` is the device's own.
    pub mac: Option<MacAddr>,
    /// Whether it sends and receives advertisements. Otherwise it follows its group.
    pub advertises: bool,
    /// The addresses that get gratuitous ARP or unsolicited NA, on all VLANs of the device, in the order of sending.
    pub announced: Vec<(VlanId, IpAddr)>,
    /// The longest time between two announcements of its addresses.
    pub max_refresh: Duration,
    /// Its addresses on the interface `giid`.
    pub addresses: Addresses,
    /// This node's own addresses of that family there: other routers may send their advertisements to them.
    pub own: Vec<IpAddr>,
    /// Routers that get advertisements of their own, in place of the multicast group.
    pub unicast_peers: Vec<IpAddr>,
}

impl MemberPlan {
    /// Whether `other` is the same virtual router, so that its timers and counters carry over.
    pub(crate) fn continues(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.giid, it.vrid, it.addresses.family(), it.advertises);
        self.device == other.device && key(self) == key(other)
    }

    /// The source address of its advertisements; unspecified if it sends none.
    pub(crate) fn source(&self) -> IpAddr {
        match (&self.addresses, self.advertises) {
            (Addresses::V4 { source, .. }, true) => (*source).into(),
            (Addresses::V6 { .. }, true) => self.device_mac().link_local().into(),
            (Addresses::V4 { .. }, false) => Ipv4Addr::UNSPECIFIED.into(),
            (Addresses::V6 { .. }, false) => Ipv6Addr::UNSPECIFIED.into(),
        }
    }

    /// Zero without a device, when nothing is sent.
    pub(crate) fn device_mac(&self) -> MacAddr {
        self.found.map_or(MacAddr::ZERO, |device| device.mac)
    }
}

/// The virtual addresses of one family, and where adverts come from.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Addresses {
    /// IPv4.
    V4 {
        /// The utility address of this node on the interface.
        source: Ipv4Addr,
        /// The virtual addresses.
        addresses: Vec<Ipv4Addr>,
    },
    /// IPv6; adverts come from the link-local address that follows from the device's own MAC.
    V6 {
        /// The virtual addresses. Unless one of them is link-local, adverts begin with
        /// [`virtual_link_local`], as RFC 9568 §5.2.9 wants one.
        addresses: Vec<Ipv6Addr>,
    },
}

impl Addresses {
    /// Their family.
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

    /// Whether there is none.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether an advert can carry them (RFC 9568 §5.2.5), with a link-local one before them.
    pub(crate) const fn fit_an_advert(&self) -> bool {
        !self.is_empty() && self.len() <= 254
    }

    /// The addresses in the order in which adverts carry them.
    #[must_use]
    pub(crate) fn advertised(self, vrid: Vrid) -> Self {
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

/// The virtual router's link-local address where the configuration has none: `fe80::5e00:2xx` with
/// the VRID as last byte. It resembles the virtual MAC for the reader's sake but is no interface
/// identifier made from it, which RFC 9568 §7.4 forbids.
pub const fn virtual_link_local(vrid: Vrid) -> Ipv6Addr {
    let [high, low] = [0x02, vrid.get()];
    Ipv6Addr::from_octets([
        0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x5e, 0x00, high, low,
    ])
}

/// A neighbour on a shared interface, or a host behind one, that tells whether its network is reached.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NeighborPlan {
    /// Who is asked.
    pub address: IpAddr,
    /// The neighbour behind which it is; `None` if it is one itself.
    pub gateway: Option<IpAddr>,
    /// The service that has to accept connections there; `None` if it is enough that the host is there.
    pub tcp_port: Option<u16>,
    /// The page that it has to serve.
    pub http_path: Option<String>,
    /// The Linux device that leads there.
    pub device: String,
    /// The one of that name that the data plane has the packets of; without it nobody is reached there.
    pub found: Option<Device>,
    /// This node's own address there; unspecified to ask as nobody, which no host behind a neighbour can answer.
    pub source: IpAddr,
    /// What is taken from the priority while it is out of reach.
    pub weight: u8,
    /// How to speak BFD with it; `None` to ask only.
    pub bfd: Option<BfdPlan>,
    /// It is the other router of the virtual routers on its device: when its BFD falls silent, so has the Active router.
    pub is_other_router: bool,
}

/// Timers of a BFD session (RFC 5880 §6.8.1).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BfdPlan {
    /// How often we want to send.
    pub desired_min_tx: Duration,
    /// How often we can take packets.
    pub required_min_rx: Duration,
    /// So many missing packets of ours in a row are a failure for the neighbour.
    pub detect_mult: u8,
}

impl NeighborPlan {
    /// Who has to be found on the link.
    pub(crate) fn on_link(&self) -> IpAddr {
        self.gateway.unwrap_or(self.address)
    }

    /// Whether more is asked than whether a neighbour is on the link.
    pub(crate) const fn asks_a_host(&self) -> bool {
        self.gateway.is_some() || self.tcp_port.is_some()
    }

    /// Whether what is known by `other` is known by this one: only their weights differ, or the device was made again.
    pub(crate) fn asks_like(&self, other: &Self) -> bool {
        Self {
            weight: other.weight,
            found: other.found,
            is_other_router: other.is_other_router,
            ..self.clone()
        } == *other
    }
}

/// One HA link: heartbeats travel between two UDP endpoints.
#[derive(Clone, Debug)]
pub struct LinkPlan {
    /// The link's name.
    pub name: Name,
    /// Our endpoint.
    pub local: SocketAddr,
    /// The peer's endpoint.
    pub remote: SocketAddr,
    /// The device that heartbeats must use.
    pub device: Option<String>,
}

/// Why a redundancy group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// 0 means something else.
    #[error("the group's priority is not usable")]
    Priority(#[source] ReservedPriority),
    /// Not an interval that an advert can carry.
    #[error("the group's interval is not usable")]
    Interval(#[source] InvalidInterval),
    /// No or too many members.
    #[error("the group's members are not usable")]
    Group(#[source] InvalidGroup),
    /// An advert carries 1 to 255 addresses.
    #[error("virtual router {vrid} on {device} has {count} addresses; 1 to 254 are possible")]
    Addresses {
        /// The device.
        device: String,
        /// The virtual router.
        vrid: Vrid,
        /// How many there are.
        count: usize,
    },
    /// The socket of an HA link could not be made.
    #[error("HA link {link} from {local} cannot be opened")]
    Link {
        /// The link.
        link: Name,
        /// Its local endpoint.
        local: SocketAddr,
        /// What the kernel said.
        #[source]
        cause: io::Error,
    },
    /// The thread or its wake-up could not be made.
    #[error("the heartbeat thread cannot be started")]
    Thread(#[source] io::Error),
}
