//! DNS names that follow the router's public address.

use types::{ClusterVersion, Name};

use super::declare::{choice, flag, leaf, number};
use super::directory::SERVER_AUTHORITY;
use super::notifications::SERVER_HOST;
use super::{DESCRIPTION, Kind};
use crate::valid::{Der, Secret};

section! {
    /// A DNS name that the active node keeps pointed at the router.
    #[non_exhaustive]
    pub struct DynamicDns(block);

    /// A DNS name that follows the router's public address, by nsupdate or dyndns2.
    DYNAMIC_DNS = list("dynamic-dns").since(ClusterVersion::V18) {
        /// The name, such as office.example.net.
        DYNAMIC_DNS_NAME = leaf("name", Kind::HostName) => name: String;
        DESCRIPTION;
        /// The network-interface whose addresses are published; by default the uplink in use.
        DYNAMIC_DNS_UPLINK = leaf("uplink", Kind::Reference("network-interface")) => uplink: Option<Name>;
        /// Whether the IPv6 address is published too.
        DYNAMIC_DNS_IPV6 = flag("ipv6").default("true") => publishes_ipv6: bool;
        NSUPDATE => nsupdate: Option<DnsUpdateServer>;
        DYNDNS2 => dyndns2: Option<Dyndns2>;
    }
}

section! {
    /// A DNS server that accepts signed updates.
    #[non_exhaustive]
    pub struct DnsUpdateServer(block);

    /// The primary server of a zone, which accepts signed updates (RFC 2136) over TCP.
    NSUPDATE = container("nsupdate") {
        SERVER_HOST => server: String;
        /// The server's TCP port.
        NSUPDATE_PORT = number("port", 1, 65_535).default("53") => port: u16;
        /// The zone that has the name, such as example.net.
        NSUPDATE_ZONE = leaf("zone", Kind::HostName).required() => zone: String;
        /// The name of the TSIG key.
        TSIG_KEY_NAME = leaf("key-name", Kind::DottedName).required() => key_name: String;
        /// The algorithm of the key.
        TSIG_ALGORITHM = choice::<TsigAlgorithm>("algorithm").default("hmac-sha256") => algorithm: TsigAlgorithm;
        /// The key in base64, as tsig-keygen prints it.
        TSIG_SECRET = leaf("secret", Kind::Credential).required() => secret: Secret;
    }
}

keywords! {
    /// The algorithm of a TSIG key (RFC 8945).
    pub enum TsigAlgorithm {
        /// HMAC with SHA-256.
        Sha256 = "hmac-sha256",
        /// HMAC with SHA-384.
        Sha384 = "hmac-sha384",
        /// HMAC with SHA-512.
        Sha512 = "hmac-sha512",
    }
}

section! {
    /// An account at a provider of dynamic DNS.
    #[non_exhaustive]
    pub struct Dyndns2(block);

    /// A provider that has Dyn's update API, which is known as DynDNS 2.
    DYNDNS2 = container("dyndns2") {
        /// The provider's HTTPS address for updates. Without a path, /nic/update is used.
        DYNDNS2_URL = leaf("url", Kind::Url).required() => url: String;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        /// The name of the account.
        DYNDNS2_USER = leaf("user", Kind::Text).required() => user: String;
        /// The account's password or update key.
        DYNDNS2_PASSWORD = leaf("password", Kind::Credential).required() => password: Secret;
    }
}
