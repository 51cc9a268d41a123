//! Decides which hosts count as the router's clients.

use config::valid::{NetworkInterface, Router};
use fib::Fib;
use forwarding::model::site_networks::{PRIVATE_PREFIXES, is_internet_wide};
use session::policy::RangeSet;
use session::table::ClientScope;

/// A client is behind an interface that is not an uplink, and has a private address or one with a `configured` route.
pub(super) fn client_scope(router: &Router, configured: &Fib) -> ClientScope {
    let inner = router.all_interfaces().filter(|it| !leads_to_provider(it));
    let prefixes = configured
        .iter()
        .map(|it| it.prefix)
        .filter(|it| !is_internet_wide(*it));
    let addresses = RangeSet::of_prefixes(prefixes.chain(PRIVATE_PREFIXES.iter().copied()));
    ClientScope {
        interfaces: inner.map(|it| it.giid).collect(),
        addresses: addresses.difference(&super::firewall::own_addresses(router)),
    }
}

/// Whether `interface` is an uplink. One with a tenant is an inner network even if it is shaped, unless it has a lease,
/// or both source NAT and a gateway.
pub fn leads_to_provider(interface: &NetworkInterface) -> bool {
    if interface.tenant.is_none() {
        return has_uplink_settings(interface);
    }
    let has_gateway = interface.addresses.iter().any(|it| it.gateway.is_some());
    interface.is_leased_uplink() || interface.source_nat && has_gateway
}

/// Whether `show uplinks` lists `interface` even without a default route.
pub fn has_uplink_settings(interface: &NetworkInterface) -> bool {
    let leads_outside = interface.source_nat
        || interface.egress_nat_pool.is_some()
        || interface.addresses.iter().any(|it| it.gateway.is_some());
    interface.is_leased_uplink()
        || interface.shaping.is_some()
        || leads_outside && interface.tenant.is_none()
}
