//! The configuration of a local redundancy group, and its startup errors.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use types::{Epoch, Giid, GroupId, MacAddr, Name, NodeId, Vrid};
use vrrp_machine::{Family, InvalidGroup, InvalidInterval, ReservedPriority};
use wire::PairKey;
use wire::vrrp::ChecksumForm;

use crate::link::MISSED;
use crate::socket::Device;

/// A redundancy group of this node.
#[derive(Clone, Debug)]
pub struct GroupPlan {
    /// This node.
    pub node: NodeId,
    /// The group's name.
    pub group: Name,
    /// Which one of the router's it is.
    pub place: GroupId,
    /// Election weight, 1 to 254; 255 for the owner of the addresses, which has no peer.
    pub priority: u8,
    /// Whether a better priority takes the role from a living peer.
    pub preempt: bool,
    /// Whether, of two Active nodes with one priority, the one stays that has run for longer.
    pub uptime_tiebreaker: bool,
    /// `Advertisement_Interval` of every member, 10 ms to 40.95 s in steps of 10 ms.
    pub interval: Duration,
    /// The virtual routers that share one fate.
    pub members: Vec<MemberPlan>,
    /// Neighbours that this node must reach to be worth its whole priority; see [`crate::Handle::track`].
    pub neighbors: Vec<NeighborPlan>,
    /// The advert addresses of the peer, as far as the configuration knows them.
    pub peer_sources: Vec<IpAddr>,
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

impl GroupPlan {
    /// Half an advertisement interval, and never more than 5 ms while adverts are fast.
    pub fn default_heartbeat_interval(interval: Duration) -> Duration {
        if interval <= Duration::from_millis(20) {
            Duration::from_millis(5)
        } else {
            interval / 2
        }
    }

    /// The time between two heartbeats. They are missed no later than the other node's BFD: until then they forbid a takeover.
    pub fn heartbeat_interval(&self) -> Duration {
        let chosen = self.heartbeat_interval;
        let chosen = chosen.unwrap_or_else(|| Self::default_heartbeat_interval(self.interval));
        chosen.min(self.pace())
    }

    /// A third of the silence after which another router may take over: the advertisement interval, unless its BFD is quicker.
    pub(crate) fn pace(&self) -> Duration {
        let others = self.neighbors.iter().filter(|it| it.is_other_router);
        let paces = others.filter_map(|it| it.bfd).map(|bfd| {
            bfd.desired_min_tx.max(bfd.required_min_rx) * u32::from(bfd.detect_mult) / MISSED
        });
        paces.fold(self.interval, Duration::min)
    }
}

/// One virtual router: a VRID of one family on one device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberPlan {
    /// The shared network-interface.
    pub giid: Giid,
    /// The Linux device that adverts leave by.
    pub device: String,
    /// The one of that name that the data plane has the packets of. `None` while it has none: then the link counts as down,
    /// since nobody would forward behind it.
    pub found: Option<Device>,
    /// Which virtual router.
    pub vrid: Vrid,
    /// The MAC address that neighbours learn for its addresses, and advertisements come from; `None` is the device's own.
    pub mac: Option<MacAddr>,
    /// Neighbours are told where its addresses are: no longer once the configuration has them no more.
    pub is_announced: bool,
    /// The longest time between two announcements of its addresses.
    pub max_refresh: Duration,
    /// Its addresses.
    pub addresses: Addresses,
    /// This node's own addresses of that family there: other routers may send their advertisements to them.
    pub own: Vec<IpAddr>,
    /// Routers that get advertisements of their own, in place of the multicast group.
    pub unicast_peers: Vec<IpAddr>,
}

impl MemberPlan {
    /// What becomes of this virtual router when it is to follow `wanted` while it runs. One whose addresses are gone, which
    /// only a new start takes out of the group, goes where its interface goes and is silent about them.
    pub(crate) fn towards(&self, wanted: &[Self]) -> Self {
        let on_it = wanted.iter().filter(|plan| plan.giid == self.giid);
        let family = self.addresses.family();
        let mut whole = on_it.clone();
        let whole =
            whole.find(|plan| plan.addresses.family() == family && plan.addresses.fit_an_advert());
        let mut next = whole.unwrap_or(self).clone();
        next.vrid = self.vrid;
        next.is_announced = whole.is_some();
        if let Some(place) = whole.or_else(|| on_it.clone().next()) {
            next.device.clone_from(&place.device);
            next.found = place.found;
        }
        next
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

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Device = device(7);
    const SECOND: Device = device(8);

    const fn device(index: u32) -> Device {
        let mac = MacAddr([2, 0, 0, 0, 0, 1]);
        Device { index, mac }
    }

    fn member(vrid: u8, found: Device, addresses: Addresses) -> MemberPlan {
        MemberPlan {
            giid: Giid(1),
            device: format!("port{}", found.index),
            found: Some(found),
            vrid: Vrid::new(vrid).unwrap(),
            mac: None,
            is_announced: true,
            max_refresh: Duration::from_mins(1),
            addresses,
            own: Vec::new(),
            unicast_peers: Vec::new(),
        }
    }

    fn v4(last: u8) -> Addresses {
        Addresses::V4 {
            source: Ipv4Addr::new(192, 0, 2, 2),
            addresses: vec![Ipv4Addr::new(192, 0, 2, last)],
        }
    }

    #[test]
    fn a_virtual_router_that_runs_follows_all_but_its_number() {
        let running = member(1, FIRST, v4(1));
        let next = running.towards(&[member(9, SECOND, v4(5))]);
        assert_eq!(next, member(1, SECOND, v4(5)));
        let gone = MemberPlan {
            is_announced: false,
            ..running.clone()
        };
        assert_eq!(running.towards(&[]), gone);
    }

    #[test]
    fn one_whose_family_is_gone_goes_where_the_interface_goes() {
        let v6 = || Addresses::V6 {
            addresses: vec!["2001:db8::1".parse().unwrap()],
        };
        let next = member(1, FIRST, v6()).towards(&[member(1, SECOND, v4(1))]);
        let there = MemberPlan {
            is_announced: false,
            ..member(1, SECOND, v6())
        };
        assert_eq!(next, there);
    }
}
