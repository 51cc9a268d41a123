//! Remembers the prefixes that dynamic routes have led through tunnels, so that their traffic does not follow the default
//! route after a withdrawal.
//!
//! Each node records them from its own copy of the routes, and stores them in a file. The nodes also exchange them,
//! because one may be down for the whole life of a route.

mod replication;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use context::Setup;
use context::state_file::{Format, StateFile};
use fib::{Fib, Origin, Target};
use forwarding::Routing;
use ipnet::IpNet;
pub(super) use replication::TunnelNetworkReplication;
use runtime::{Clock, watch};
use serde::{Deserialize, Serialize};
use types::{Giid, Name};

const FILE_NAME: &str = "tunnel-networks.json";
const MAX_PREFIXES_PER_TUNNEL: usize = 4_096;
const MAX_PREFIXES: usize = 16_384;

type TunnelNames = BTreeMap<Giid, Name>;

/// The prefixes that are or were routed through each tunnel.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct LearnedTunnelNetworks {
    /// The number of times that an operator has cleared prefixes. A copy with a lower number is outdated.
    generation: u64,
    tunnels: BTreeMap<Name, BTreeSet<IpNet>>,
}

/// The prefixes that the node had learned before it started.
pub struct StoredTunnelNetworks {
    networks: watch::Sender<LearnedTunnelNetworks>,
    file: StateFile<LearnedTunnelNetworks>,
}

impl StoredTunnelNetworks {
    pub fn load(data_directory: &Path, clock: Clock) -> Self {
        let networks = watch::Sender::default();
        let file = StateFile::open(
            data_directory.join(FILE_NAME),
            Format::JSON,
            networks.subscribe(),
            clock,
        );
        networks.send_arc(file.stored().get());
        Self { networks, file }
    }

    /// The routing state that the data plane needs before it forwards, until the routing actor has started.
    pub fn initial_routing(&self) -> Routing {
        Routing {
            learned_tunnel_networks: self.networks.get().blackhole_routes(),
            ..Routing::default()
        }
    }

    /// Starts the actor that stores later changes.
    pub(super) fn start(self, setup: &mut Setup<'_>) -> watch::Sender<LearnedTunnelNetworks> {
        setup.spawn("tunnel networks", self.file);
        self.networks
    }
}

impl LearnedTunnelNetworks {
    /// The prefixes that `routes` leads through none of `tunnels`, each with its former tunnel.
    pub(crate) fn withdrawn(&self, routes: &Fib, tunnels: &TunnelNames) -> Vec<(Name, IpNet)> {
        let is_routed = |prefix| {
            routes
                .get(prefix)
                .is_some_and(|it| tunnels_of(it, tunnels).next().is_some())
        };
        let withdrawn = self.entries().filter(|(_, prefix)| !is_routed(*prefix));
        withdrawn
            .map(|(tunnel, prefix)| (tunnel.clone(), prefix))
            .collect()
    }

    /// Removes `entries`, and makes the peer's copy outdated.
    pub(crate) fn forget(&mut self, entries: &[(Name, IpNet)]) {
        self.generation = self.generation.saturating_add(1);
        for (tunnel, prefix) in entries {
            if let Some(prefixes) = self.tunnels.get_mut(tunnel) {
                prefixes.remove(prefix);
            }
        }
    }

    /// Merges what the `peer` node remembers about `tunnels`. Returns whether anything changed.
    pub(super) fn merge(&mut self, peer: &Self, tunnels: &TunnelNames) -> bool {
        if peer.generation < self.generation {
            return false;
        }
        let mut has_changed = peer.generation > self.generation;
        if has_changed {
            (self.generation, self.tunnels) = (peer.generation, BTreeMap::new());
        }
        for tunnel in tunnels.values() {
            for prefix in peer.tunnels.get(tunnel).into_iter().flatten() {
                has_changed |= self.insert(tunnel, *prefix);
            }
        }
        has_changed
    }

    /// Describes each of `tunnels` whose further prefixes cannot be remembered.
    pub(crate) fn limit_warnings(&self, tunnels: &TunnelNames) -> impl Iterator<Item = String> {
        tunnels.values().filter(|it| self.is_full(it)).map(|tunnel| format!(
            "tunnel {tunnel} has reached the limit of remembered routes, so further ones are not blocked after a withdrawal; cover them with a remote-network"
        ))
    }

    fn entries(&self) -> impl Iterator<Item = (&Name, IpNet)> {
        self.tunnels
            .iter()
            .flat_map(|(tunnel, all)| all.iter().map(move |it| (tunnel, *it)))
    }

    fn is_full(&self, tunnel: &Name) -> bool {
        self.tunnels.get(tunnel).map_or(0, BTreeSet::len) >= MAX_PREFIXES_PER_TUNNEL
            || self.tunnels.values().map(BTreeSet::len).sum::<usize>() >= MAX_PREFIXES
    }

    fn insert(&mut self, tunnel: &Name, prefix: IpNet) -> bool {
        !self.is_full(tunnel)
            && self
                .tunnels
                .entry(tunnel.clone())
                .or_default()
                .insert(prefix)
    }

    fn blackhole_routes(&self) -> Fib {
        let path = Arc::new(fib::Path::new(Origin::Other, u8::MAX, Target::Blackhole));
        let mut routes = Fib::default();
        for (_, prefix) in self.entries() {
            routes.set(prefix, Some(Arc::clone(&path)));
        }
        routes
    }
}

fn tunnels_of<'a>(path: &'a fib::Path, tunnels: &'a TunnelNames) -> impl Iterator<Item = &'a Name> {
    path.target()
        .hops()
        .iter()
        .filter_map(|it| tunnels.get(&it.interface))
}

/// Records the routes through tunnels. It reads only the routes that have changed.
#[derive(Default)]
pub(super) struct TunnelRouteRecorder {
    tunnels: Option<TunnelNames>,
    scanned_routes: Fib,
    scanned_generation: u64,
    networks: Arc<LearnedTunnelNetworks>,
    blackhole_routes: Fib,
}

impl TunnelRouteRecorder {
    /// Adds the `routes` through `tunnels` to `networks`, and removes the prefixes of other tunnels. Returns the table
    /// for [`Routing::learned_tunnel_networks`].
    pub(super) fn record(
        &mut self,
        networks: &watch::Sender<LearnedTunnelNetworks>,
        routes: &Fib,
        tunnels: &TunnelNames,
    ) -> Fib {
        let generation = networks.get().generation;
        if self.tunnels.as_ref() != Some(tunnels) || self.scanned_generation != generation {
            (self.tunnels, self.scanned_generation) = (Some(tunnels.clone()), generation);
            self.scanned_routes = Fib::default();
            networks.send_if_modified(|known| {
                let count = known.tunnels.len();
                known
                    .tunnels
                    .retain(|name, _| tunnels.values().any(|it| it == name));
                known.tunnels.len() != count
            });
        }
        if !tunnels.is_empty() {
            self.add_new_routes(networks, routes, tunnels);
        }
        let current = networks.get();
        if !Arc::ptr_eq(&current, &self.networks) {
            for warning in current.limit_warnings(tunnels) {
                if self
                    .networks
                    .limit_warnings(tunnels)
                    .all(|it| it != warning)
                {
                    tracing::warn!("{warning}");
                }
            }
            (self.blackhole_routes, self.networks) = (current.blackhole_routes(), current);
        }
        self.blackhole_routes.clone()
    }

    fn add_new_routes(
        &mut self,
        networks: &watch::Sender<LearnedTunnelNetworks>,
        routes: &Fib,
        tunnels: &TunnelNames,
    ) {
        let (changes, _) = self.scanned_routes.limited_delta_to(routes, usize::MAX, 0);
        self.scanned_routes = routes.clone();
        let mut added = changes
            .new_routes()
            .flat_map(|(prefix, path)| tunnels_of(path, tunnels).map(move |it| (it, prefix)))
            .peekable();
        if added.peek().is_some() {
            networks.send_if_modified(|known| {
                added
                    .filter(|(tunnel, prefix)| known.insert(tunnel, *prefix))
                    .count()
                    > 0
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv6Addr};

    use super::*;

    const UPLINK: Giid = Giid(2);
    const CLOUD: Giid = Giid(10);
    const BRANCH: Giid = Giid(12);

    fn tunnels() -> TunnelNames {
        [(CLOUD, "cloud".into()), (BRANCH, "branch".into())].into()
    }

    fn prefix(number: u16) -> IpNet {
        IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, number)).into()
    }

    fn routes(entries: impl IntoIterator<Item = (u16, Giid)>) -> Fib {
        let mut all = Fib::default();
        for (number, interface) in entries {
            let target = Target::single_hop(interface, None);
            all.insert_if_better(prefix(number), fib::Path::new(Origin::Bgp, 20, target));
        }
        all
    }

    fn recorded(routes: &Fib) -> LearnedTunnelNetworks {
        let networks = watch::Sender::default();
        TunnelRouteRecorder::default().record(&networks, routes, &tunnels());
        networks.cloned()
    }

    #[test]
    fn withdrawn_prefix_is_remembered_until_its_tunnel_is_removed() {
        let (networks, mut recorder) = (watch::Sender::default(), TunnelRouteRecorder::default());
        recorder.record(
            &networks,
            &routes([(1, CLOUD), (2, CLOUD), (3, UPLINK)]),
            &tunnels(),
        );
        let later = routes([(1, UPLINK), (2, BRANCH)]);
        assert_eq!(recorder.record(&networks, &later, &tunnels()).len(), 2);
        assert_eq!(
            networks.get().withdrawn(&later, &tunnels()),
            [("cloud".into(), prefix(1))]
        );
        assert!(
            recorder
                .record(&networks, &later, &TunnelNames::new())
                .is_empty()
        );
    }

    #[test]
    fn nodes_merge_their_prefixes_and_a_cleared_one_does_not_return() {
        let [mut a, mut b] = [1, 2].map(|it| recorded(&routes([(it, CLOUD)])));
        assert!(a.merge(&b, &tunnels()) && b.merge(&a, &tunnels()));
        assert!(!a.merge(&b, &tunnels()));
        a.forget(&[("cloud".into(), prefix(1))]);
        assert!(!a.merge(&b, &tunnels()) && b.merge(&a, &tunnels()));
        assert_eq!(b.entries().map(|it| it.1).collect::<Vec<_>>(), [prefix(2)]);
    }

    #[test]
    fn current_route_is_recorded_again_after_the_peer_has_cleared_it() {
        let (networks, mut recorder) = (watch::Sender::default(), TunnelRouteRecorder::default());
        let current = routes([(1, CLOUD)]);
        recorder.record(&networks, &current, &tunnels());
        networks.send_modify(|it| it.forget(&[("cloud".into(), prefix(1))]));
        assert_eq!(recorder.record(&networks, &current, &tunnels()).len(), 1);
    }

    #[test]
    fn tunnel_at_its_limit_is_reported_and_leaves_room_for_others() {
        let networks = recorded(&routes(
            (0..5_000).map(|it| (it, CLOUD)).chain([(5_000, BRANCH)]),
        ));
        assert_eq!(networks.entries().count(), MAX_PREFIXES_PER_TUNNEL + 1);
        let warnings: Vec<_> = networks.limit_warnings(&tunnels()).collect();
        assert!(matches!(&warnings[..], [only] if only.starts_with("tunnel cloud")));
    }
}
