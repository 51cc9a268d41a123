//! IPv6 router advertisements.

use std::net::Ipv6Addr;

use super::Kind;
use super::declare::{choice, flag, leaf, number};
use crate::valid::SubnetReference;

section! {
    /// The router advertisements of a network-interface (RFC 4861 §6.2.1).
    #[non_exhaustive]
    pub struct RouterAdvertisement(block);

    /// The contents and timers of router advertisements.
    RA_OPTIONS = container("router-advertisement-options") {
        /// The longest time between two unsolicited advertisements.
        RA_MAX_INTERVAL = number("max-interval", 4, 1_800).default("600").unit("s") => max_interval_s: u16;
        /// How long hosts keep the default route; 0 offers none. By default three times max-interval.
        RA_ROUTER_LIFETIME = number("router-lifetime", 0, 9_000).unit("s");
        /// How long hosts keep their addresses.
        RA_VALID_LIFETIME = number("valid-lifetime", 4, 4_294_967_295).default("86400").unit("s")
            => valid_lifetime_s: u32;
        /// How long hosts use their addresses for new connections.
        RA_PREFERRED_LIFETIME = number("preferred-lifetime", 0, 4_294_967_295).default("14400").unit("s")
            => preferred_lifetime_s: u32;
        /// The preference among default routers (RFC 4191).
        RA_PREFERENCE = choice::<RouterPreference>("preference").default("medium") => preference: RouterPreference;
        /// The M flag: a DHCP server on the link assigns IPv6 addresses.
        RA_MANAGED = flag("managed").default("false") => managed_address_flag: bool;
        /// The O flag: a DHCP server on the link has other IPv6 settings.
        RA_OTHER_CONFIG = flag("other-config").default("false") => other_config_flag: bool;
        /// The IPv6 address of a DNS resolver (RFC 8106); repeat the line for up to four. With a delegated-subnet and
        /// dns-forwarder, by default the router.
        RA_DNS_SERVER = leaf("dns-server", Kind::AddressOrHost).repeatable() => dns_servers: Vec<Ipv6Addr>;
        /// A DNS search domain; repeat the line for up to four.
        RA_SEARCH_DOMAIN = leaf("dns-search-domain", Kind::DottedName).repeatable() => search_domains: Vec<String>;
    }

    derived {
        /// How long hosts keep the default route (`AdvDefaultLifetime`), in seconds.
        router_lifetime_s: u16 = block.find(&RA_ROUTER_LIFETIME)?.unwrap_or(3 * max_interval_s);
        /// Recursive DNS servers in the subnets of an interface, which follow `dns_servers`.
        dns_hosts: Vec<SubnetReference> = block.subnet_references(&RA_DNS_SERVER);
    }
}

keywords! {
    /// A default router preference (RFC 4191).
    #[derive(Ord, PartialOrd)]
    pub enum RouterPreference {
        /// Hosts prefer other routers.
        Low = "low",
        /// The default preference, between `Low` and `High`.
        Medium = "medium",
        /// Hosts prefer this router.
        High = "high",
    }
}
