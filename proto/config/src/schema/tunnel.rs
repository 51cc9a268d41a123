//! `authority router tunnel`: WireGuard and IPsec tunnels.

use types::ClusterVersion;

use super::authority::NAME;
use super::interface::{GATEWAY, INTERFACE_TENANT, IP_ADDRESS, PREFIX_LENGTH, SOURCE_NAT};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The most tunnels of one router. Each has its own namespaces and devices, and may have its own daemon.
pub const MAX_TUNNELS: usize = 64;
/// The most WireGuard peers of one router.
pub const MAX_WIREGUARD_PEERS: usize = 2_000;

const PORT: Kind = Kind::number(1, 65_535);

/// Marks the device-interface that validation derives from a tunnel. No branch lists this leaf, so no user can set it.
pub(crate) static DERIVED_FROM_TUNNEL: Leaf = Leaf::new("tunnel", Kind::Flag, "");

/// Whether a tunnel connects to its peers.
pub static TUNNEL_ENABLED: Leaf = Leaf::new_affecting_interface(
    "enabled",
    Kind::Flag,
    "Whether the tunnel connects. A disabled tunnel is down, and traffic for its networks is dropped.",
)
.default("true");

/// The global interface ID of a tunnel.
pub static TUNNEL_GLOBAL_ID: Leaf = Leaf::new_affecting_interface(
    "global-id",
    Kind::number(1, 65_534),
    "Number of the interface (GIID); a tunnel also takes the next one. By default derived from its name.",
);

/// The IP MTU inside a tunnel.
pub static TUNNEL_MTU: Leaf = Leaf::new_affecting_interface(
    "mtu",
    Kind::number(1_280, 9_000),
    "Largest IP packet inside the tunnel; by default 1420 for WireGuard and 1400 for IPsec.",
)
.unit("bytes");

/// The upper limit for the TCP MSS option of connections through a tunnel.
pub static TUNNEL_ENFORCED_MSS: Leaf = Leaf::new_affecting_sessions(
    "enforced-mss",
    super::interface::ENFORCED_MSS.kind,
    "Upper bound for the MSS option of TCP connections through this tunnel; automatic derives it from the MTU.",
)
.default_with_unit("automatic", "bytes");

/// An address inside a tunnel.
pub static TUNNEL_ADDRESS: Branch = Branch::list(
    "address",
    &[&IP_ADDRESS],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&PREFIX_LENGTH),
        Item::Leaf(&GATEWAY),
    ],
    "The router's address inside the tunnel, with its subnet. Addresses in 169.254.0.0/16 are allowed.",
);

/// The interfaces that may carry a tunnel's encrypted packets.
pub static TUNNEL_UPLINK: Leaf = Leaf::new_affecting_sessions(
    "uplink",
    Kind::Reference("network-interface"),
    "An interface that may carry the encrypted packets, in order of preference; by default the one that the routes select.",
)
.with_multiple_values();

/// The networks that are routed into a tunnel.
pub static REMOTE_NETWORK: Leaf = Leaf::new_affecting_sessions(
    "remote-network",
    Kind::Prefix,
    "A network that is routed into the tunnel, and never to an uplink.",
)
.with_multiple_values();

/// The pair's WireGuard key.
pub static WIREGUARD_PRIVATE_KEY: Leaf = Leaf::new_affecting_interface(
    "private-key",
    Kind::PrivateKey,
    "The key of both nodes, such as the output of: wg genkey. 'show tunnels' prints its public key.",
)
.required();

/// The UDP port of a WireGuard tunnel.
pub static LISTEN_PORT: Leaf = Leaf::new_affecting_interface(
    "listen-port",
    PORT,
    "The UDP port on the router's addresses; each tunnel needs its own.",
)
.default("51820");

/// The endpoint in generated client configurations.
pub static PUBLIC_ADDRESS: Leaf = Leaf::new(
    "public-address",
    Kind::AddressOrHostName,
    "The address or name that 'tunnel add-user' gives to clients; by default the address of the uplink in use.",
);

/// Whether the peers' allowed addresses are routed into the tunnel.
pub static ROUTE_ALLOWED_IPS: Leaf = Leaf::new_affecting_sessions(
    "route-allowed-ips",
    Kind::Flag,
    "Whether each allowed-ip, except 0.0.0.0/0 and ::/0, is routed into the tunnel.",
)
.default("true");

/// Whether a WireGuard peer may connect.
pub static WIREGUARD_PEER_ENABLED: Leaf = Leaf::new_affecting_sessions(
    "enabled",
    Kind::Flag,
    "Whether the peer may connect. Traffic for a disabled peer is dropped.",
)
.default("true");

/// A WireGuard peer's public key.
pub static WIREGUARD_PUBLIC_KEY: Leaf =
    Leaf::new_affecting_sessions("public-key", Kind::PublicKey, "The peer's public key.")
        .required();

/// A WireGuard peer's additional symmetric key.
pub static WIREGUARD_PRE_SHARED_KEY: Leaf = Leaf::new_affecting_sessions(
    "pre-shared-key",
    Kind::PrivateKey,
    "An additional key that both ends have, such as the output of: wg genpsk.",
);

/// The addresses behind a WireGuard peer.
pub static ALLOWED_IP: Leaf = Leaf::new_affecting_sessions(
    "allowed-ip",
    Kind::Prefix,
    "Addresses that the peer may send from, and whose packets it receives.",
)
.with_at_least_one_value();

/// The networks to which a WireGuard peer is confined.
pub static ALLOWED_NETWORK: Leaf = Leaf::new_affecting_sessions(
    "allowed-network",
    Kind::Prefix,
    "A network that the peer may reach. With this or allowed-uplink, no firewall rule or service lets it reach anything else.",
)
.with_multiple_values()
.min_cluster_version(ClusterVersion::V18);

/// The interfaces through which a confined WireGuard peer may reach any address.
pub static ALLOWED_UPLINK: Leaf = Leaf::new_affecting_sessions(
    "allowed-uplink",
    Kind::Reference("network-interface"),
    "An interface through which the peer may reach any address, besides its allowed-network.",
)
.with_multiple_values()
.min_cluster_version(ClusterVersion::V18);

/// Where the router contacts a WireGuard peer.
pub static ENDPOINT: Leaf = Leaf::new_affecting_sessions(
    "endpoint",
    Kind::AddressOrHostName,
    "Where the router contacts the peer. Without it, the peer must connect first, and its absence is no fault.",
);

/// The UDP port of a WireGuard peer.
pub static ENDPOINT_PORT: Leaf =
    Leaf::new_affecting_sessions("endpoint-port", PORT, "The UDP port of the endpoint.")
        .default("51820");

/// The keepalive interval of a WireGuard peer.
pub static PERSISTENT_KEEPALIVE: Leaf = Leaf::new(
    "persistent-keepalive",
    Kind::number(0, 65_535),
    "Time between keepalive packets, or 0 for none; by default 25 with an endpoint, and 0 without.",
)
.unit("s");

/// A remote site or user of a WireGuard tunnel.
pub static WIREGUARD_PEER: Branch = Branch::list(
    "peer",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&WIREGUARD_PEER_ENABLED),
        Item::Leaf(&WIREGUARD_PUBLIC_KEY),
        Item::Leaf(&WIREGUARD_PRE_SHARED_KEY),
        Item::Leaf(&ALLOWED_IP),
        Item::Leaf(&ALLOWED_NETWORK),
        Item::Leaf(&ALLOWED_UPLINK),
        Item::Leaf(&ENDPOINT),
        Item::Leaf(&ENDPOINT_PORT),
        Item::Leaf(&PERSISTENT_KEEPALIVE),
    ],
    "A remote site or user; at most 2000 in all tunnels.",
);

/// The settings of a WireGuard tunnel.
pub static WIREGUARD: Branch = Branch::container(
    "wireguard",
    &[
        Item::Leaf(&WIREGUARD_PRIVATE_KEY),
        Item::Leaf(&LISTEN_PORT),
        Item::Leaf(&PUBLIC_ADDRESS),
        Item::Leaf(&ROUTE_ALLOWED_IPS),
        Item::Branch(&WIREGUARD_PEER),
    ],
    "Makes this a WireGuard tunnel.",
);

/// The address of an IPsec peer.
pub static REMOTE_ADDRESS: Leaf = Leaf::new_affecting_interface(
    "remote-address",
    Kind::AddressOrHostName,
    "The peer's public address. One tunnel per uplink may omit it, and then waits for a peer with its remote-id.",
);

/// The router's address for an IPsec tunnel.
pub static LOCAL_ADDRESS: Leaf = Leaf::new_affecting_interface(
    "local-address",
    Kind::Address,
    "The only router address that the tunnel uses; by default that of the uplink in use.",
);

/// The router's IKE identity.
pub static LOCAL_ID: Leaf = Leaf::new_affecting_interface(
    "local-id",
    Kind::Text,
    "The router's identity: an address, host name, mail address or distinguished name. By default its certificate's subject, or its address.",
);

/// The peer's IKE identity.
pub static REMOTE_ID: Leaf = Leaf::new_affecting_interface(
    "remote-id",
    Kind::Text,
    "The identity that the peer must prove; by default remote-address.",
);

/// The secret of an IPsec tunnel.
pub static IPSEC_PRE_SHARED_KEY: Leaf = Leaf::new_affecting_interface(
    "pre-shared-key",
    Kind::Credential,
    "The secret that both ends have, in place of certificates.",
);

/// The router's certificate for an IPsec tunnel.
pub static CERTIFICATE: Leaf = Leaf::new_affecting_interface(
    "certificate",
    Kind::Certificate,
    "The X.509 certificate of both nodes.",
);

/// The private key of [`CERTIFICATE`].
pub static CERTIFICATE_KEY: Leaf = Leaf::new_affecting_interface(
    "private-key",
    Kind::CertificateKey,
    "The unencrypted private key of the certificate.",
);

/// The authorities that may sign an IPsec peer's certificate.
pub static CA_CERTIFICATE: Leaf = Leaf::new_affecting_interface(
    "ca-certificate",
    Kind::Certificate,
    "A root or intermediate authority that may sign the peer's certificate.",
)
.with_multiple_values();

/// The algorithms of the IKE SA.
pub static IKE_PROPOSAL: Leaf = Leaf::new_affecting_interface(
    "ike-proposal",
    Kind::Proposal,
    "Algorithms of the IKE SA, in order of preference, such as aes256-sha256-modp2048.",
)
.with_multiple_values();

/// The algorithms of the child SAs.
pub static ESP_PROPOSAL: Leaf = Leaf::new_affecting_interface(
    "esp-proposal",
    Kind::Proposal,
    "Algorithms of ESP, in order of preference, such as aes256gcm16-ecp256. A key exchange group turns on perfect forward secrecy.",
)
.with_multiple_values();

/// The rekeying interval of the IKE SA.
pub static IKE_LIFETIME: Leaf = Leaf::new_affecting_interface(
    "ike-lifetime",
    Kind::number(10, 604_800),
    "Time after which the IKE SA is rekeyed.",
)
.default_with_unit("14400", "s");

/// The rekeying interval of the child SAs.
pub static ESP_LIFETIME: Leaf = Leaf::new_affecting_interface(
    "esp-lifetime",
    Kind::number(10, 604_800),
    "Time after which the traffic keys are replaced.",
)
.default_with_unit("3600", "s");

/// The interval of dead peer detection.
pub static DPD_INTERVAL: Leaf = Leaf::new_affecting_interface(
    "dpd-interval",
    Kind::number(1, 3_600),
    "Silence after which the router checks that the peer is alive.",
)
.default_with_unit("10", "s");

/// Whether ESP always travels in UDP.
pub static FORCE_UDP_ENCAPSULATION: Leaf = Leaf::new_affecting_interface(
    "force-udp-encapsulation",
    Kind::Flag,
    "Whether ESP travels in UDP even without a NAT, for paths that drop IP protocol 50.",
)
.default("false");

/// The settings of an IPsec tunnel.
pub static IPSEC: Branch = Branch::container(
    "ipsec",
    &[
        Item::Leaf(&REMOTE_ADDRESS),
        Item::Leaf(&LOCAL_ADDRESS),
        Item::Leaf(&LOCAL_ID),
        Item::Leaf(&REMOTE_ID),
        Item::Leaf(&IPSEC_PRE_SHARED_KEY),
        Item::Leaf(&CERTIFICATE),
        Item::Leaf(&CERTIFICATE_KEY),
        Item::Leaf(&CA_CERTIFICATE),
        Item::Leaf(&IKE_PROPOSAL),
        Item::Leaf(&ESP_PROPOSAL),
        Item::Leaf(&IKE_LIFETIME),
        Item::Leaf(&ESP_LIFETIME),
        Item::Leaf(&DPD_INTERVAL),
        Item::Leaf(&FORCE_UDP_ENCAPSULATION),
    ],
    "Makes this a route-based IKEv2 tunnel to one peer.",
);

/// A VPN tunnel, which is an interface of both nodes.
pub static TUNNEL: Branch = Branch::list(
    "tunnel",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&TUNNEL_ENABLED),
        Item::Leaf(&TUNNEL_GLOBAL_ID),
        Item::Leaf(&INTERFACE_TENANT),
        Item::Leaf(&TUNNEL_MTU),
        Item::Leaf(&TUNNEL_ENFORCED_MSS),
        Item::Leaf(&SOURCE_NAT),
        Item::Leaf(&super::dhcp::DNS_FORWARDER),
        Item::Leaf(&TUNNEL_UPLINK),
        Item::Leaf(&REMOTE_NETWORK),
        Item::Branch(&TUNNEL_ADDRESS),
        Item::Branch(&super::nat::BIDIRECTIONAL_NAT),
        Item::Branch(&super::host_service::HOST_SERVICE),
        Item::Branch(&WIREGUARD),
        Item::Branch(&IPSEC),
    ],
    "A VPN that follows the active node; at most 64. Other settings name it like a network-interface.",
);
