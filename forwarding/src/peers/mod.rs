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

use svr::{PathPlan, PathState, Recovery, Status};
use types::peering::PathId;
use types::{Endpoint, Giid, Instant};
use wire::svr::PORT;

pub use counters::{Count, PathCounters, RECOVERY_BOUNDS};
pub(crate) use restart::InheritedPeers;

/// A snapshot of all peer paths.
#[derive(Debug, Default)]
pub struct Peers {
    /// What it was made of.
    pub plan: Arc<svr::Plan>,
    /// In the plan's order.
    pub paths: Vec<KnownPath>,
    /// Since when this node has the role; `None` on standby.
    pub spoken_since: Option<Instant>,
}

/// A path with what is known of it.
#[derive(Clone, Debug)]
pub struct KnownPath {
    /// What the configuration says.
    pub plan: Arc<PathPlan>,
    /// What its machine does.
    pub state: PathState,
    /// What has happened on it.
    pub tally: Arc<PathCounters>,
    pub(crate) mtu: Arc<path_mtu::PathMtu>,
    /// Shared by all paths to the peer.
    pub(crate) replay: Arc<replay::ReplayGuard>,
}

impl Peers {
    /// Whether lost sessions are asked for.
    pub(crate) fn recovers(&self) -> bool {
        self.plan.recovery != Recovery::Disabled
    }

    /// When peers, or NATs on the way to them, have last lost sessions. One that is learnt later may have been earlier.
    pub(crate) fn losses(&self) -> impl Iterator<Item = Instant> {
        let paths = self.paths.iter();
        paths
            .flat_map(|it| {
                [
                    it.state.lost_at,
                    it.state.remapped_at,
                    it.state.taken_over_at,
                ]
            })
            .flatten()
    }

    /// The shortest keepalive interval that any session may have.
    pub(crate) fn keepalive(&self) -> Option<core::time::Duration> {
        self.paths
            .iter()
            .filter_map(|it| it.keepalive(!self.plan.encrypted.is_empty()))
            .min()
    }

    /// The paths that end at the address `local` of `interface`.
    pub(crate) fn at(
        &self,
        interface: Giid,
        local: IpAddr,
    ) -> impl Iterator<Item = &KnownPath> + Clone {
        let paths = self.paths.iter();
        paths.filter(move |it| (it.plan.interface, it.plan.local) == (interface, local))
    }

    /// The path between `local` and `remote`. Of a peer that has one path here only, it is that, wherever its packets come from.
    pub(crate) fn between(
        &self,
        (interface, local): (Giid, IpAddr),
        (peer, remote): (&str, IpAddr),
    ) -> Option<&KnownPath> {
        let mut paths = self
            .at(interface, local)
            .filter(|it| it.plan.peer.as_str() == peer);
        let exact = paths.clone().find(|it| it.leads_to(remote));
        exact.or_else(|| paths.next().filter(|_| paths.next().is_none()))
    }

    /// The paths to `peer` that may work.
    pub(crate) fn usable<'a>(&'a self, peer: &str) -> impl Iterator<Item = &'a KnownPath> {
        let paths = self.paths.iter();
        paths.filter(move |it| it.plan.peer.as_str() == peer && it.state.status != Status::Down)
    }
}

impl KnownPath {
    /// What the peer calls it too.
    pub(crate) fn id(&self) -> PathId {
        let own = self.state.observed.map_or(self.plan.local, |it| it.ip);
        svr::waypoint::path_id([own, self.state.remote.ip])
    }

    /// Whether the peer sees our hellos come from where they leave.
    pub(crate) fn is_direct(&self) -> bool {
        self.state.observed == Some(Endpoint::new(self.plan.local, PORT))
    }

    /// The keepalive interval of a session in UDP. An encrypted one needs it without a NAT too, because a firewall takes
    /// its idle TCP connection for UDP.
    pub(crate) fn keepalive(&self, is_encrypted: bool) -> Option<core::time::Duration> {
        self.plan.keepalive.filter(|_| {
            self.state.takes_checks()
                && self.state.status != Status::Down
                && (is_encrypted || !self.is_direct())
        })
    }

    /// Whether the peer is at this address, or is said to be.
    pub(crate) fn leads_to(&self, remote: IpAddr) -> bool {
        self.state.remote.ip == remote || self.plan.remote == remote
    }
}
