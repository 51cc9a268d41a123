//! The key of memberships and routes.

use core::ops::RangeInclusive;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// A multicast channel: (S,G), or (*,G) without a source.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Channel {
    /// The group address.
    pub group: IpAddr,
    /// The source address; `None` for any source.
    pub source: Option<IpAddr>,
}

impl Channel {
    /// The (*,G) channel of `group`.
    pub const fn any_source(group: IpAddr) -> Self {
        Self {
            group,
            source: None,
        }
    }

    /// The (S,G) channel of `source` and `group`.
    pub const fn source_specific(source: IpAddr, group: IpAddr) -> Self {
        Self {
            group,
            source: Some(source),
        }
    }

    pub(crate) fn all_channels_of_group(group: IpAddr) -> RangeInclusive<Self> {
        Self::any_source(group)..=Self::source_specific([u8::MAX; 16].into(), group)
    }
}

/// Whether `address` is a multicast group whose scope is wider than one link.
pub const fn is_routable_group(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => ip.is_multicast() && !matches!(ip.octets(), [224, 0, 0, _]),
        IpAddr::V6(ip) => {
            matches!(ip.octets(), [0xff, flags_and_scope, ..] if flags_and_scope & 0xf > 2)
        }
    }
}
