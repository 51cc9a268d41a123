//! Builds the table of paths again after a change of the plan or the role.

use std::sync::Arc;

use ahash::HashMap;
use svr::PathPlan;
use types::peering::PeerPathRecord;
use types::{Instant, Name};

use super::{MonitoredPath, PathTable, PeerRecord};
use crate::peers::replay::ReplayGuard;

impl PathTable {
    /// Adopts `plan` and the role. A path keeps its state machine while the node stays active. Any other path starts
    /// from its entry in `records`, which also lists the learned paths.
    pub(crate) fn rebuild(
        &mut self,
        (plan, is_active): (&Arc<svr::Plan>, bool),
        records: &[PeerPathRecord],
        (now, unix_ms): (Instant, u64),
    ) {
        let stays_active = is_active && self.is_active();
        let mut former_paths = HashMap::<Name, Vec<_>>::default();
        for path in self.take_paths() {
            let of_peer = former_paths.entry(path.snapshot.plan.peer.clone());
            of_peer.or_default().push(path);
        }
        let mut records_by_peer = HashMap::<&Name, Vec<_>>::default();
        for record in records {
            records_by_peer
                .entry(&record.peer)
                .or_default()
                .push(record);
        }
        // Each period in the active role has its own replay protection.
        if is_active && !stays_active {
            self.peers.clear();
        }
        self.active_since = is_active.then(|| self.active_since.unwrap_or(now));
        self.plan = Arc::clone(plan);
        self.update_peer_records(now, unix_ms);
        for adjacency in &plan.paths {
            let records = records_by_peer.get(&adjacency.peer).into_iter().flatten();
            let former = former_paths.entry(adjacency.peer.clone()).or_default();
            for (plan, record) in paths_of_adjacency(adjacency, records.copied()) {
                let known = former
                    .iter()
                    .position(|it| it.snapshot.plan.is_same_path(&plan));
                let known = known.map(|it| former.swap_remove(it));
                self.add_rebuilt_path(plan, (known, stays_active), record, now);
            }
        }
        self.publish_at_once(now);
    }

    fn update_peer_records(&mut self, now: Instant, unix_ms: u64) {
        self.peers
            .values_mut()
            .for_each(|it| it.adjacencies.clear());
        for adjacency in &self.plan.paths {
            let new = || {
                let horizon_us = adjacency.security.initial_replay_cutoff_us(unix_ms);
                PeerRecord {
                    replay_guard: Arc::new(ReplayGuard::new(horizon_us, now)),
                    process_first_seen_at: now,
                    paths: Vec::new(),
                    adjacencies: Vec::new(),
                }
            };
            let peer = self.peers.entry(adjacency.peer.clone()).or_insert_with(new);
            peer.adjacencies.push(Arc::clone(adjacency));
        }
        self.peers.retain(|_, it| !it.adjacencies.is_empty());
    }

    /// Adds the path of `plan`. It takes the counters of its `former` entry and, if possible, that entry's machine.
    fn add_rebuilt_path(
        &mut self,
        plan: Arc<PathPlan>,
        (former, may_keep_machine): (Option<MonitoredPath>, bool),
        record: Option<&PeerPathRecord>,
        now: Instant,
    ) {
        let Some(peer) = self.peers.get(&plan.peer) else {
            return;
        };
        let mut path = MonitoredPath::new(plan, peer, now);
        if let Some(record) = record {
            path.machine.inherit(record.facts);
            path.snapshot
                .peer_interface
                .clone_from(&record.peer_interface);
        }
        if let Some(mut former) = former {
            if may_keep_machine && former.machine.try_update_plan(&path.snapshot.plan) {
                path.machine = former.machine;
            }
            path.snapshot.counters = former.snapshot.counters;
            path.snapshot.mtu = former.snapshot.mtu;
        }
        path.snapshot.state = path.machine.state();
        path.snapshot.mtu.set_probed(path.snapshot.state.probed_mtu);
        self.push(path);
    }
}

/// The paths of `adjacency`, each with its entry among the `records` of the adjacency's peer.
fn paths_of_adjacency<'r>(
    adjacency: &Arc<PathPlan>,
    records: impl Iterator<Item = &'r PeerPathRecord>,
) -> Vec<(Arc<PathPlan>, Option<&'r PeerPathRecord>)> {
    let key = (adjacency.interface, adjacency.remote_ip);
    let mut records = records.filter(|it| (it.interface, it.configured_address) == key);
    if !adjacency.is_learned() {
        return vec![(Arc::clone(adjacency), records.next())];
    }
    let learned = records.filter_map(|record| {
        let plan = adjacency.learned_from(record.learned_interface.clone()?);
        Some((Arc::new(plan), Some(record)))
    });
    learned.collect()
}
