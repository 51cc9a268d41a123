//! The far ends of the tunnels of `extended.conf`: `wireguard-go` and strongSwan, each on a host on the Internet.

use std::net::Ipv4Addr;

use anyhow::Result;
use lab::host::Host;
use lab::strongswan::{self, Connection, StrongSwan};
use lab::wireguard::{self, WireGuardGo};

use super::topology::Topology;
use crate::gateway::run_on_host;

const WIREGUARD_CONFIG: &str = "\
[Interface]
PrivateKey = KPf4BuLgBY5bAap7x2PUCSYfd/RGFi1y57SzdSmt93M=
ListenPort = 51820
[Peer]
PublicKey = 8VrcKngs/0SBemfrxjasBNFS0R/3xti/eIyce3ZO3W0=
AllowedIPs = 0.0.0.0/0
";

pub(super) struct TunnelPeers {
    _daemons: (WireGuardGo, StrongSwan),
    pub(super) all: [TunnelPeer; 2],
}

pub(super) struct TunnelPeer {
    pub(super) protocol: &'static str,
    pub(super) host: Host,
    /// The host's address inside the tunnel.
    pub(super) inner_address: Ipv4Addr,
}

impl TunnelPeers {
    /// Starts both peers. They only respond, and accept any address of the router.
    pub(super) fn start(topology: &Topology) -> Result<Self> {
        let (branch, cloud) = (
            TunnelPeer::new(topology, "WireGuard", 60)?,
            TunnelPeer::new(topology, "IPsec", 61)?,
        );
        let connection = Connection {
            remote_address: "%any".to_owned(),
            ..Connection::new(Ipv4Addr::UNSPECIFIED.into(), "the-key-of-the-site-test")
        };
        let daemons = (
            WireGuardGo::start(&branch.host, &topology.directory, WIREGUARD_CONFIG)?,
            StrongSwan::start(&cloud.host, &topology.directory, &connection)?,
        );
        let lan = topology.first_lan()?.lan.address(0);
        for (peer, device) in [(&branch, wireguard::DEVICE), (&cloud, strongswan::DEVICE)] {
            peer.host.add_address(device, peer.inner_address)?;
            run_on_host(&peer.host, &format!("ip route add {lan}/24 dev {device}"))?;
        }
        Ok(Self {
            _daemons: daemons,
            all: [branch, cloud],
        })
    }
}

impl TunnelPeer {
    fn new(topology: &Topology, protocol: &'static str, number: u8) -> Result<Self> {
        let host = topology.add_internet_host(&format!("vpn{number}"), number)?;
        Ok(Self {
            protocol,
            host,
            inner_address: Ipv4Addr::new(198, 19, number, 10),
        })
    }
}
