//! The internal addresses on the link. Each has its node's ID, so the active node knows where a reply belongs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use forwarding::PuntService;
use types::NodeId;

/// The address at which Linux finds the node's resolver. It is in the subnet of [`Sender::Linux`].
pub(super) const RESOLVER: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 19, 237, 53));
pub(super) const FAMILIES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    IpAddr::V6(Ipv6Addr::UNSPECIFIED),
];

/// Who opens a connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Sender {
    /// Any program that has no other route.
    Linux = 236,
    /// The node's process, which binds its sockets to this address.
    Process = 238,
}

impl Sender {
    /// The sender's address on `node`, in the family of `like`.
    pub(super) const fn address(self, node: NodeId, like: IpAddr) -> IpAddr {
        if like.is_ipv4() {
            IpAddr::V4(Ipv4Addr::new(198, 19, self as u8, node.0))
        } else {
            IpAddr::V6(Ipv6Addr::new(
                0x2001,
                0xdb8,
                0xffff,
                0xfffd,
                0,
                0,
                self as u16,
                node.0 as u16,
            ))
        }
    }

    /// The sender on `node` that has `address`.
    pub(super) fn of(node: NodeId, address: IpAddr) -> Option<Self> {
        [Self::Linux, Self::Process]
            .into_iter()
            .find(|it| it.address(node, address) == address)
    }

    pub(super) const fn service(self) -> PuntService {
        match self {
            Self::Linux => PuntService::Linux,
            Self::Process => PuntService::OutboundClient,
        }
    }
}
