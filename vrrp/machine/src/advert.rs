//! The ADVERTISEMENT fields used by the election: priority, interval and sender.

use core::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::timers::AdvertInterval;

/// Address family of a virtual router; the same VRID in the other family is another router.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl Family {
    /// The family's name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::V4 => "ipv4",
            Self::V6 => "ipv6",
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The priority of a VRRP router (RFC 9568 §5.2.4); the higher one wins the election.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Priority(u8);

impl Priority {
    /// Sent by an Active router that gives up its role; never configured.
    pub const RELEASE_ACTIVE_ROLE: Self = Self(0);
    /// The lowest priority that an Active router may advertise. A router with a link down advertises it.
    pub const LOWEST: Self = Self(1);
    /// The minimum priority of a router with all links up. Even in maintenance, or with all tracked neighbours lost, it
    /// outranks a router with a link down.
    pub const MIN_WITH_ALL_LINKS_UP: Self = Self(2);
    /// Advertised by a node that has heard no other router since its start, and has had no traffic.
    pub const UNPROVEN: Self = Self(3);
    /// Advertised by a node that has heard no other router since its start, in its first minute with traffic.
    pub const SERVING_ALONE: Self = Self(4);
    /// The priority of the address owner: the router whose own interface has the virtual address.
    pub const ADDRESS_OWNER: Self = Self(255);

    /// Validates a configured priority; 0 is reserved.
    pub const fn from_config(value: u8) -> Result<Self, ReservedPriorityError> {
        match value {
            0 => Err(ReservedPriorityError(value)),
            1..=255 => Ok(Self(value)),
        }
    }

    /// A priority received in an advertisement, where every value is valid.
    pub const fn from_advert(value: u8) -> Self {
        Self(value)
    }

    /// The priority after subtracting `penalty`. The result is at least 1, because a node with poor reachability is
    /// still better than none.
    #[must_use]
    pub const fn with_penalty(self, penalty: u16) -> Self {
        let [high, low] = penalty.to_be_bytes();
        match self.0.saturating_sub(low) {
            0 => Self(1),
            _ if high > 0 => Self(1),
            left => Self(left),
        }
    }

    /// The priority as the byte in an advertisement.
    pub const fn get(self) -> u8 {
        self.0
    }
}

impl fmt::Display for Priority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A priority that cannot be configured.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("priority {0} is reserved; choose 1 to 255")]
pub struct ReservedPriorityError(pub u8);

/// A received ADVERTISEMENT that passed every check of RFC 9568 §7.1.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Advert {
    /// The priority of the router that sent the advertisement.
    pub priority: Priority,
    /// The sender's Max Advertise Interval.
    pub interval: AdvertInterval,
    /// The sender's IP address, which breaks ties between equal priorities.
    pub source: IpAddr,
}
