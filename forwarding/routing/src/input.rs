//! The inputs of route computation: connected interfaces and static routes.

use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

/// An interface and its connected subnets.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConnectedInterface {
    /// The interface's ID.
    pub interface: Giid,
    /// The connected subnets; host bits are ignored.
    pub subnets: Vec<IpNet>,
}

/// A configured static route.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StaticRoute {
    /// The destination prefix; host bits are ignored.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255.
    pub distance: u8,
    /// The route's next hop or action.
    pub target: StaticTarget,
}

/// The next hop or action of a static route.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StaticTarget {
    /// Forward to a gateway on a connected link.
    Gateway {
        /// The gateway's address.
        gateway: IpAddr,
        /// The interface on whose link the gateway is; `None` selects the one whose subnet contains it.
        via: Option<Giid>,
    },
    /// Forward directly to the destination on this interface.
    OnLink(Giid),
    /// Discard the packets.
    Blackhole,
}

/// A tracked or recursive static route, which is valid only while its gateway replies or is reachable by another route.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TrackedOrRecursiveRoute {
    /// The destination prefix.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255.
    pub distance: u8,
    /// The gateway, which may be on link or behind another router.
    pub gateway: IpAddr,
    /// The interface of a gateway that is on its link but in none of its subnets; `None` resolves it by other routes.
    pub via: Option<Giid>,
    /// Whether the gateway is tracked and does not reply.
    pub is_gateway_down: bool,
}

impl From<TrackedOrRecursiveRoute> for StaticRoute {
    fn from(route: TrackedOrRecursiveRoute) -> Self {
        Self {
            prefix: route.prefix,
            distance: route.distance,
            target: StaticTarget::Gateway {
                gateway: route.gateway,
                via: route.via,
            },
        }
    }
}
