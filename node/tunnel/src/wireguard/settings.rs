//! Derives each peer's settings from the configuration, the resolved host names and the uplink.

use std::net::{IpAddr, SocketAddr};

use config::key_pair::{PrivateKey, PublicKey};
use config::valid::{TunnelHost, WireGuardPeer};
use ipnet::IpNet;
use types::Name;

use crate::Desired;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct PeerSettings {
    pub(super) name: Name,
    pub(super) public_key: PublicKey,
    pub(super) pre_shared_key: Option<PrivateKey>,
    pub(super) allowed_ips: Vec<IpNet>,
    /// The keepalive interval, or 0.
    pub(super) keepalive_s: u16,
    /// The configured endpoint. A peer that has one is a site, and any other is a user.
    pub(super) host: Option<(TunnelHost, u16)>,
    /// The addresses of `host`.
    pub(super) configured_endpoints: Vec<SocketAddr>,
    /// Where either node last had a handshake with the peer.
    pub(super) replicated_endpoint: Option<SocketAddr>,
    pub(super) local_addresses: Vec<IpAddr>,
}

impl PeerSettings {
    pub(super) fn new(peer: &WireGuardPeer, desired: &Desired) -> Self {
        let addresses = peer.endpoint.iter().flat_map(|it| desired.addresses_of(it));
        let keepalive_s = peer.persistent_keepalive.map_or(0, |it| it.as_secs());
        Self {
            name: peer.name.clone(),
            public_key: peer.public_key,
            pre_shared_key: peer.pre_shared_key.clone(),
            allowed_ips: peer.allowed_ips.clone(),
            keepalive_s: keepalive_s.try_into().unwrap_or(u16::MAX),
            host: peer.endpoint.clone().map(|it| (it, peer.endpoint_port)),
            configured_endpoints: addresses
                .map(|ip| (*ip, peer.endpoint_port).into())
                .collect(),
            replicated_endpoint: desired.last_endpoints.get(&peer.name).copied(),
            local_addresses: desired.local_addresses.clone(),
        }
    }

    pub(super) const fn is_site(&self) -> bool {
        self.host.is_some()
    }

    pub(super) fn has_uplink_for(&self, endpoint: SocketAddr) -> bool {
        self.local_address_for(endpoint).is_some()
    }

    pub(super) fn local_address_for(&self, endpoint: SocketAddr) -> Option<&IpAddr> {
        (self.local_addresses.iter()).find(|it| it.is_ipv4() == endpoint.is_ipv4())
    }

    /// The endpoints to try, starting with `preferred`. Those without an uplink are left out if there are others.
    pub(super) fn candidates(&self, preferred: Option<SocketAddr>) -> Vec<SocketAddr> {
        let others = self.configured_endpoints.iter().copied();
        let others = others.filter(|it| Some(*it) != preferred);
        let (usable, unusable): (Vec<_>, _) =
            (preferred.into_iter().chain(others)).partition(|it| self.has_uplink_for(*it));
        if usable.is_empty() { unusable } else { usable }
    }
}
