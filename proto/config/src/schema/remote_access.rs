//! The settings of the tunnels to which users connect by IKEv2 or OpenVPN.

use std::net::IpAddr;

use ipnet::IpNet;
use types::ClusterVersion;
use types::Name;

use super::ChangeImpact::{Flow, Interface};
use super::declare::{flag, leaf, number};
use super::interface::{DNS_FORWARDER, IP_ADDRESS, PREFIX_LENGTH};
use super::tunnel::{
    ALLOWED_NETWORK, ALLOWED_UPLINK, ESP_PROPOSAL, EXPIRES, IKE_PROPOSAL, LOCAL_ADDRESS,
    PUBLIC_ADDRESS, TUNNEL_ADDRESS, WIREGUARD_PEER_ENABLED,
};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{Der, Moment, Secret, TunnelHost};

/// The most users that one tunnel lists, and the most addresses of its pool.
pub const MAX_VPN_USERS: usize = 2_000;

section! {
    /// Who may connect to a tunnel, and what they get.
    #[non_exhaustive]
    pub struct RemoteAccess(block, tunnel: &Block);

    /// The settings that IKEv2 and OpenVPN servers have in common.
    REMOTE_ACCESS = group() {
        PUBLIC_ADDRESS => public_address: Option<TunnelHost>;
        /// The X.509 certificate of both nodes.
        SERVER_CERTIFICATE = leaf("certificate", Kind::Certificate).required().disturbs(Interface) => certificate: Der;
        /// The unencrypted private key of the certificate.
        SERVER_KEY = leaf("private-key", Kind::CertificateKey).required().disturbs(Interface) => private_key: Der;
        /// The authority that has signed the certificate, for profiles; repeat the line for a chain.
        SERVER_ISSUER = leaf("issuer", Kind::Certificate).repeatable().disturbs(Interface) => issuers: Vec<Der>;
        /// An authority that signs the certificates of users; repeat the line for a chain. OpenVPN then requires one.
        USER_AUTHORITY = leaf("ca-certificate", Kind::Certificate).repeatable().disturbs(Interface) => authorities: Vec<Der>;
        /// A list of the certificates that such an authority has revoked.
        REVOCATION_LIST = leaf("revocation-list", Kind::RevocationList).repeatable().disturbs(Flow)
            => revocation_lists: Vec<Der>;
        RADIUS => radius: Option<Radius>;
        /// Whether everyone whom radius or a ca-certificate accepts may connect, also without a user entry.
        ADMIT_UNLISTED_USERS = flag("admit-unlisted-users").default("false").disturbs(Flow) => admits_unlisted_users: bool;
        /// A network that devices send through the tunnel; by default they send everything.
        CLIENT_ROUTE = leaf("client-route", Kind::Prefix).repeatable().disturbs(Flow) => client_routes: Vec<IpNet>;
        /// A resolver for the devices; with dns-forwarder, by default the router.
        CLIENT_DNS_SERVER = leaf("client-dns-server", Kind::Address).repeatable().disturbs(Flow);
        /// A domain that devices resolve through the tunnel.
        CLIENT_DNS_DOMAIN = leaf("client-dns-domain", Kind::HostName).repeatable().disturbs(Flow) => dns_domains: Vec<String>;
        VPN_USER => users: Vec<VpnUser>;
    }

    derived {
        /// The router's addresses in the tunnel, with the lengths of their subnets.
        own_addresses: Vec<IpNet> = tunnel.map_blocks(&TUNNEL_ADDRESS, read_address)?;
        /// The resolvers for the devices.
        dns_servers: Vec<IpAddr> = if block.has(&CLIENT_DNS_SERVER) || !tunnel.get::<bool>(&DNS_FORWARDER)? {
            block.get_all(&CLIENT_DNS_SERVER)?
        } else {
            own_addresses.iter().map(IpNet::addr).take(1).collect()
        };
    }
}

pub(crate) fn read_address(address: &Block) -> Result<IpNet, Problem> {
    IpNet::new(address.get(&IP_ADDRESS)?, address.get(&PREFIX_LENGTH)?)
        .map_err(|_| address.missing_leaf_problem(&PREFIX_LENGTH))
}

section! {
    /// The RADIUS servers that check passwords.
    #[non_exhaustive]
    pub struct Radius(block);

    /// Checks the passwords of users: by PAP for OpenVPN, and by EAP for IKEv2.
    RADIUS = container("radius") {
        /// A server; repeat the line for up to four, in order of preference.
        RADIUS_SERVER = leaf("server", Kind::AddressOrHostName).at_least_one().disturbs(Interface) => servers: Vec<String>;
        /// The servers' UDP port.
        RADIUS_PORT = number("port", 1, 65_535).default("1812").disturbs(Interface) => port: u16;
        /// The secret that the servers have for the router.
        RADIUS_SECRET = leaf("secret", Kind::Credential).required().disturbs(Interface) => secret: Secret;
    }
}

section! {
    /// A user of an IKEv2 or OpenVPN server.
    #[non_exhaustive]
    pub struct VpnUser(block);

    /// A user, with one connection at a time; at most 2000 in a tunnel.
    VPN_USER = list("user") {
        /// The login name, or the common name of the user's certificate. Case is ignored.
        VPN_USER_NAME = leaf("name", Kind::Text) => name: Name;
        DESCRIPTION;
        WIREGUARD_PEER_ENABLED => is_enabled: bool;
        EXPIRES => expiry: Option<Moment>;
        /// The user's password, in place of radius.
        VPN_USER_PASSWORD = leaf("password", Kind::Credential).disturbs(Flow) => password: Option<Secret>;
        /// The user's address in a subnet of the tunnel, one for each IP version; by default free ones.
        VPN_USER_ADDRESS = leaf("address", Kind::Address).repeatable().disturbs(Flow) => addresses: Vec<IpAddr>;
        ALLOWED_NETWORK => allowed_networks: Vec<IpNet>;
        ALLOWED_UPLINK => allowed_uplinks: Vec<Name>;
        /// A network that this user's device sends through the tunnel; by default its allowed-network, or else the
        /// client-route of the server.
        USER_CLIENT_ROUTE = leaf("client-route", Kind::Prefix).repeatable().disturbs(Flow) => client_routes: Vec<IpNet>;
        /// A network behind this user's OpenVPN client, which is routed to it.
        USER_REMOTE_NETWORK = leaf("remote-network", Kind::Prefix).repeatable().disturbs(Flow) => remote_networks: Vec<IpNet>;
    }
}

section! {
    /// The settings of an IKEv2 server for remote users.
    #[non_exhaustive]
    pub struct Ikev2Server(block, tunnel: &Block);

    /// Makes this an IKEv2 server for the VPN clients of Windows, macOS, iOS and Android.
    IKEV2_SERVER = container("ikev2-server").since(ClusterVersion::V18) {
        LOCAL_ADDRESS => local_address: Option<IpAddr>;
        IKE_PROPOSAL => ike_proposals: Vec<String>;
        ESP_PROPOSAL => esp_proposals: Vec<String>;
        REMOTE_ACCESS;
    }

    derived {
        /// The users and their credentials.
        access: RemoteAccess = RemoteAccess::from_block(block, tunnel)?;
    }
}
