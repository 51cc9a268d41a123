//! FRR's Forwarding Plane Manager protocol: netlink messages in frames, over TCP.
//!
//! ```text
//!  version 1 │ type 1 │ length, big-endian │ netlink message │ netlink message …      in the host's byte order
//! ```
//! Both of zebra's modules speak it: `dplane_fpm_nl` with next-hop objects or without, and the older `fpm`.

mod netlink;
mod read;
mod write;

use std::net::IpAddr;

use ipnet::IpNet;

pub use read::read;
pub use write::write;

/// Where zebra looks for the manager.
pub const PORT: u16 = 2620;

/// The origin of a route: `rtm_protocol` of `rtnetlink.h`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Protocol(pub u8);

impl Protocol {
    /// Connected subnets, and what else the kernel had.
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
    /// Typed by hand.
    pub const STATIC: Self = Self(196);
}

/// What zebra says about its main table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    /// The route that it has selected for a prefix, instead of any before.
    Route {
        /// The destinations; host bits are zero.
        prefix: IpNet,
        /// Who has found it.
        protocol: Protocol,
        /// Where it leads.
        via: Via,
    },
    /// It has none for this prefix any more.
    Withdrawal(IpNet),
    /// The next-hop object with this number, which may come after those that name it; `None` when it is no more.
    Object(u32, Option<Object>),
}

/// Where a route leads.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Via {
    /// To one of these. Those that need a tunnel or a label are left out, so there may be none.
    Hops(Vec<Hop>),
    /// Nowhere: blackhole, unreachable or prohibited.
    Blackhole,
    /// Where the object with this number does.
    Object(u32),
}

/// A next hop as the kernel knows it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Hop {
    /// Index of the network device.
    pub device: u32,
    /// The neighbour; `None` when the destination itself is on link.
    pub gateway: Option<IpAddr>,
    /// From 1.
    pub weight: u16,
}

/// Next hops that many routes share.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Object {
    /// One of them.
    Hop(Hop),
    /// Nowhere.
    Blackhole,
    /// The objects with these numbers, each with its weight from 1.
    Group(Vec<(u32, u16)>),
}

/// Why nothing more of a connection can be understood.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Malformed {
    /// Not this protocol.
    #[error("a frame has version {0} instead of 1")]
    Version(u8),
    /// Protobuf, or something else.
    #[error("a frame has type {0} instead of 1, netlink")]
    Encoding(u8),
    /// Something is too short for its header, or longer than what it is in.
    #[error("{0} has an invalid length")]
    Length(&'static str),
    /// Something that is needed is missing, or is no such thing.
    #[error("{0} is missing or invalid")]
    Field(&'static str),
}
