//! Tracks the control group generations of this member, and which generations it accepts from others.

use std::sync::atomic::Ordering;

use proto::raft::HelloReply;
use raft_state::ClusterGeneration;
use types::{MemberKind, NodeId};

use super::LocalState;

impl LocalState {
    /// Records the number of the cluster generation that this member is in or is joining. Forced quorums raise it.
    pub(crate) fn set_cluster_generation_number(&self, generation: u64) {
        self.cluster_generation.store(generation, Ordering::Relaxed);
    }

    /// Records that this incarnation was a member of `generation` and has discarded that log.
    pub(crate) fn record_abandoned_generation(&self, generation: ClusterGeneration) {
        self.left_generations.lock().insert(generation);
    }

    /// Whether this incarnation has left `generation`. It must not rejoin under the same Raft node ID, because
    /// it has discarded entries that it acknowledged there.
    pub(crate) fn has_left_generation(&self, generation: ClusterGeneration) -> bool {
        self.left_generations.lock().contains(&generation)
    }

    /// Whether the cluster `generation` number reported by `member` is implausibly far ahead of any known locally.
    ///
    /// A witness may be `MAX_GENERATIONS_PEER_IS_AHEAD` ahead, and a node twice as far. The nodes then still accept
    /// each other after a report from a witness has raised the number of one of them.
    pub(crate) fn is_implausible_generation(&self, generation: u64, member: NodeId) -> bool {
        let committed = self.member_list.current().version().generation;
        let max_generation = match self.kind_of(member) {
            MemberKind::Node => {
                let known = committed.max(self.cluster_generation.load(Ordering::Relaxed));
                known.saturating_add(2 * ClusterGeneration::MAX_GENERATIONS_PEER_IS_AHEAD)
            }
            MemberKind::Witness => {
                committed.saturating_add(ClusterGeneration::MAX_GENERATIONS_PEER_IS_AHEAD)
            }
        };
        generation > max_generation
    }

    /// Whether this node has held data of a later cluster generation than `generation`, or of a competing one
    /// with the same number, according to its disk or `node.toml`. Joining would silently lose those commits.
    pub(crate) fn had_data_of_newer_generation(&self, generation: ClusterGeneration) -> bool {
        self.last_generation_with_data()
            .is_newer_or_conflicting(generation)
    }

    /// The latest cluster generation for which this node has held data. Empty for a witness, which holds none.
    pub(crate) fn last_generation_with_data(&self) -> LastGenerationWithData {
        if self.is_witness() {
            return LastGenerationWithData::default();
        }
        let generation_id = *self.latest_cluster_generation.lock();
        let listed = self.member_list.current().version().generation;
        LastGenerationWithData {
            generation: listed
                .max(generation_id.map_or(0, |generation_id| generation_id.generation)),
            generation_id,
        }
    }

    /// Updates the record of the latest cluster generation in which this node held data, when the node moves from
    /// `from` to `to`.
    ///
    /// `from` is recorded only if `held` is true, meaning that the node had data in it. If the recorded generation has
    /// the same number as `to`, then `to` replaces it, because its data has been set aside (quarantined).
    pub(crate) fn record_generation_change(
        &self,
        (from, held): (ClusterGeneration, bool),
        to: ClusterGeneration,
    ) {
        let mut latest = self.latest_cluster_generation.lock();
        let generation = |latest: &Option<ClusterGeneration>| latest.map_or(0, |it| it.generation);
        if held && from.generation >= generation(&latest) {
            *latest = Some(from);
        }
        if to.generation == generation(&latest) {
            *latest = Some(to);
        }
    }

    /// A hello reply with only the fields that report the cluster generation whose data this member has lost. They are
    /// empty if the control group is initialized.
    pub(crate) fn hello_reply_reporting_lost_data(&self, is_initialized: bool) -> HelloReply {
        if is_initialized {
            return HelloReply::default();
        }
        let reached = self.last_generation_with_data();
        HelloReply {
            lost_generation: reached.generation,
            lost_lineage: reached.generation_id.map_or(0, ClusterGeneration::to_wire),
            ..HelloReply::default()
        }
    }

    /// Whether a reachable node cannot join `generation` because it has lost data of a later or competing one.
    pub(crate) fn has_peer_lost_newer_generation(&self, generation: ClusterGeneration) -> bool {
        self.generations_lost_by_peers()
            .any(|lost| lost.is_newer_or_conflicting(generation))
    }

    /// The highest cluster generation number whose data a reachable node has lost; 0 for none. That node joins no
    /// earlier generation.
    pub(crate) fn highest_generation_lost_by_peer(&self) -> u64 {
        let generations = self.generations_lost_by_peers().map(|lost| lost.generation);
        generations.max().unwrap_or_default()
    }

    /// For each other reachable node, the cluster generation whose data it reports as lost. Implausible reports are
    /// skipped.
    fn generations_lost_by_peers(&self) -> impl Iterator<Item = LastGenerationWithData> {
        let reachable = self.other_nodes().filter(|node| self.is_reachable(*node));
        let statuses = self.peer_status.lock();
        let lost =
            reachable.filter_map(|node| Some((node, statuses.get(&node)?.generation_of_lost_data)));
        let plausible =
            lost.filter(|(node, lost)| !self.is_implausible_generation(lost.generation, *node));
        let lost: Vec<_> = plausible.map(|(_, lost)| lost).collect();
        lost.into_iter()
    }
}

/// The latest cluster generation for which a node has held data.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct LastGenerationWithData {
    /// The highest cluster generation number for which the node has held data; 0 for none.
    pub(crate) generation: u64,
    /// The full ID of the latest cluster generation, if known.
    pub(crate) generation_id: Option<ClusterGeneration>,
}

impl LastGenerationWithData {
    /// Whether this generation is later than `other` or competes with it, and so may have commits that it lacks.
    pub(crate) fn is_newer_or_conflicting(self, other: ClusterGeneration) -> bool {
        let is_rival =
            |held: ClusterGeneration| held.generation == other.generation && held != other;
        self.generation > other.generation || self.generation_id.is_some_and(is_rival)
    }
}
