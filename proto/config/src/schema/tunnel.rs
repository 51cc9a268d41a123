//! `authority router tunnel`: all tunnels, and the settings of WireGuard and of IPsec between sites.

use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{ClusterVersion, Giid, Name};

use super::ChangeImpact::{Flow, Interface};
use super::authority::NAME;
use super::declare::{flag, leaf, number};
use super::dns::canonical_name;
use super::host_service::HOST_SERVICE;
use super::interface::{
    DNS_FORWARDER, ENFORCED_MSS, GATEWAY, INTERFACE_TENANT, IP_ADDRESS, PREFIX_LENGTH, SOURCE_NAT,
};
use super::nat::BIDIRECTIONAL_NAT;
use super::openvpn::{OPENVPN_CLIENT, OPENVPN_SERVER};
use super::remote_access::IKEV2_SERVER;
use super::{Branch, DESCRIPTION, Kind, Leaf};
use crate::key_pair::{PrivateKey, PublicKey};
use crate::valid::{
    Der, Ikev2Server, IpsecAuthentication, Moment, OpenVpnServer, TunnelHost, TunnelProtocol,
};
use crate::validate::tunnel::{global_id_of, mtu_of};
use crate::value::Value;

/// The most tunnels of one router. Each has its own namespaces and devices, and may have its own daemon.
pub const MAX_TUNNELS: usize = 64;
/// The most WireGuard peers of one router.
pub const MAX_WIREGUARD_PEERS: usize = 2_000;

/// The keepalive interval of a peer with an endpoint. It is below the shortest common UDP timeout of a NAT.
const DEFAULT_SITE_KEEPALIVE: Duration = Duration::from_secs(25);

/// Marks the device-interface that validation derives from a tunnel. No branch lists this leaf, so no user can set it.
pub(crate) static DERIVED_FROM_TUNNEL: Leaf = flag("tunnel");

section! {
    /// A VPN tunnel. Each node also has a derived device-interface and network-interface of the same name, which hold the
    /// tunnel's tenant, addresses and services.
    #[non_exhaustive]
    pub struct Tunnel(block);

    /// A VPN that follows the active node; at most 64. Other settings name it like a network-interface.
    TUNNEL = list("tunnel") {
        NAME => name: Name;
        DESCRIPTION;
        /// Whether the tunnel connects. A disabled tunnel is down, and traffic for its networks is dropped.
        TUNNEL_ENABLED = flag("enabled").default("true").disturbs(Interface) => is_enabled: bool;
        /// Number of the interface (GIID); a tunnel also takes the next one. By default derived from its name.
        TUNNEL_GLOBAL_ID = number("global-id", 1, 65_534).disturbs(Interface);
        INTERFACE_TENANT;
        /// Largest IP packet inside the tunnel; by default 1420 for WireGuard and 1400 for the others.
        TUNNEL_MTU = number("mtu", 1_280, 9_000).unit("bytes").disturbs(Interface);
        /// Upper bound for the MSS option of TCP connections through this tunnel; automatic derives it from the MTU.
        TUNNEL_ENFORCED_MSS = leaf("enforced-mss", ENFORCED_MSS.kind).default("automatic").unit("bytes").disturbs(Flow);
        SOURCE_NAT;
        DNS_FORWARDER;
        /// An interface that may carry the encrypted packets, in order of preference; by default the one that the
        /// routes select.
        TUNNEL_UPLINK = leaf("uplink", Kind::Reference("network-interface")).repeatable().disturbs(Flow)
            => uplinks: Vec<Name>;
        /// A network that is routed into the tunnel, and never to an uplink.
        REMOTE_NETWORK = leaf("remote-network", Kind::Prefix).repeatable().disturbs(Flow)
            => remote_networks: Vec<IpNet>;
        TUNNEL_ADDRESS;
        BIDIRECTIONAL_NAT;
        HOST_SERVICE;
        WIREGUARD;
        IPSEC;
        IKEV2_SERVER;
        OPENVPN_SERVER;
        OPENVPN_CLIENT;
    }

    derived {
        /// The global ID of the interface that carries the decrypted packets.
        giid: Giid = Giid(global_id_of(block));
        /// The global ID of the link that carries the encrypted packets. It is not a network-interface.
        outer_giid: Giid = Giid(giid.0 + 1);
        /// The largest IP packet inside the tunnel.
        mtu: u16 = mtu_of(block);
        /// The VPN protocol and its settings.
        protocol: TunnelProtocol = if let Some(ipsec) = block.field(&IPSEC)? {
            TunnelProtocol::Ipsec(Box::new(ipsec))
        } else if let Some(server) = block.block(&IKEV2_SERVER) {
            TunnelProtocol::Ikev2Server(Box::new(Ikev2Server::from_block(server, block)?))
        } else if let Some(server) = block.block(&OPENVPN_SERVER) {
            TunnelProtocol::OpenVpnServer(Box::new(OpenVpnServer::from_block(server, block)?))
        } else if let Some(client) = block.field(&OPENVPN_CLIENT)? {
            TunnelProtocol::OpenVpnClient(Box::new(client))
        } else {
            TunnelProtocol::WireGuard(block.field(&WIREGUARD)?)
        };
    }
}

/// The blocks of which a tunnel has exactly one.
pub static TUNNEL_PROTOCOLS: [&Branch; 5] = [
    &WIREGUARD,
    &IPSEC,
    &IKEV2_SERVER,
    &OPENVPN_SERVER,
    &OPENVPN_CLIENT,
];

branches! {
    /// The router's address inside the tunnel, with its subnet. Addresses in 169.254.0.0/16 are allowed.
    TUNNEL_ADDRESS = list("address") {
        IP_ADDRESS;
        DESCRIPTION;
        PREFIX_LENGTH;
        GATEWAY;
    }
}

section! {
    /// The settings of a WireGuard interface.
    #[non_exhaustive]
    pub struct WireGuard(block);

    /// Makes this a WireGuard tunnel.
    WIREGUARD = container("wireguard") {
        /// The key of both nodes, such as the output of: wg genkey. 'show tunnels' prints its public key.
        WIREGUARD_PRIVATE_KEY = leaf("private-key", Kind::PrivateKey).required().disturbs(Interface)
            => private_key: PrivateKey;
        /// The UDP port on the router's addresses; each tunnel needs its own.
        LISTEN_PORT = number("listen-port", 1, 65_535).default("51820").disturbs(Interface) => listen_port: u16;
        /// The address or name that 'tunnel add-user' gives to clients; by default the address of the uplink in use.
        PUBLIC_ADDRESS = leaf("public-address", Kind::AddressOrHostName) => public_address: Option<TunnelHost>;
        /// Whether each allowed-ip, except 0.0.0.0/0 and ::/0, is routed into the tunnel.
        ROUTE_ALLOWED_IPS = flag("route-allowed-ips").default("true").disturbs(Flow) => routes_allowed_ips: bool;
        WIREGUARD_PEER;
    }

    derived {
        /// The enabled peers.
        peers: Vec<WireGuardPeer> =
            block.map_blocks_where(&WIREGUARD_PEER, &WIREGUARD_PEER_ENABLED, true, WireGuardPeer::from_block)?;
        /// The disabled peers, whose addresses stay reserved and routed into the tunnel.
        disabled_peers: Vec<WireGuardPeer> =
            block.map_blocks_where(&WIREGUARD_PEER, &WIREGUARD_PEER_ENABLED, false, WireGuardPeer::from_block)?;
    }
}

section! {
    /// A remote site or user of a WireGuard tunnel.
    #[non_exhaustive]
    pub struct WireGuardPeer(block);

    /// A remote site or user; at most 2000 in all tunnels.
    WIREGUARD_PEER = list("peer") {
        NAME => name: Name;
        DESCRIPTION;
        /// Whether it may connect. Otherwise its connection ends, and traffic for it is dropped.
        WIREGUARD_PEER_ENABLED = flag("enabled").default("true").disturbs(Flow);
        /// The peer's public key.
        WIREGUARD_PUBLIC_KEY = leaf("public-key", Kind::PublicKey).required().disturbs(Flow) => public_key: PublicKey;
        /// An additional key that both ends have, such as the output of: wg genpsk.
        WIREGUARD_PRE_SHARED_KEY = leaf("pre-shared-key", Kind::PrivateKey).disturbs(Flow)
            => pre_shared_key: Option<PrivateKey>;
        /// Addresses that the peer may send from, and whose packets it receives.
        ALLOWED_IP = leaf("allowed-ip", Kind::Prefix).at_least_one().disturbs(Flow) => allowed_ips: Vec<IpNet>;
        /// A network that it may reach. With this or allowed-uplink, no firewall rule or service lets it reach
        /// anything else.
        ALLOWED_NETWORK = leaf("allowed-network", Kind::Prefix).repeatable().disturbs(Flow).since(ClusterVersion::V18)
            => allowed_networks: Vec<IpNet>;
        /// An interface through which it may reach any address, besides its allowed-network.
        ALLOWED_UPLINK = leaf("allowed-uplink", Kind::Reference("network-interface")).repeatable().disturbs(Flow)
            .since(ClusterVersion::V18) => allowed_uplinks: Vec<Name>;
        /// The time from which access is refused. A date stands for its start, in UTC.
        EXPIRES = leaf("expires", Kind::Moment).disturbs(Flow).since(ClusterVersion::V18) => expiry: Option<Moment>;
        /// Where the router contacts the peer. Without it, the peer must connect first, and its absence is no fault.
        ENDPOINT = leaf("endpoint", Kind::AddressOrHostName).disturbs(Flow) => endpoint: Option<TunnelHost>;
        /// The UDP port of the endpoint.
        ENDPOINT_PORT = number("endpoint-port", 1, 65_535).default("51820").disturbs(Flow) => endpoint_port: u16;
        /// Time between keepalive packets, or 0 for none; by default 25 with an endpoint, and 0 without.
        PERSISTENT_KEEPALIVE = number("persistent-keepalive", 0, 65_535).unit("s");
    }

    derived {
        /// The interval of keepalive packets, if the router sends any. A peer with an `endpoint` has one by default.
        persistent_keepalive: Option<Duration> = block.find(&PERSISTENT_KEEPALIVE)?
            .or(endpoint.as_ref().map(|_| DEFAULT_SITE_KEEPALIVE))
            .filter(|it| !it.is_zero());
    }
}

section! {
    /// The settings of an IKEv2 tunnel to one peer.
    #[non_exhaustive]
    pub struct Ipsec(block);

    /// Makes this an IKEv2 tunnel to one peer. It is route-based, unless it has a subnet-pair.
    IPSEC = container("ipsec") {
        /// The peer's public address. One tunnel per uplink may omit it, and then waits for a peer with its remote-id.
        REMOTE_ADDRESS = leaf("remote-address", Kind::AddressOrHostName).disturbs(Interface)
            => remote_address: Option<TunnelHost>;
        /// The only router address that the tunnel uses; by default that of the uplink in use.
        LOCAL_ADDRESS = leaf("local-address", Kind::Address).disturbs(Interface) => local_address: Option<IpAddr>;
        /// The router's identity: an address, host name, mail address or distinguished name. By default its
        /// certificate's subject, or its address.
        LOCAL_ID = leaf("local-id", Kind::Text).disturbs(Interface) => local_id: Option<String>;
        /// The identity that the peer must prove; by default remote-address.
        REMOTE_ID = leaf("remote-id", Kind::Text).disturbs(Interface) => remote_id: Option<String>;
        /// The secret that both ends have, in place of certificates.
        IPSEC_PRE_SHARED_KEY = leaf("pre-shared-key", Kind::Credential).disturbs(Interface);
        /// The X.509 certificate of both nodes.
        CERTIFICATE = leaf("certificate", Kind::Certificate).disturbs(Interface);
        /// The unencrypted private key of the certificate.
        CERTIFICATE_KEY = leaf("private-key", Kind::CertificateKey).disturbs(Interface);
        /// A root or intermediate authority that may sign the peer's certificate.
        CA_CERTIFICATE = leaf("ca-certificate", Kind::Certificate).repeatable().disturbs(Interface);
        /// Algorithms of the IKE SA, in order of preference, such as aes256-sha256-modp2048.
        IKE_PROPOSAL = leaf("ike-proposal", Kind::Proposal).repeatable().disturbs(Interface)
            => ike_proposals: Vec<String>;
        /// Algorithms of ESP, in order of preference, such as aes256gcm16-ecp256. A key exchange group turns on perfect
        /// forward secrecy.
        ESP_PROPOSAL = leaf("esp-proposal", Kind::Proposal).repeatable().disturbs(Interface)
            => esp_proposals: Vec<String>;
        /// Time after which the IKE SA is rekeyed.
        IKE_LIFETIME = number("ike-lifetime", 10, 604_800).default("14400").unit("s").disturbs(Interface)
            => ike_lifetime: Duration;
        /// Time after which the traffic keys are replaced.
        ESP_LIFETIME = number("esp-lifetime", 10, 604_800).default("3600").unit("s").disturbs(Interface)
            => esp_lifetime: Duration;
        /// Silence after which the router checks that the peer is alive.
        DPD_INTERVAL = number("dpd-interval", 1, 3_600).default("10").unit("s").disturbs(Interface)
            => dpd_interval: Duration;
        /// Whether ESP travels in UDP even without a NAT, for paths that drop IP protocol 50.
        FORCE_UDP_ENCAPSULATION = flag("force-udp-encapsulation").default("false").disturbs(Interface)
            => forces_udp_encapsulation: bool;
        SUBNET_PAIR => subnet_pairs: Vec<SubnetPair>;
    }

    derived {
        /// How both ends prove their identities.
        authentication: IpsecAuthentication = match block.find(&IPSEC_PRE_SHARED_KEY)? {
            Some(secret) => IpsecAuthentication::PreSharedKey(secret),
            None => IpsecAuthentication::Certificates {
                certificate: block.get(&CERTIFICATE)?,
                private_key: block.get(&CERTIFICATE_KEY)?,
                authorities: block.get_all(&CA_CERTIFICATE)?,
            },
        };
    }
}

section! {
    /// The traffic selectors of one child SA.
    #[non_exhaustive]
    pub struct SubnetPair(block);

    /// Two networks with a security association of their own, as a policy-based peer expects; at most 256.
    SUBNET_PAIR = list("subnet-pair").since(ClusterVersion::V18) {
        NAME => name: Name;
        DESCRIPTION;
        /// The network at this end, as the peer sees it after NAT.
        PAIR_LOCAL_NETWORK = leaf("local-network", Kind::Prefix).required().disturbs(Interface) => local: IpNet;
        /// The network at the far end. It is routed into the tunnel, and never to an uplink.
        PAIR_REMOTE_NETWORK = leaf("remote-network", Kind::Prefix).required().disturbs(Interface) => remote: IpNet;
    }
}

impl Value for TunnelHost {
    fn read(text: &str) -> Option<Self> {
        Some(
            text.parse()
                .map_or_else(|_| Self::Name(canonical_name(text)), Self::Address),
        )
    }
}

impl Value for Der {
    fn read(text: &str) -> Option<Self> {
        super::kind::tunnel::decode_pem(text).map(Self)
    }
}
