//! FRR's Forwarding Plane Manager protocol: netlink messages in frames, over TCP.
//!
//! ```text
//!  version 1 │ type 1 │ length, big-endian │ netlink message │ netlink message …      in the host's byte order
//! ```
//! Both zebra modules use it: `dplane_fpm_nl`, with or without next-hop objects, and the older `fpm`.

mod netlink;
mod read;
mod write;

use std::net::IpAddr;

use ipnet::IpNet;

pub use read::read;
pub use write::write;

/// The TCP port on which zebra connects to the forwarding plane manager.
pub const PORT: u16 = 2620;

/// The origin of a route: `rtm_protocol` of `rtnetlink.h`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RouteProtocol(pub u8);

impl RouteProtocol {
    /// Connected subnets and other kernel routes.
    pub const KERNEL: Self = Self(2);
    /// BGP, internal or external.
    pub const BGP: Self = Self(186);
    /// IS-IS.
    pub const ISIS: Self = Self(187);
    /// OSPF of either version.
    pub const OSPF: Self = Self(188);
    /// RIP.
    pub const RIP: Self = Self(189);
    /// RIP for IPv6.
    pub const RIPNG: Self = Self(190);
    /// Static routes.
    pub const STATIC: Self = Self(196);
}

/// An FPM update of zebra's main routing table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    /// The route that zebra has selected for a prefix; it replaces any earlier one.
    Route {
        /// The route's destination prefix; host bits are zero.
        prefix: IpNet,
        /// The protocol that learned the route.
        protocol: RouteProtocol,
        /// The route's next hops.
        via: RouteNextHops,
    },
    /// Zebra has withdrawn the route for this prefix.
    Withdrawal(IpNet),
    /// Defines the next-hop object with this ID, or deletes it if `None`. It may arrive after routes that refer to it.
    NextHopUpdate(u32, Option<NextHopObject>),
}

/// The next hops of an FPM route.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum RouteNextHops {
    /// Explicit next hops. Those that need a tunnel or a label are omitted, so the list may be empty.
    Hops(Vec<Hop>),
    /// Packets are dropped: a blackhole, unreachable or prohibit route.
    Blackhole,
    /// The ID of a next-hop object.
    Object(u32),
}

/// A next hop in a netlink route message.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Hop {
    /// The interface index (ifindex) of the egress device.
    pub ifindex: u32,
    /// The neighbour; `None` when the destination itself is on link.
    pub gateway: Option<IpAddr>,
    /// The weight for multipath load sharing; at least 1.
    pub weight: u16,
}

/// A netlink next-hop object, which many routes can share.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NextHopObject {
    /// A single next hop.
    Hop(Hop),
    /// Packets are dropped.
    Blackhole,
    /// A group of other objects, as pairs of ID and weight (at least 1).
    Group(Vec<(u32, u16)>),
}

/// An FPM decoding error, after which the rest of the connection cannot be parsed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FpmError {
    /// The frame has an unknown FPM version.
    #[error("a frame has version {0} instead of 1")]
    Version(u8),
    /// The frame is not encoded as netlink; it may be protobuf.
    #[error("a frame has type {0} instead of 1, netlink")]
    Encoding(u8),
    /// The named element is shorter than its header, or longer than its container.
    #[error("{0} has an invalid length")]
    Length(&'static str),
    /// The named required field is missing or invalid.
    #[error("{0} is missing or invalid")]
    Field(&'static str),
}
