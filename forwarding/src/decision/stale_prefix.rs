//! Refuses flows with addresses from a prefix that the provider no longer delegates (RFC 7084 L-14).
//!
//! The check comes before all rules, because `subnet:INTERFACE` matches only current addresses.

use std::net::IpAddr;

use types::{DropReason, FlowKey, Hop};

use super::ForwardingDecider;

impl ForwardingDecider<'_> {
    pub(super) fn has_stale_address(self, key: &FlowKey) -> bool {
        let policy = self.policy();
        policy.is_stale_address(key.src.ip) || policy.is_stale_address(key.dst.ip)
    }

    /// Whether the IPv6 `host` was on the link of `hop`, in a subnet that is now unassigned or on another interface, as
    /// after a change of `subnet-id`.
    pub(super) fn has_left_subnet(self, host: IpAddr, hop: Hop) -> bool {
        let is_elsewhere = |route: fib::Route<'_>| {
            let hops = route.path.target().hops();
            (hops.is_empty() || route.path.origin() == fib::Origin::Connected)
                && hops.iter().all(|it| it.interface != hop.interface)
        };
        host.is_ipv6() && hop.neighbor == host && self.lookup_route(host).is_some_and(is_elsewhere)
    }

    pub(super) fn check_no_stale_address(self, key: &FlowKey) -> Result<(), DropReason> {
        if self.has_stale_address(key) {
            return Err(DropReason::StalePrefix);
        }
        Ok(())
    }
}
