//! The state of the paths to secure vector routing (SVR) peers, shared by all shards.
//!
//! ```text
//!  hellos, probes ─► first shard: table of state machines ─► snapshot ─► all shards
//!                      carriers ─┘              └─► records ─► the other node
//! ```
//!
//! BFD between peers runs in the packet path, so it tests actual forwarding. The standby runs no
//! BFD, because the waypoint address moves with the active role.

mod counters;
mod exchange;
mod index;
pub(crate) mod inventory;
pub(crate) mod keys;
pub(crate) mod move_window;
mod path_mtu;
pub(crate) mod replay;
mod restart;
pub(crate) mod table;

use std::net::IpAddr;
use std::sync::Arc;

use svr::{LostSessionDetection, PathPlan, PathState, Status};
use types::peering::PathId;
use types::{Endpoint, Giid, Instant, Name};
use wire::svr::PORT;

pub use counters::{PathCounter, PathCounters, SESSION_RECOVERY_TIME_BUCKETS};
pub use exchange::PathMonitorExchange;
pub use keys::{KeyExchangeProblem, KeyExchangeStatus, PeerKeyStore};
pub(crate) use restart::PeersWithReplicatedSessions;

/// A snapshot of all peer paths.
#[derive(Debug, Default)]
pub struct SvrPeersSnapshot {
    /// The SVR plan from which the snapshot was built.
    pub plan: Arc<svr::Plan>,
    /// The configured paths in the plan's order, and the learned ones.
    pub paths: Vec<PathSnapshot>,
    /// When this node became active; `None` on standby.
    pub node_active_since: Option<Instant>,
    index: Arc<index::PathIndex>,
}

/// The configuration, state and counters of one peer path.
#[derive(Clone, Debug)]
pub struct PathSnapshot {
    /// The path's configuration.
    pub plan: Arc<PathPlan>,
    /// The state reported by the path's state machine.
    pub state: PathState,
    /// The interface that the peer's last hello named; `None` before the first one.
    pub peer_interface: Option<Name>,
    stable_id: u64,
    /// The path's event counters.
    pub counters: Arc<PathCounters>,
    pub(crate) mtu: Arc<path_mtu::PathMtu>,
    /// Replay protection, shared by all paths to the peer.
    pub(crate) replay_guard: Arc<replay::ReplayGuard>,
}

impl SvrPeersSnapshot {
    /// A snapshot that knows the adjacencies of `plan`, but none of their paths.
    pub(crate) fn without_paths(plan: &Arc<svr::Plan>, node_active_since: Option<Instant>) -> Self {
        Self {
            plan: Arc::clone(plan),
            paths: Vec::new(),
            node_active_since,
            index: Arc::new(index::PathIndex::new(plan, &[])),
        }
    }

    pub(crate) fn is_lost_session_recovery_enabled(&self) -> bool {
        self.plan.lost_session_detection != LostSessionDetection::Disabled
    }

    /// The times at which each peer, or a NAT on the path to it, last lost session state. The times are not monotonic:
    /// a newly detected loss may be dated before one that is already known.
    pub(crate) fn peer_session_loss_times(&self) -> impl Iterator<Item = Instant> {
        let paths = self.paths.iter();
        let times = |it: &PathState| {
            [
                it.peer_lost_sessions_at,
                it.nat_remapped_at,
                it.own_address_changed_at,
                it.peer_takeover_at,
            ]
        };
        paths.flat_map(move |it| times(&it.state)).flatten()
    }

    /// The shortest keepalive interval that any session may have.
    pub(crate) fn min_keepalive_interval(&self) -> Option<core::time::Duration> {
        let is_encrypted = !self.plan.encryption_secrets_by_service.is_empty();
        let paths = self.paths.iter();
        paths
            .filter_map(|it| it.keepalive_interval(is_encrypted))
            .min()
    }

    /// Whether `local` is this router's address in an adjacency on `interface`, whatever its role and paths.
    #[inline]
    pub(crate) fn is_waypoint_address(&self, interface: Giid, local: IpAddr) -> bool {
        self.index.waypoint_addresses.contains(&(interface, local))
    }

    /// The path at `local` whose hellos come from exactly `source`.
    pub(crate) fn path_from(
        &self,
        interface: Giid,
        local: IpAddr,
        source: Endpoint,
    ) -> Option<&PathSnapshot> {
        self.paths
            .get(*self.index.by_source.get(&(interface, local, source))?)
    }

    /// A path at `local` whose peer has the observed or configured address `remote`. Peers behind one NAT share it.
    pub(crate) fn path_with_remote_address(
        &self,
        interface: Giid,
        local: IpAddr,
        remote: IpAddr,
    ) -> Option<&PathSnapshot> {
        let position = self
            .index
            .by_remote_address
            .get(&(interface, local, remote))?;
        self.paths.get(*position)
    }

    /// The path whose [`PathSnapshot::stable_id`] is `id`.
    pub(crate) fn path_by_stable_id(&self, id: u64) -> Option<&PathSnapshot> {
        self.paths.get(*self.index.by_stable_id.get(&id)?)
    }

    /// The path to `peer` that has, or last had, the addresses `local` and `remote`. An interface has one address of
    /// each family for its paths, so only the family of `local` counts. A single path there matches any `remote`.
    pub(crate) fn path_between(
        &self,
        (interface, local): (Giid, IpAddr),
        (peer, remote): (&str, IpAddr),
    ) -> Option<&PathSnapshot> {
        let mut paths = self.paths_to(peer).filter(|it| {
            it.plan.interface == interface && it.plan.local_ip.is_ipv4() == local.is_ipv4()
        });
        let exact = paths.clone().filter(|it| it.has_remote_address(remote));
        let exact = exact.min_by_key(|it| it.state.status == Status::Down);
        exact
            .or_else(|| {
                paths
                    .clone()
                    .find(|it| it.state.former_peer_ip == Some(remote))
            })
            .or_else(|| paths.next().filter(|_| paths.next().is_none()))
    }

    /// All paths to `peer`.
    pub fn paths_to<'a>(
        &'a self,
        peer: &str,
    ) -> impl Iterator<Item = &'a PathSnapshot> + Clone + use<'a> {
        let positions = self.index.by_peer.get(peer).into_iter().flatten();
        positions.filter_map(|it| self.paths.get(*it))
    }

    /// The paths to `peer` that are not down.
    pub(crate) fn usable_paths<'a>(
        &'a self,
        peer: &str,
    ) -> impl Iterator<Item = &'a PathSnapshot> + use<'a> {
        self.paths_to(peer)
            .filter(|it| it.state.status != Status::Down)
    }

    /// The adjacencies to `peer`, including those that have not learned a path.
    pub fn adjacencies_to<'a>(
        &'a self,
        peer: &str,
    ) -> impl Iterator<Item = &'a PathPlan> + use<'a> {
        let positions = self
            .index
            .adjacencies_by_peer
            .get(peer)
            .into_iter()
            .flatten();
        positions.filter_map(|it| self.plan.paths.get(*it).map(Arc::as_ref))
    }
}

/// Whether only one of two `states` of a path meets the quality limits of some service of `policy`.
pub(crate) fn crosses_quality_limit(policy: &session::Policy, states: [&PathState; 2]) -> bool {
    let [one, other] = states.map(|it| it.quality);
    one != other
        && policy.svr_path_slas().any(|sla| {
            one.is_none_or(|it| sla.is_met_by(it)) != other.is_none_or(|it| sla.is_met_by(it))
        })
}

impl PathSnapshot {
    pub(crate) fn increment_counter(&self, kind: PathCounter) {
        self.counters.count_many(kind, 1);
    }

    /// An ID that is equal on both nodes, and survives restarts and address changes. The peer has another.
    pub const fn stable_id(&self) -> u64 {
        self.stable_id
    }

    /// Whether this router's end receives only within the flows that it has opened.
    pub fn is_outbound_only(&self) -> bool {
        self.state.is_outbound_only(&self.plan)
    }

    /// The longest IP packet that reaches the peer, according to probes and ICMP errors; `None` if neither has told.
    pub fn known_mtu(&self, now: Instant) -> Option<u16> {
        Some(self.mtu.get(now)).filter(|it| *it < u16::MAX)
    }

    /// The path's ID, which both routers compute identically.
    pub(crate) fn id(&self) -> PathId {
        let observed = self.state.local_seen_by_peer;
        let own = observed.map_or(self.plan.local_ip, |it| it.ip);
        svr::waypoint::path_id([own, self.state.peer_endpoint.ip])
    }

    /// Whether the peer receives this router's BFD packets with their original source address and port, so that there
    /// is no NAT.
    pub(crate) fn is_without_nat(&self) -> bool {
        self.state.local_seen_by_peer == Some(Endpoint::new(self.plan.local_ip, PORT))
    }

    /// The keepalive interval of a session carried in UDP on this path; `None` if it needs none. An encrypted session
    /// needs one even without NAT, because a firewall treats its idle TCP connection as UDP.
    pub(crate) fn keepalive_interval(&self, is_encrypted: bool) -> Option<core::time::Duration> {
        self.plan.nat_keepalive_interval.filter(|_| {
            self.state.supports_health_checks()
                && self.state.status != Status::Down
                && (is_encrypted || !self.is_without_nat())
        })
    }

    /// Whether `remote` is the peer's observed or configured address.
    pub(crate) fn has_remote_address(&self, remote: IpAddr) -> bool {
        self.state.peer_endpoint.ip == remote || self.plan.remote_ip == remote
    }
}
