//! The SVR peers of one service, indexed by the prefixes behind them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use prefix_trie::joint::map::JointPrefixMap;
use svr::PathPreference;
use types::Name;

use super::input::ServiceRouting;
use super::ranges::{RangeSet, address_key};

/// The peers that deliver a service, by destination, and their rank among the service's local routes.
#[derive(Clone, Debug)]
pub struct PeerRoutes {
    /// For each prefix, the routing to exactly the peers that have it.
    by_prefix: JointPrefixMap<IpNet, ServiceRouting>,
    pub(super) sla: Option<svr::Sla>,
    /// How the peers rank against the service's local routes.
    pub order: PeerAndLocalOrder,
    /// The local networks that the service may deliver to; empty for all.
    pub shared_networks: Vec<IpNet>,
    /// The local networks that it never delivers to.
    pub closed_networks: RangeSet,
}

/// The priorities that order a service's peers and its local routes. The lowest value wins.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PeerAndLocalOrder {
    /// The priority of the peers.
    pub peer_priority: u32,
    /// The priority of the FIB, if the service uses it. Routes with next hops have their own.
    pub fib_priority: u32,
    /// The local service-routes whose sessions end once a preferred peer is up again.
    pub routes_with_failback: Vec<Name>,
}

impl PeerRoutes {
    /// Indexes the peers of `preference` by their prefixes. A peer without any gets the default routes.
    pub fn new<'p>(
        preference: &PathPreference,
        prefixes_of: impl Fn(&Name) -> &'p [IpNet],
        order: PeerAndLocalOrder,
    ) -> Self {
        let defaults = [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())];
        let mut peers_by_prefix = BTreeMap::<IpNet, Vec<Name>>::new();
        for peer in &preference.peers {
            let own = prefixes_of(peer);
            for prefix in if own.is_empty() { &defaults[..] } else { own } {
                let peers = peers_by_prefix.entry(prefix.trunc()).or_default();
                if !peers.contains(peer) {
                    peers.push(peer.clone());
                }
            }
        }
        let mut by_prefix = JointPrefixMap::new();
        for (prefix, peers) in peers_by_prefix {
            let narrowed = PathPreference {
                peers,
                ..preference.clone()
            };
            by_prefix.insert(prefix, ServiceRouting::SvrPeers(narrowed));
        }
        Self {
            by_prefix,
            sla: preference.sla,
            order,
            shared_networks: Vec::new(),
            closed_networks: RangeSet::default(),
        }
    }

    /// Whether the service may deliver to the local address `destination`.
    pub fn shares(&self, destination: IpAddr) -> bool {
        let shared = &self.shared_networks;
        (shared.is_empty() || shared.iter().any(|it| it.contains(&destination)))
            && !self.closed_networks.contains(address_key(destination))
    }

    /// The length of the longest prefix that contains `destination`, and the routing to the peers that have it.
    pub fn lookup(&self, destination: IpAddr) -> Option<(u8, &ServiceRouting)> {
        let (prefix, routing) = self.by_prefix.get_lpm(&IpNet::from(destination))?;
        Some((prefix.prefix_len(), routing))
    }

    /// The prefixes of all peers.
    pub fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.by_prefix.iter().map(|(prefix, _)| prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(peers: &[(&str, &[&str])]) -> PeerRoutes {
        let parse = |all: &[&str]| all.iter().map(|it| it.parse().unwrap()).collect();
        let prefixes: BTreeMap<Name, Vec<IpNet>> = peers
            .iter()
            .map(|(name, all)| (Name::from(*name), parse(all)))
            .collect();
        let preference = PathPreference {
            peers: peers.iter().map(|(name, _)| Name::from(*name)).collect(),
            ..PathPreference::default()
        };
        let order = PeerAndLocalOrder::default();
        PeerRoutes::new(&preference, |peer| prefixes[peer].as_slice(), order)
    }

    fn peers_for(routes: &PeerRoutes, destination: &str) -> String {
        match routes.lookup(destination.parse().unwrap()) {
            Some((length, ServiceRouting::SvrPeers(it))) => {
                let names: Vec<_> = it.peers.iter().map(Name::as_str).collect();
                format!("/{length} {}", names.join(" "))
            }
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn longest_prefix_selects_its_peers_in_configured_order() {
        let routes = routes(&[
            ("wide", &["198.18.0.0/16"]),
            ("second", &["198.18.1.0/24", "2001:db8:1::/48"]),
            ("first", &["198.18.1.0/24", "2001:db8:2::/48"]),
        ]);
        assert_eq!(peers_for(&routes, "198.18.1.9"), "/24 second first");
        assert_eq!(peers_for(&routes, "198.18.2.9"), "/16 wide");
        assert_eq!(peers_for(&routes, "198.19.0.9"), "None");
        assert_eq!(peers_for(&routes, "2001:db8:2::9"), "/48 first");
    }

    #[test]
    fn only_a_peer_without_any_prefix_is_a_default_route() {
        let routes = routes(&[("hub", &[]), ("shop", &["198.18.1.0/24"])]);
        assert_eq!(peers_for(&routes, "198.18.1.9"), "/24 shop");
        assert_eq!(peers_for(&routes, "198.19.0.9"), "/0 hub");
        assert_eq!(peers_for(&routes, "2001:db8::9"), "/0 hub");
    }
}
