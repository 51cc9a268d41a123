//! Validated settings of IPv6 router advertisements.

use std::net::Ipv6Addr;

/// The router advertisements of a network-interface (RFC 4861 §6.2.1).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RouterAdvertisement {
    /// `MaxRtrAdvInterval`.
    pub max_interval_s: u16,
    /// `AdvDefaultLifetime`.
    pub router_lifetime_s: u16,
    /// `AdvValidLifetime`.
    pub valid_lifetime_s: u32,
    /// `AdvPreferredLifetime`.
    pub preferred_lifetime_s: u32,
    /// The preference among default routers.
    pub preference: RouterPreference,
    /// `AdvManagedFlag`.
    pub managed: bool,
    /// `AdvOtherConfigFlag`.
    pub other_config: bool,
    /// Recursive DNS servers, in order.
    pub dns_servers: Vec<Ipv6Addr>,
    /// DNS search domains, in order.
    pub search_domains: Vec<String>,
}

/// A default router preference (RFC 4191).
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum RouterPreference {
    /// Hosts prefer other routers.
    Low,
    /// The default.
    Medium,
    /// Hosts prefer this router.
    High,
}
