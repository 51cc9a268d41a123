//! The first shard's table of path state machines, from which it publishes the snapshot for all shards.
//!
//! The cost of a packet or timer does not depend on the number of paths. Only a change that sessions must follow
//! publishes a snapshot at once and wakes the other shards.

mod matching;
mod rebuild;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ahash::HashMap;
use svr::path::{Action, Event};
use svr::{PathPlan, PathState, PeerPath, Status};
use types::bfd::ControlPacket;
use types::peering::PeerPathRecord;
use types::{Giid, Instant, Name};

use super::index::PathIndex;
use super::replay::ReplayGuard;
use super::{PathSnapshot, SvrPeersSnapshot};

pub(crate) use matching::PathMessageOrigin;

/// How long a new result of a link test may wait for the next snapshot.
const QUALITY_PUBLISH_DELAY: Duration = Duration::from_secs(1);
/// How long the flows of a failed path are diverted from the fast path. That suffices to move 100,000 sessions; those
/// that cannot move should then stop loading the session processors.
const OFFLOAD_PAUSE_AFTER_PATH_FAILURE: Duration = Duration::from_secs(5);

/// All paths of a node. On standby they are only listed, and their state machines do not run.
#[derive(Default)]
pub(crate) struct PathTable {
    plan: Arc<svr::Plan>,
    /// When this node became active; `None` on standby.
    active_since: Option<Instant>,
    paths: Vec<MonitoredPath>,
    peers: HashMap<Name, PeerRecord>,
    /// The next timer of each path, with the path's position.
    deadlines: BTreeSet<(Instant, usize)>,
    /// The latest hello of each path whose next hop is not resolved, by the path's position.
    pub(crate) hellos_awaiting_neighbor: BTreeMap<usize, ControlPacket>,
    /// When the next snapshot is due; `None` while the last one is current.
    publish_at: Option<Instant>,
    /// The index of the last snapshot; `None` after a change that sessions must follow.
    index: Option<Arc<PathIndex>>,
}

/// One path with its state machine.
pub(crate) struct MonitoredPath {
    pub(crate) machine: PeerPath,
    /// The path as the next snapshot will have it.
    pub(crate) snapshot: PathSnapshot,
    /// The path's entry in [`PathTable::deadlines`].
    deadline: Option<Instant>,
}

/// The state that all paths to one peer share. It exists while the peer has an adjacency.
struct PeerRecord {
    replay_guard: Arc<ReplayGuard>,
    /// When a path last detected a new process of the peer. Each path detects it at a different time, but a session's
    /// messages need one order over all paths.
    process_first_seen_at: Instant,
    /// The positions of the peer's paths in the table.
    paths: Vec<usize>,
    adjacencies: Vec<Arc<PathPlan>>,
}

impl PathTable {
    /// Whether the table was built for `plan` and for this role.
    pub(crate) fn is_built_for(&self, plan: &Arc<svr::Plan>, is_active: bool) -> bool {
        Arc::ptr_eq(&self.plan, plan) && self.is_active() == is_active
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.active_since.is_some()
    }

    pub(crate) const fn active_since(&self) -> Option<Instant> {
        self.active_since
    }

    pub(crate) const fn path_count(&self) -> usize {
        self.paths.len()
    }

    pub(crate) fn get(&self, position: usize) -> Option<&MonitoredPath> {
        self.paths.get(position)
    }

    /// A path's state machine, for calls that change neither its state nor its timers.
    pub(crate) fn machine_mut(&mut self, position: usize) -> Option<&mut PeerPath> {
        self.paths.get_mut(position).map(|it| &mut it.machine)
    }

    /// The peers that have an adjacency.
    pub(crate) fn peer_names(&self) -> impl Iterator<Item = &Name> {
        self.peers.keys()
    }

    /// The paths to `peer`, with their positions.
    pub(crate) fn paths_to(
        &self,
        peer: &str,
    ) -> impl Iterator<Item = (usize, &MonitoredPath)> + Clone + use<'_> {
        let positions = self.peers.get(peer).into_iter().flat_map(|it| &it.paths);
        positions.filter_map(|it| Some((*it, self.paths.get(*it)?)))
    }

    /// Feeds `event` to the path at `position`. Returns its former state, and the actions to perform.
    pub(crate) fn handle(
        &mut self,
        position: usize,
        event: Event,
        now: Instant,
    ) -> Option<(PathState, Vec<Action>)> {
        self.active_since?;
        let path = self.paths.get_mut(position)?;
        let before = path.machine.state();
        let actions = path.machine.handle(event, now);
        let after = path.machine.state();
        path.snapshot.state = after;
        if after.peer_process_first_seen_at != before.peer_process_first_seen_at
            && let Some(peer) = self.peers.get_mut(&path.snapshot.plan.peer)
        {
            peer.process_first_seen_at = now;
        }
        if after.probed_mtu != before.probed_mtu {
            path.snapshot.mtu.set_probed(after.probed_mtu);
        }
        let quality = before.quality;
        if (PathState { quality, ..after }) != before {
            self.publish_at_once(now);
        } else if after.quality != quality {
            self.publish_at.get_or_insert(now + QUALITY_PUBLISH_DELAY);
        }
        self.schedule(position);
        Some((before, actions))
    }

    /// Records the `interface` that the peer's latest hello on the path at `position` has named.
    pub(crate) fn set_peer_interface(
        &mut self,
        position: usize,
        interface: Option<&str>,
        now: Instant,
    ) {
        let path = self.paths.get_mut(position).map(|it| &mut it.snapshot);
        if let Some(path) =
            path.filter(|it| it.peer_interface.as_ref().map(Name::as_str) != interface)
        {
            path.peer_interface = interface.map(Name::from);
            self.publish_at_once(now);
        }
    }

    /// Removes the position of a path whose timer is due at `now`. [`Self::handle`] schedules it again.
    pub(crate) fn pop_due_path(&mut self, now: Instant) -> Option<usize> {
        self.deadlines.first().filter(|(due, _)| *due <= now)?;
        let (_, position) = self.deadlines.pop_first()?;
        self.paths.get_mut(position)?.deadline = None;
        Some(position)
    }

    /// When the next path timer or snapshot is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let timer = self.deadlines.first().map(|(due, _)| *due);
        timer.into_iter().chain(self.publish_at).min()
    }

    /// Makes the next snapshot due now, as one that the other shards must load at once.
    pub(crate) fn publish_at_once(&mut self, now: Instant) {
        (self.publish_at, self.index) = (Some(now), None);
    }

    /// Returns a new snapshot if one is due, and whether it differs from the last in more than link test results.
    pub(crate) fn take_due_snapshot(&mut self, now: Instant) -> Option<(SvrPeersSnapshot, bool)> {
        self.publish_at.take_if(|due| *due <= now)?;
        let snapshot_of = |path: &MonitoredPath| {
            let mut snapshot = path.snapshot.clone();
            if let Some(peer) = self.peers.get(&snapshot.plan.peer) {
                snapshot.state.peer_process_first_seen_at = peer.process_first_seen_at;
            }
            snapshot
        };
        let paths: Vec<_> = self.paths.iter().map(snapshot_of).collect();
        let is_urgent = self.index.is_none();
        let new_index = || Arc::new(PathIndex::new(&self.plan, &paths));
        let index = Arc::clone(self.index.get_or_insert_with(new_index));
        let snapshot = SvrPeersSnapshot {
            plan: Arc::clone(&self.plan),
            paths,
            node_active_since: self.active_since,
            index,
        };
        Some((snapshot, is_urgent))
    }

    /// What the other node needs to know about each path on which the peer has been heard.
    pub(crate) fn records(&self) -> Vec<PeerPathRecord> {
        let record = |MonitoredPath { snapshot: it, .. }: &MonitoredPath| {
            Some(PeerPathRecord {
                facts: it.state.facts_for_other_node()?,
                peer: it.plan.peer.clone(),
                interface: it.plan.interface,
                configured_address: it.plan.remote_ip,
                learned_interface: it.plan.learned_interface().cloned(),
                peer_interface: it.peer_interface.clone(),
            })
        };
        self.paths.iter().filter_map(record).collect()
    }

    /// The interface and peer address of each path that has failed recently, with the time until which its flows must
    /// bypass the fast path.
    pub(crate) fn recently_failed_paths(
        &self,
        now: Instant,
    ) -> impl Iterator<Item = ((Giid, IpAddr), Instant)> {
        let paths = self.paths.iter().filter(|_| self.is_active());
        paths.filter_map(move |it| {
            let (plan, state) = (&it.snapshot.plan, &it.snapshot.state);
            let until = state.status_since + OFFLOAD_PAUSE_AFTER_PATH_FAILURE;
            let has_failed = state.status == Status::Down && now < until;
            has_failed.then_some(((plan.interface, state.peer_endpoint.ip), until))
        })
    }

    /// Appends `path`, and returns its position.
    fn push(&mut self, path: MonitoredPath) -> usize {
        let position = self.paths.len();
        if let Some(peer) = self.peers.get_mut(&path.snapshot.plan.peer) {
            peer.paths.push(position);
        }
        self.paths.push(MonitoredPath {
            deadline: None,
            ..path
        });
        self.schedule(position);
        position
    }

    /// Removes the path at `position`. The positions of other paths change.
    pub(crate) fn remove(&mut self, position: usize, now: Instant) {
        let paths = self.take_paths().into_iter().enumerate();
        for (_, path) in paths.filter(|(it, _)| *it != position) {
            self.push(path);
        }
        self.publish_at_once(now);
    }

    /// Removes all paths, and everything that refers to their positions.
    fn take_paths(&mut self) -> Vec<MonitoredPath> {
        self.deadlines.clear();
        self.hellos_awaiting_neighbor.clear();
        self.peers.values_mut().for_each(|it| it.paths.clear());
        std::mem::take(&mut self.paths)
    }

    fn schedule(&mut self, position: usize) {
        let is_active = self.is_active();
        let Some(path) = self.paths.get_mut(position).filter(|_| is_active) else {
            return;
        };
        let next = path.machine.next_deadline();
        let former = std::mem::replace(&mut path.deadline, next);
        if former != next {
            if let Some(due) = former {
                self.deadlines.remove(&(due, position));
            }
            self.deadlines.extend(next.map(|due| (due, position)));
        }
    }
}

impl MonitoredPath {
    fn new(plan: Arc<PathPlan>, peer: &PeerRecord, now: Instant) -> Self {
        let machine = PeerPath::new(Arc::clone(&plan), rand::random(), now);
        Self {
            snapshot: PathSnapshot {
                stable_id: plan.stable_id(),
                plan,
                state: machine.state(),
                peer_interface: None,
                counters: Arc::default(),
                mtu: Arc::default(),
                replay_guard: Arc::clone(&peer.replay_guard),
            },
            machine,
            deadline: None,
        }
    }
}
