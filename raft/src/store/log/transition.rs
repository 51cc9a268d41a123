//! Rewrites the store when its cluster generation ends.
//!
//! A forced quorum starts a new generation from all local data. Stepping down leaves an empty log in the winning
//! generation. Each is one batch, so a crash leaves either the old store or the new one.

use std::collections::BTreeSet;
use std::io;

use openraft::EntryPayload;
use raft_state::{
    ClusterGeneration, ConfigRecord, ControlCommand, ControlState, ForcedQuorum, Incarnation,
    VersionedEncoding,
};
use serde::{Deserialize, Serialize};
use types::{MembershipVersion, NodeId, Revision};

use super::{
    Log, LogId, LogStore, SnapshotMeta, StoreChange, StoreContent, StoreKey, StoredSnapshot,
    UnreplicatedCommits, encode, encode_snapshot, entry_deletion_change, snapshot_last_log_id,
};
use crate::error::StoreError;
use crate::group::{ControlGroup, MemberId, Membership, StoredMembership, Vote};
use crate::store::KvStore;
use crate::store::layout::{encode_log_id, encode_vote};

type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;

/// The data that a node keeps from a control group log (cluster generation) that it gave up for the other node's.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct QuarantinedGeneration {
    pub(crate) cluster_generation: ClusterGeneration,
    /// A [`ControlState`], encoded with its version.
    state: Vec<u8>,
    /// Configurations that had dropped out of the state's history but were still in the log.
    pub(crate) evicted_configs: Vec<ConfigRecord>,
    /// The checksums of the configurations that were already copied to the current Raft log for an operator's review.
    /// They are not copied again, because the operator may have deleted them.
    pub(crate) handed_over: BTreeSet<u64>,
}

impl QuarantinedGeneration {
    /// Decodes the quarantined state; `None` if this build cannot, in which case the data stays for a build that can.
    pub(crate) fn decode_state(&self) -> Option<ControlState> {
        ControlState::decode(&self.state).ok()
    }

    /// The disk space in bytes needed to restore this quarantined data: the evicted configurations, the state, and its
    /// history again as log entries.
    pub(crate) fn disk_bytes_needed_to_restore(&self) -> usize {
        let earlier = self.evicted_configs.iter().map(|record| record.text.len());
        earlier.sum::<usize>() + 2 * self.state.len()
    }
}

/// The store change that replaces the quarantine record with `quarantine`, or deletes it if that is empty.
pub(crate) fn quarantine_record_change(
    quarantine: &[QuarantinedGeneration],
) -> io::Result<StoreChange> {
    if quarantine.is_empty() {
        return Ok(StoreChange::Delete(StoreKey::Quarantine));
    }
    Ok(StoreChange::Put(StoreKey::Quarantine, encode(&quarantine)?))
}

/// The configurations in `store` that come from a given-up Raft log, and are not yet committed to the current one.
pub fn quarantined_configurations(store: &impl KvStore) -> Result<Vec<ConfigRecord>, StoreError> {
    let quarantine: Option<Vec<QuarantinedGeneration>> =
        super::read_record(store, StoreKey::Quarantine)?;
    let mut kept = Vec::new();
    for quarantine in quarantine.unwrap_or_default() {
        if let Some(state) = quarantine.decode_state() {
            kept.extend(state.history().iter().cloned());
            let candidates = state.candidates().iter();
            kept.extend(candidates.map(|(_, candidate)| candidate.record.clone()));
        }
        kept.extend(quarantine.evicted_configs);
    }
    Ok(kept)
}

impl StoreContent<ControlGroup> {
    /// The committed control state according to the store. If the node has given up its Raft log for the peer's and has
    /// not caught up yet, this is the state that it set aside (quarantined) from the old log.
    pub(crate) fn committed_state(&self) -> ControlState {
        let upto = self.log.committed.map(|committed| committed.index());
        let lost = self
            .quarantined_generations
            .last()
            .filter(|_| self.snapshot.is_none());
        lost.and_then(QuarantinedGeneration::decode_state)
            .unwrap_or_else(|| state_at_index(self.snapshot.as_ref(), &self.log, upto))
    }

    /// Whether `node`, with the incarnation that initialized this store, is the sole voter of the latest membership.
    pub(crate) fn is_sole_voter(&self, node: NodeId) -> bool {
        let Some(incarnation) = self.initialized_by else {
            return false;
        };
        let local_id = MemberId { node, incarnation }.to_u64();
        let snapshot = self.snapshot.as_ref();
        let of_snapshot = snapshot.map(|(meta, _)| meta.last_membership.membership());
        let entries = self.log.entries.values();
        let mut of_log = entries.filter_map(|entry| match &entry.payload {
            EntryPayload::Membership(membership) => Some(membership),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        });
        let newest = of_log.next_back().or(of_snapshot);
        newest.is_some_and(|membership| membership.voter_ids().eq([local_id]))
    }

    /// Raises the term of the stored vote to the incarnation number of `local_id`, if this node is the sole voter or is
    /// `isolated` (no other node replied at startup).
    ///
    /// Terms continue from the stored vote, so a restored store could reuse the log IDs of entries committed since the
    /// backup. Such a node cannot rule that out, and its incarnation number is unique. The vote is synced before other
    /// members see it.
    pub(crate) fn raise_term_if_sole_voter_or_isolated(
        &mut self,
        store: &mut impl KvStore,
        local_id: MemberId,
        isolated: bool,
    ) -> Result<(), StoreError> {
        let unsure = self.is_sole_voter(local_id.node) || isolated;
        let (Some(vote), Some(incarnation)) = (&mut self.log.vote, self.initialized_by) else {
            return Ok(());
        };
        let term = local_id.incarnation.0.into();
        if !unsure || vote.leader_id.term >= term {
            return Ok(());
        }
        let node = local_id.node;
        *vote = Vote::<ControlGroup>::new(term, (MemberId { node, incarnation }).to_u64());
        let written = encode_vote(vote).map_err(|error| store.damaged_error(error.to_string()))?;
        store.write_using_reserved_space(&[StoreChange::Put(StoreKey::Vote, written)])?;
        store.sync()
    }

    /// The last log index in the store, committed or not, including the snapshot.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let covered = snapshot_last_log_id::<ControlGroup>(self.snapshot.as_ref());
        let last = self.log.entries.keys().next_back().copied();
        last.max(covered.max(self.log.purged).map(|last| last.index()))
    }

    /// The cluster generation and log index of the committed state. Quarantined state gets the lowest version.
    pub(crate) fn membership_version(&self) -> MembershipVersion {
        let covered = snapshot_last_log_id::<ControlGroup>(self.snapshot.as_ref());
        let last = covered.max(self.log.committed);
        match (self.cluster_generation, last) {
            (Some(cluster_generation), Some(last)) => MembershipVersion {
                generation: cluster_generation.generation,
                index: last.index(),
            },
            (None, _) | (_, None) => MembershipVersion::default(),
        }
    }
}

/// The state after applying the entries of `log` up to the index `upto` to `snapshot`.
fn state_at_index(
    snapshot: Option<&StoredSnapshot<ControlGroup>>,
    log: &Log<ControlGroup>,
    upto: Option<u64>,
) -> ControlState {
    let (covered, mut state) = match snapshot {
        Some((meta, state)) => (meta.last_log_id.map(|id| id.index()), state.clone()),
        None => (None, ControlState::default()),
    };
    for (index, entry) in &log.entries {
        if Some(*index) <= covered || Some(*index) > upto {
            continue;
        }
        match &entry.payload {
            EntryPayload::Normal(command) => drop(state.apply(command)),
            EntryPayload::Blank | EntryPayload::Membership(_) => {}
        }
    }
    state
}

/// The log and snapshot of a control group instance that has been shut down.
pub(crate) struct StoppedInstanceData {
    snapshot: Option<StoredSnapshot<ControlGroup>>,
    log: Log<ControlGroup>,
    /// The indexes of the stored log entries to delete because quarantined data was restored in their place; `None` if
    /// none was restored.
    replaced_indexes: Option<Vec<u64>>,
}

/// A change of cluster generation in the store: the batch to write, and the resulting content.
pub(crate) type GenerationTransition = (Vec<StoreChange>, StoreContent<ControlGroup>);

impl StoppedInstanceData {
    pub(crate) fn capture(
        snapshot: Option<StoredSnapshot<ControlGroup>>,
        log: &LogStore<ControlGroup>,
    ) -> Self {
        Self {
            snapshot,
            log: log.log.read().clone(),
            replaced_indexes: None,
        }
    }

    /// Replaces this log and snapshot with the data that was set aside (`quarantined`) when the node gave up its
    /// earlier Raft log. This is needed to force quorum on a node that is not yet a voter in the log that won. Returns
    /// `None` if the data cannot be decoded.
    pub(crate) fn restore_quarantined(self, quarantined: &QuarantinedGeneration) -> Option<Self> {
        use openraft::vote::RaftLeaderIdExt;
        let state = quarantined.decode_state()?;
        // Keep the history as retained entries too: new commits evict its oldest records, and no log holds them.
        let mut commits = quarantined.evicted_configs.clone();
        commits.extend(state.history().iter().cloned());
        // The quarantined log's position is meaningless in the new generation. Any initial log ID below every vote will
        // do.
        let index = u64::try_from(commits.len()).ok()?.saturating_add(1);
        let initial_id = LogId::<ControlGroup>::new(LeaderId::new_committed(0, 0), index);
        let meta = SnapshotMeta::<ControlGroup> {
            last_log_id: Some(initial_id),
            last_membership: StoredMembership::<ControlGroup>::default(),
        };
        Some(Self {
            snapshot: Some((meta, state)),
            replaced_indexes: Some(self.log.indexes().collect()),
            log: Log {
                purged: Some(initial_id),
                vote: self.log.vote,
                unreplicated: UnreplicatedCommits::from_configs(&commits),
                ..Log::default()
            },
        })
    }

    /// The control state after applying the whole log, including uncommitted entries, which a client may have seen
    /// reported as committed.
    pub(crate) fn state_including_uncommitted(&self) -> ControlState {
        state_at_index(self.snapshot.as_ref(), &self.log, Some(u64::MAX))
    }

    /// The last configuration revision that is known to be committed, and that every later state of this cluster
    /// generation therefore contains.
    ///
    /// If the data was restored from quarantine, this is the revision at its last forced quorum, because other nodes
    /// may lack the later ones.
    pub(crate) fn committed_revision(&self) -> Revision {
        if self.replaced_indexes.is_some() {
            let state = self.state_including_uncommitted();
            let last_forced = state.forced_quorums().iter().next_back();
            return last_forced.map_or_else(Revision::default, |last| last.revision);
        }
        let upto = self.log.committed.map(|committed| committed.index());
        state_at_index(self.snapshot.as_ref(), &self.log, upto).revision()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last_log_id().is_none()
    }

    /// The last entry, in the log or in the snapshot.
    fn last_log_id(&self) -> Option<LogId<ControlGroup>> {
        let covered = snapshot_last_log_id::<ControlGroup>(self.snapshot.as_ref());
        self.log.last_log_id().max(covered)
    }

    /// The store changes and resulting content for a forced quorum: a new cluster generation with `member` as the sole
    /// voter. Returns `None` if there is no data to continue with.
    pub(crate) fn forced_quorum_transition(
        &self,
        member: MemberId,
        incarnation: Incarnation,
        forced_quorum: &ForcedQuorum,
        quarantined_generations: Vec<QuarantinedGeneration>,
    ) -> io::Result<Option<GenerationTransition>> {
        let Some(last) = self.last_log_id() else {
            return Ok(None);
        };
        let mut state = self.state_including_uncommitted();
        // Record the forced quorum in the initial snapshot, so that a crash cannot separate the two.
        state.apply(&ControlCommand::RecordForcedQuorum(forced_quorum.clone()));
        // Start a new state generation. The other node may force quorum too, and neither may rejoin the old one, whose
        // log they would have lost.
        let generation = state.state_generation().map_or(0, |it| it.generation);
        state.apply(&ControlCommand::StartStateGeneration {
            generation: generation.saturating_add(1),
            bootstrap_node: member.node,
            incarnation,
        });
        let alone = Membership::new_with_defaults(vec![BTreeSet::from([member.to_u64()])], []);
        let meta = SnapshotMeta::<ControlGroup> {
            last_log_id: Some(last),
            last_membership: StoredMembership::<ControlGroup>::new(Some(last), alone),
        };
        let mut log = self.log.clone();
        let mut changes = log.purge_up_to(last.index());
        log.unreplicated.mark_unreplicated_after(last.index());
        if let Some(replaced) = &self.replaced_indexes {
            changes.extend(replaced.iter().copied().map(entry_deletion_change));
            changes.extend(log.unreplicated.store_changes()?);
            changes.push(quarantine_record_change(&quarantined_generations)?);
        }
        let cluster_generation = encode(&forced_quorum.cluster_generation)?;
        let snapshot = encode_snapshot::<ControlGroup>(&meta, &state)?;
        changes.extend([
            StoreChange::Put(StoreKey::ClusterGeneration, cluster_generation),
            StoreChange::Put(StoreKey::Snapshot, snapshot),
            StoreChange::Put(StoreKey::Purged, encode_log_id(last)?),
            StoreChange::Delete(StoreKey::Committed),
        ]);
        let recovered = StoreContent {
            log: Log {
                purged: Some(last),
                vote: log.vote,
                unreplicated: log.unreplicated,
                ..Log::default()
            },
            snapshot: Some((meta, state)),
            initialized_by: Some(member.incarnation),
            cluster_generation: Some(forced_quorum.cluster_generation),
            quarantined_generations,
        };
        Ok(Some((changes, recovered)))
    }

    /// The store changes and resulting content for stepping down: an empty log for `member` in the cluster generation
    /// `to`. If `from` is set, the current data is quarantined under it.
    pub(crate) fn step_down_transition(
        &self,
        member: MemberId,
        from: Option<ClusterGeneration>,
        to: ClusterGeneration,
        mut quarantined_generations: Vec<QuarantinedGeneration>,
    ) -> io::Result<GenerationTransition> {
        let mut changes: Vec<_> = self.log.indexes().map(entry_deletion_change).collect();
        if let Some(cluster_generation) = from {
            let state = self.state_including_uncommitted();
            quarantined_generations.push(QuarantinedGeneration {
                cluster_generation,
                evicted_configs: raft_state::recover_evicted_configs(
                    self.log.commands(),
                    state.history(),
                ),
                handed_over: BTreeSet::new(),
                state: state.encode().map_err(io::Error::other)?,
            });
            changes.push(quarantine_record_change(&quarantined_generations)?);
        }
        let owner = encode(&member.incarnation)?;
        changes.push(StoreChange::Put(StoreKey::OwnerIncarnation, owner));
        changes.push(StoreChange::Put(StoreKey::ClusterGeneration, encode(&to)?));
        let gone = [
            StoreKey::Vote,
            StoreKey::Committed,
            StoreKey::Purged,
            StoreKey::Snapshot,
        ];
        changes.extend(gone.map(StoreChange::Delete));
        let recovered = StoreContent {
            log: Log::default(),
            snapshot: None,
            initialized_by: Some(member.incarnation),
            cluster_generation: Some(to),
            quarantined_generations,
        };
        Ok((changes, recovered))
    }
}

#[cfg(test)]
mod tests;
