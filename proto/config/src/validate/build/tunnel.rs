//! WireGuard and IPsec tunnels.

use core::time::Duration;

use types::Giid;

use super::authority::try_map_to_vec;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::authority::NAME;
use crate::schema::kind::tunnel::decode_pem;
use crate::schema::tunnel as schema;
use crate::valid::{
    Der, Ipsec, IpsecAuthentication, Secret, Tunnel, TunnelHost, TunnelProtocol, WireGuard,
    WireGuardPeer,
};
use crate::validate::tunnel::{global_id_of, mtu_of};
use crate::value::Value;

/// The keepalive interval of a peer with an endpoint. It is below the shortest common UDP timeout of a NAT.
const DEFAULT_SITE_KEEPALIVE_SECONDS: u64 = 25;

pub(super) fn build_tunnels(router: &Block) -> Result<Vec<Tunnel>, Problem> {
    router.map_blocks(&schema::TUNNEL, |block| {
        let giid = global_id_of(block);
        Ok(Tunnel {
            name: block.get(&NAME)?,
            is_enabled: block.get(&schema::TUNNEL_ENABLED)?,
            giid: Giid(giid),
            outer_giid: Giid(giid + 1),
            mtu: mtu_of(block),
            uplinks: block.get_all(&schema::TUNNEL_UPLINK)?,
            remote_networks: block.get_all(&schema::REMOTE_NETWORK)?,
            protocol: match block.block(&schema::IPSEC) {
                Some(ipsec) => TunnelProtocol::Ipsec(Box::new(build_ipsec(ipsec)?)),
                None => TunnelProtocol::WireGuard(build_wireguard(
                    block.child_or_self(&schema::WIREGUARD),
                )?),
            },
        })
    })
}

fn build_wireguard(block: &Block) -> Result<WireGuard, Problem> {
    let peers = |is_enabled: bool| {
        let all = block.blocks(&schema::WIREGUARD_PEER);
        try_map_to_vec(
            all.filter(|it| it.is_true(&schema::WIREGUARD_PEER_ENABLED) == is_enabled),
            build_peer,
        )
    };
    Ok(WireGuard {
        private_key: block.get(&schema::WIREGUARD_PRIVATE_KEY)?,
        listen_port: block.get(&schema::LISTEN_PORT)?,
        public_address: block.find(&schema::PUBLIC_ADDRESS)?,
        routes_allowed_ips: block.get(&schema::ROUTE_ALLOWED_IPS)?,
        peers: peers(true)?,
        disabled_peers: peers(false)?,
    })
}

fn build_peer(block: &Block) -> Result<WireGuardPeer, Problem> {
    let default = block
        .has(&schema::ENDPOINT)
        .then_some(DEFAULT_SITE_KEEPALIVE_SECONDS);
    let keepalive = block.find(&schema::PERSISTENT_KEEPALIVE)?.or(default);
    Ok(WireGuardPeer {
        name: block.get(&NAME)?,
        public_key: block.get(&schema::WIREGUARD_PUBLIC_KEY)?,
        pre_shared_key: block.find(&schema::WIREGUARD_PRE_SHARED_KEY)?,
        allowed_ips: block.get_all(&schema::ALLOWED_IP)?,
        allowed_networks: block.get_all(&schema::ALLOWED_NETWORK)?,
        allowed_uplinks: block.get_all(&schema::ALLOWED_UPLINK)?,
        endpoint: block.find(&schema::ENDPOINT)?,
        endpoint_port: block.get(&schema::ENDPOINT_PORT)?,
        persistent_keepalive: keepalive.filter(|it| *it > 0).map(Duration::from_secs),
    })
}

fn build_ipsec(block: &Block) -> Result<Ipsec, Problem> {
    Ok(Ipsec {
        remote_address: block.find(&schema::REMOTE_ADDRESS)?,
        local_address: block.find(&schema::LOCAL_ADDRESS)?,
        local_id: block.find(&schema::LOCAL_ID)?,
        remote_id: block.find(&schema::REMOTE_ID)?,
        authentication: match block.find(&schema::IPSEC_PRE_SHARED_KEY)? {
            Some(secret) => IpsecAuthentication::PreSharedKey(Secret(secret)),
            None => IpsecAuthentication::Certificates {
                certificate: block.get(&schema::CERTIFICATE)?,
                private_key: block.get(&schema::CERTIFICATE_KEY)?,
                authorities: block.get_all(&schema::CA_CERTIFICATE)?,
            },
        },
        ike_proposals: block.get_all(&schema::IKE_PROPOSAL)?,
        esp_proposals: block.get_all(&schema::ESP_PROPOSAL)?,
        ike_lifetime: block.get_seconds(&schema::IKE_LIFETIME)?,
        esp_lifetime: block.get_seconds(&schema::ESP_LIFETIME)?,
        dpd_interval: block.get_seconds(&schema::DPD_INTERVAL)?,
        forces_udp_encapsulation: block.get(&schema::FORCE_UDP_ENCAPSULATION)?,
    })
}

impl Value for TunnelHost {
    fn read(text: &str) -> Option<Self> {
        let name = || Self::Name(text.trim_end_matches('.').to_ascii_lowercase());
        Some(text.parse().map_or_else(|_| name(), Self::Address))
    }
}

impl Value for Der {
    fn read(text: &str) -> Option<Self> {
        decode_pem(text).map(Self)
    }
}
