//! The state of the paths to secure vector routing (SVR) peers, shared by all shards.
//!
//! ```text
//!  hellos, probes ─► first shard: one PeerPath per adjacency ─► Peers snapshot ─► all shards
//! ```
//!
//! BFD between peers runs in the packet path, so it tests actual forwarding. The standby runs no
//! BFD, because the waypoint address moves with the active role.

mod counters;
pub(crate) mod inventory;
pub(crate) mod move_window;
mod path_mtu;
pub(crate) mod replay;
mod restart;

use std::net::IpAddr;
use std::sync::Arc;

use svr::{LostSessionDetection, PathPlan, PathState, Status};
use types::peering::PathId;
use types::{Endpoint, Giid, Instant};
use wire::svr::PORT;

pub use counters::{PathCounter, PathCounters, SESSION_RECOVERY_TIME_BUCKETS};
pub(crate) use restart::PeersWithReplicatedSessions;

/// A snapshot of all peer paths.
#[derive(Debug, Default)]
pub struct SvrPeersSnapshot {
    /// The SVR plan from which the snapshot was built.
    pub plan: Arc<svr::Plan>,
    /// The paths, in the plan's order.
    pub paths: Vec<PathSnapshot>,
    /// When this node became active; `None` on standby.
    pub node_active_since: Option<Instant>,
}

/// The configuration, state and counters of one peer path.
#[derive(Clone, Debug)]
pub struct PathSnapshot {
    /// The path's configuration.
    pub plan: Arc<PathPlan>,
    /// The state reported by the path's state machine.
    pub state: PathState,
    /// The path's event counters.
    pub counters: Arc<PathCounters>,
    pub(crate) mtu: Arc<path_mtu::PathMtu>,
    /// Replay protection, shared by all paths to the peer.
    pub(crate) replay_guard: Arc<replay::ReplayGuard>,
}

impl SvrPeersSnapshot {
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

    pub(crate) fn paths_with_local_address(
        &self,
        interface: Giid,
        local: IpAddr,
    ) -> impl Iterator<Item = &PathSnapshot> + Clone {
        let paths = self.paths.iter();
        paths.filter(move |it| (it.plan.interface, it.plan.local_ip) == (interface, local))
    }

    /// The path to `peer` between `local` and `remote`. If the peer has only one path at `local`, that path matches any
    /// `remote`.
    pub(crate) fn path_between(
        &self,
        (interface, local): (Giid, IpAddr),
        (peer, remote): (&str, IpAddr),
    ) -> Option<&PathSnapshot> {
        let paths = self.paths_with_local_address(interface, local);
        let mut paths = paths.filter(|it| it.plan.peer.as_str() == peer);
        let exact = paths.clone().find(|it| it.has_remote_address(remote));
        exact.or_else(|| paths.next().filter(|_| paths.next().is_none()))
    }

    /// The paths to `peer` that are not down.
    pub(crate) fn usable_paths<'a>(&'a self, peer: &str) -> impl Iterator<Item = &'a PathSnapshot> {
        let paths = self.paths.iter();
        paths.filter(move |it| it.plan.peer.as_str() == peer && it.state.status != Status::Down)
    }
}

impl PathSnapshot {
    pub(crate) fn increment_counter(&self, kind: PathCounter) {
        self.counters.count_many(kind, 1);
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
