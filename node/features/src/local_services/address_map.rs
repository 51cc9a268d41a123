//! Maps router addresses one-to-one to the internal addresses that the host's Linux has.
//!
//! If Linux had the router addresses, the standby would answer ARP for them on its management device, and neither node
//! could use the router as its own gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Context as _;
use config::valid::HostService;

#[derive(Default)]
pub(super) struct HostServiceAddressMap {
    pub(super) internal_ip_by_router_ip: BTreeMap<IpAddr, IpAddr>,
    pub(super) router_ip_by_internal_ip: BTreeMap<IpAddr, IpAddr>,
}

impl HostServiceAddressMap {
    /// Makes the map contain exactly the router `addresses`. Existing entries keep their internal address, so a commit
    /// ends no connection.
    pub(super) fn update(&mut self, addresses: &BTreeSet<IpAddr>) -> anyhow::Result<()> {
        self.internal_ip_by_router_ip
            .retain(|address, _| addresses.contains(address));
        self.router_ip_by_internal_ip
            .retain(|_, address| addresses.contains(address));
        let [mut v4, mut v6] = HostService::INTERNAL_PREFIXES
            .map(|prefix| prefix.hosts().filter(move |ip| *ip != prefix.network()));
        for &address in addresses {
            if self.internal_ip_by_router_ip.contains_key(&address) {
                continue;
            }
            let candidates = if address.is_ipv4() { &mut v4 } else { &mut v6 };
            let free = candidates.find(|ip| !self.router_ip_by_internal_ip.contains_key(ip));
            let internal = free.context("more than 4094 IPv4 addresses have host services")?;
            self.internal_ip_by_router_ip.insert(address, internal);
            self.router_ip_by_internal_ip.insert(internal, address);
        }
        Ok(())
    }
}
