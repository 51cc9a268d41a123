//! The inputs of route computation: connected interfaces and static routes.

use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

/// A network-interface with the subnets it is connected to.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConnectedInterface {
    /// The interface.
    pub interface: Giid,
    /// Its subnets; host bits are ignored.
    pub subnets: Vec<IpNet>,
}

/// A route typed by hand.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StaticRoute {
    /// The destinations; host bits are ignored.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255.
    pub distance: u8,
    /// Where their packets go.
    pub target: StaticTarget,
}

/// Where a static route leads.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StaticTarget {
    /// To a neighbour on one of our subnets.
    Gateway {
        /// The neighbour.
        gateway: IpAddr,
        /// The interface it must be on; `None` means whichever is connected to it. A link-local
        /// gateway needs one.
        via: Option<Giid>,
    },
    /// To the destination itself on this interface's link.
    OnLink(Giid),
    /// Nowhere, on purpose.
    Blackhole,
}

/// A static route that holds only while its gateway answers, or while another route leads there.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DependentRoute {
    /// The destinations.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255.
    pub distance: u8,
    /// A neighbour, or a host behind one.
    pub gateway: IpAddr,
    /// It is tracked, and does not answer.
    pub is_lost: bool,
}

impl From<DependentRoute> for StaticRoute {
    fn from(route: DependentRoute) -> Self {
        Self {
            prefix: route.prefix,
            distance: route.distance,
            target: StaticTarget::Gateway {
                gateway: route.gateway,
                via: None,
            },
        }
    }
}
