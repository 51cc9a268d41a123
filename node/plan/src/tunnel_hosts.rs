//! Resolves the host names of tunnels as hidden address-sets, which both nodes have and which need no quorum.

use std::net::IpAddr;

use config::Valid;
use config::valid::{Tunnel, TunnelHost};
use session::policy::address_from_key;
use types::Name;

use super::firewall::FetchedAddresses;

/// Starts the names of the hidden sets. No configured name has a space.
const SET_NAME_PREFIX: &str = "tunnel host ";
const MAX_ADDRESSES_PER_HOST: usize = 16;

/// Each host name of a tunnel, after the name of its hidden set.
pub fn hidden_sets(valid: &Valid) -> impl Iterator<Item = (Name, &String)> {
    let tunnels = valid.routers().iter().flat_map(|it| &it.tunnels);
    let hosts = tunnels
        .filter(|it| it.is_enabled)
        .flat_map(Tunnel::remote_hosts);
    hosts.filter_map(|host| match host {
        TunnelHost::Address(_) => None,
        TunnelHost::Name(name) => Some((set_name(name), name)),
    })
}

pub fn is_hidden_set(name: &Name) -> bool {
    name.as_str().starts_with(SET_NAME_PREFIX)
}

pub(super) fn set_name(host: &str) -> Name {
    format!("{SET_NAME_PREFIX}{host}").as_str().into()
}

/// The known addresses of `host`, with IPv4 first.
pub fn addresses_of(host: &TunnelHost, fetched: &FetchedAddresses) -> Vec<IpAddr> {
    match host {
        TunnelHost::Address(ip) => vec![*ip],
        TunnelHost::Name(name) => {
            let ranges = fetched
                .get(&set_name(name))
                .into_iter()
                .flat_map(|it| it.ranges());
            let keys = ranges.flat_map(|(first, last)| *first..=*last);
            keys.take(MAX_ADDRESSES_PER_HOST)
                .map(address_from_key)
                .collect()
        }
    }
}
