//! Which destinations of a router are private, and which of its interfaces lead out of the site.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::LazyLock;

use ipnet::{IpNet, Ipv4Net};
use session::policy::RangeSet;
use types::{Giid, Name};

/// The private address ranges of RFC 1918 and RFC 4193.
pub static PRIVATE_PREFIXES: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    let texts = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"];
    texts.iter().filter_map(|it| it.parse().ok()).collect()
});

/// The input of the egress rule. It follows from the configuration, including its disabled parts, and no lease takes an
/// address out of it.
#[derive(Clone, Debug, Default)]
pub struct SiteNetworks {
    /// The interfaces that lead to the Internet or to peers. A tunnel is never one.
    pub uplinks: BTreeSet<Giid>,
    /// The destinations that no uplink may carry: the inner networks, and those behind tunnels and peers.
    pub private: RangeSet,
    /// The configured subnets and static routes of the uplinks, which are exceptions from shorter private prefixes.
    pub uplink_prefixes: BTreeSet<IpNet>,
    /// The service-routes with `direct true`.
    pub direct_routes: BTreeSet<Name>,
    /// The disabled services that would send Internet traffic into a tunnel or to an encrypted peer.
    pub disabled_tunnel_services: BTreeSet<Name>,
    /// The prefixes that the configuration routes through tunnels, each with its next hops of all distances.
    pub tunnel_routes: fib::Fib,
    /// The addresses from which peers may use the site's encrypted services; `None` on a router without peers.
    pub peer_clients: Option<RangeSet>,
}

/// Whether `prefix` stands for the Internet rather than for a site: it is public, and shorter than any allocation.
pub fn is_internet_wide(prefix: IpNet) -> bool {
    let shortest_allocation = if prefix.addr().is_ipv4() { 8 } else { 16 };
    prefix.prefix_len() < shortest_allocation
        && !PRIVATE_PREFIXES.iter().any(|it| it.contains(&prefix))
}

/// The prefix of `length` bits that contains `address`.
pub(crate) fn prefix_containing(address: IpAddr, length: u8) -> IpNet {
    IpNet::new(address, length).map_or(IpNet::V4(Ipv4Net::default()), |it| it.trunc())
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
}
