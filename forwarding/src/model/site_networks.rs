//! What a router knows about the extent of its own site and of its peers' sites. It keeps the traffic of encrypted
//! services and tunnels off the WAN.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::LazyLock;

use ipnet::{IpNet, Ipv4Net};
use session::policy::RangeSet;
use types::{Giid, Name};

/// The private address ranges of RFC 1918 and RFC 4193.
pub static PRIVATE_PREFIXES: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    parse_prefixes(&["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"])
});
/// The ranges of RFC 6598 and RFC 2544. The Internet does not route them, but providers use them behind an uplink.
pub(crate) static PROVIDER_PREFIXES: LazyLock<Vec<IpNet>> =
    LazyLock::new(|| parse_prefixes(&["100.64.0.0/10", "198.18.0.0/15"]));

/// The networks from which peers have opened sessions of encrypted services, each with the peer's name.
pub type SeenClientNetworks = BTreeMap<IpNet, Name>;

/// The interfaces and addresses that are inside this router's site, on its WAN, and behind its peers. Everything is
/// empty if no service is encrypted and no tunnel exists.
#[derive(Clone, Debug, Default)]
pub struct SiteNetworks {
    /// The interfaces that lead to peers or to the Internet.
    pub wan_interfaces: BTreeSet<Giid>,
    /// The subnets and static routes of all other interfaces, and the public prefixes that share an encrypted service
    /// with a public one of those.
    pub local_addresses: RangeSet,
    /// The networks of other sites: the prefixes of peers, and the inner networks of the other routers in the
    /// configuration.
    pub remote_addresses: RangeSet,
    /// The addresses of the encrypted services, without their Internet-wide prefixes.
    pub encrypted_addresses: RangeSet,
    /// The prefixes of the configured static routes. The routes of a DHCP lease are not among them.
    pub static_route_prefixes: BTreeSet<IpNet>,
    /// The prefixes that the configuration routes through tunnels, each with its next hops of all distances.
    pub tunnel_routes: fib::Fib,
    /// The interfaces with a static or leased default route.
    pub default_route_interfaces: BTreeSet<Giid>,
    /// The peers that may claim any source address. The router remembers the networks of their clients.
    pub peers_without_prefixes: BTreeSet<Name>,
    /// The members of `peers_without_prefixes` about whose networks the configuration says nothing at all.
    pub peers_with_unknown_networks: BTreeSet<Name>,
}

/// Whether `prefix` stands for the Internet rather than for a site: it is public, and shorter than any allocation.
pub fn is_internet_wide(prefix: IpNet) -> bool {
    let shortest_allocation = if prefix.addr().is_ipv4() { 8 } else { 16 };
    prefix.prefix_len() < shortest_allocation
        && !PRIVATE_PREFIXES.iter().any(|it| it.contains(&prefix))
}

/// Whether `address` is in a range of RFC 1918 or RFC 4193.
pub(crate) fn is_private(address: IpAddr) -> bool {
    PRIVATE_PREFIXES.iter().any(|it| it.contains(&address))
}

/// Whether `address` may belong to a host on the Internet.
pub fn is_public(address: IpAddr) -> bool {
    !is_private(address) && !PROVIDER_PREFIXES.iter().any(|it| it.contains(&address))
}

/// The /24 or /64 under which the router remembers `client`.
pub(crate) fn client_network_of(client: IpAddr) -> IpNet {
    prefix_containing(client, if client.is_ipv4() { 24 } else { 64 })
}

/// The prefix of `length` bits that contains `address`.
pub(crate) fn prefix_containing(address: IpAddr, length: u8) -> IpNet {
    IpNet::new(address, length).map_or(IpNet::V4(Ipv4Net::default()), |it| it.trunc())
}

fn parse_prefixes(texts: &[&str]) -> Vec<IpNet> {
    texts.iter().filter_map(|it| it.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_public_prefixes_stand_for_the_internet() {
        let is_wide = |text: &str| is_internet_wide(text.parse().unwrap());
        assert!(
            ["0.0.0.0/0", "128.0.0.0/1", "::/0", "2000::/3"]
                .into_iter()
                .all(is_wide)
        );
        assert!(
            !["10.0.0.0/8", "fc00::/7", "fd00::/8", "2001:db8::/32"]
                .into_iter()
                .any(is_wide)
        );
    }

    #[test]
    fn private_and_provider_addresses_are_not_public() {
        let check = |text: &str| is_public(text.parse().unwrap());
        assert!(
            ["203.0.113.9", "172.32.0.1", "2001:db8::9"]
                .into_iter()
                .all(check)
        );
        let others = [
            "10.1.1.1",
            "172.31.0.1",
            "192.168.0.1",
            "fd00::1",
            "100.64.0.1",
            "198.19.0.1",
        ];
        assert!(!others.into_iter().any(check));
    }
}
