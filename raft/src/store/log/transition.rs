//! Rewrites the store when its lineage ends.
//!
//! A forced quorum starts a new lineage from all local data. Stepping down leaves an empty log in
//! the winning lineage. Each is one batch, so a crash leaves either the old store or the new one.

use std::collections::BTreeSet;
use std::io;

use openraft::EntryPayload;
use raft_state::{
    ConfigRecord, ControlCommand, ControlLineage, ControlState, Incarnation, Survival, Versioned,
};
use serde::{Deserialize, Serialize};
use types::{Edition, NodeId, Revision};

use super::{
    Change, Key, Log, LogId, LogStore, Recovered, SnapshotMeta, StoredSnapshot, Unshared, delete,
    encode, encode_snapshot,
};
use crate::error::StoreError;
use crate::group::{ControlGroup, MemberId, Membership, StoredMembership, Vote};
use crate::store::KvStore;
use crate::store::layout::{encode_log_id, encode_vote};

type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;

/// The data that a node retains from a losing lineage.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Quarantined {
    pub(crate) lineage: ControlLineage,
    /// A [`ControlState`], encoded with its version.
    state: Vec<u8>,
    /// Configurations that its history had forgotten and its log had not.
    pub(crate) earlier: Vec<ConfigRecord>,
    /// Checksums of the candidates that the winner has been given: an operator may have dropped them since.
    pub(crate) settled: BTreeSet<u64>,
}

impl Quarantined {
    /// The state; what cannot be read stays where it is, for a version that can.
    pub(crate) fn state(&self) -> Option<ControlState> {
        ControlState::decode(&self.state).ok()
    }

    /// Bytes that holding it again takes: the state, and what is in its history once more.
    pub(crate) fn bytes(&self) -> usize {
        let earlier = self.earlier.iter().map(|record| record.text.len());
        earlier.sum::<usize>() + 2 * self.state.len()
    }
}

/// What makes a disk hold that this is all that is still kept aside.
pub(crate) fn note_aside(aside: &[Quarantined]) -> io::Result<Change> {
    if aside.is_empty() {
        return Ok(Change::Delete(Key::Aside));
    }
    Ok(Change::Put(Key::Aside, encode(&aside)?))
}

/// Configurations that lineages that lost have left in a control group's `store`: none where nothing waits to be handed
/// over.
pub fn kept_aside(store: &impl KvStore) -> Result<Vec<ConfigRecord>, StoreError> {
    let aside: Option<Vec<Quarantined>> = super::read(store, Key::Aside)?;
    let mut kept = Vec::new();
    for aside in aside.unwrap_or_default() {
        if let Some(state) = aside.state() {
            kept.extend(state.history().iter().cloned());
            let candidates = state.candidates().iter();
            kept.extend(candidates.map(|(_, candidate)| candidate.record.clone()));
        }
        kept.extend(aside.earlier);
    }
    Ok(kept)
}

impl Recovered<ControlGroup> {
    /// What is known to have been agreed on before anything runs. A node that has given way and not
    /// caught up since goes on with what it had.
    pub(crate) fn agreed(&self) -> ControlState {
        let upto = self.log.committed.map(|committed| committed.index());
        let lost = self.aside.last().filter(|_| self.snapshot.is_none());
        lost.and_then(Quarantined::state)
            .unwrap_or_else(|| state_upto(self.snapshot.as_ref(), &self.log, upto))
    }

    /// Whether the member of `node` that the store belongs to could agree on something with itself.
    pub(crate) fn decides_alone(&self, node: NodeId) -> bool {
        let Some(incarnation) = self.founded else {
            return false;
        };
        let me = MemberId { node, incarnation }.to_u64();
        let of_snapshot = self
            .snapshot
            .as_ref()
            .map(|(meta, _)| &meta.last_membership);
        let mut of_log = self
            .log
            .entries
            .values()
            .filter_map(|entry| match &entry.payload {
                EntryPayload::Membership(membership) => Some(membership),
                EntryPayload::Blank | EntryPayload::Normal(_) => None,
            });
        let of_snapshot = of_snapshot.map(openraft::StoredMembership::membership);
        let newest = of_log.next_back().or(of_snapshot);
        newest.is_some_and(|membership| membership.voter_ids().eq([me]))
    }

    /// Prepares the stored vote for the new incarnation `me`. `isolated`: this is a node, and no other node answered.
    ///
    /// Terms continue from the stored vote, so a restored store could reuse the log IDs of entries committed since the
    /// backup. A sole voter or an isolated node cannot rule that out, and uses its unique incarnation number as the
    /// term. The vote is synced before other members see it.
    pub(crate) fn begin(
        &mut self,
        store: &mut impl KvStore,
        me: MemberId,
        isolated: bool,
    ) -> Result<(), StoreError> {
        let unsure = self.decides_alone(me.node) || isolated;
        let (Some(vote), Some(incarnation)) = (&mut self.log.vote, self.founded) else {
            return Ok(());
        };
        let term = me.incarnation.0.into();
        if !unsure || vote.leader_id.term >= term {
            return Ok(());
        }
        let node = me.node;
        *vote = Vote::<ControlGroup>::new(term, (MemberId { node, incarnation }).to_u64());
        let written = encode_vote(vote).map_err(|error| store.damaged(error.to_string()))?;
        store.write_at_start(&[Change::Put(Key::Vote, written)])?;
        store.sync()
    }

    /// The last entry that is here, agreed on or not.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let covered = self
            .snapshot
            .as_ref()
            .and_then(|(meta, _)| meta.last_log_id);
        let last = self.log.entries.keys().next_back().copied();
        last.max(covered.max(self.log.purged).map(|last| last.index()))
    }

    /// Where in the log that is. What was kept of a lineage that lost is older than anything.
    pub(crate) fn edition(&self) -> Edition {
        let covered = self
            .snapshot
            .as_ref()
            .and_then(|(meta, _)| meta.last_log_id);
        let last = covered.max(self.log.committed);
        match (self.lineage, last) {
            (Some(lineage), Some(last)) => Edition {
                generation: lineage.generation,
                index: last.index(),
            },
            (None, _) | (_, None) => Edition::default(),
        }
    }
}

/// The snapshot's state with the entries behind it, up to an index.
fn state_upto(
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

/// Everything that an instance held when it ended.
pub(crate) struct Held {
    snapshot: Option<StoredSnapshot<ControlGroup>>,
    log: Log<ControlGroup>,
    /// Where entries are on the disk that what was taken back stands in the place of; `None` if nothing was.
    replaced: Option<Vec<u64>>,
}

/// The batch to write and the store's resulting content.
pub(crate) type Transition = (Vec<Change>, Recovered<ControlGroup>);

impl Held {
    /// Takes it from an instance that has ended.
    pub(crate) fn of(
        snapshot: Option<StoredSnapshot<ControlGroup>>,
        log: &LogStore<ControlGroup>,
    ) -> Self {
        Self {
            snapshot,
            log: log.log.read().clone(),
            replaced: None,
        }
    }

    /// What was kept aside, held again in place of everything that came after it: by a node that gave way
    /// to another one, is no member there yet, and is to go on without it. `None` if it cannot be read.
    pub(crate) fn taken_back(self, aside: &Quarantined) -> Option<Self> {
        use openraft::vote::RaftLeaderIdExt;
        let state = aside.state()?;
        // The history forgets its beginning while others are added, and there is no log behind it here.
        let history = state.history().iter();
        let commits: Vec<_> = aside.earlier.iter().chain(history).cloned().collect();
        // Where the log stood that was kept aside means nothing in a lineage that begins here. What counts
        // is that there is a beginning, below every vote.
        let index = u64::try_from(commits.len()).ok()?.saturating_add(1);
        let beginning = LogId::<ControlGroup>::new(LeaderId::new_committed(0, 0), index);
        let meta = SnapshotMeta::<ControlGroup> {
            last_log_id: Some(beginning),
            last_membership: StoredMembership::<ControlGroup>::default(),
        };
        Some(Self {
            snapshot: Some((meta, state)),
            replaced: Some(self.log.indexes().collect()),
            log: Log {
                purged: Some(beginning),
                vote: self.log.vote,
                unshared: Unshared::of(&commits),
                ..Log::default()
            },
        })
    }

    /// The state with the whole tail of the log, committed or not: somebody may have been told that it
    /// is.
    pub(crate) fn state(&self) -> ControlState {
        state_upto(self.snapshot.as_ref(), &self.log, Some(u64::MAX))
    }

    /// What the log holds of configurations that `state` has forgotten.
    fn earlier(&self, state: &ControlState) -> Vec<ConfigRecord> {
        raft_state::forgotten(self.log.commands(), state.history())
    }

    /// The last revision that is known to be agreed on, and so in every later state of the lineage. The
    /// tail of the log may hold others, of which the lineage knows nothing if it goes on elsewhere. Of what
    /// was taken back only the beginning is known to be anybody else's.
    pub(crate) fn agreed_revision(&self) -> Revision {
        if self.replaced.is_some() {
            let state = self.state();
            let begun = state.survivals().iter().next_back();
            return begun.map_or_else(Revision::default, |survival| survival.revision);
        }
        let upto = self.log.committed.map(|committed| committed.index());
        state_upto(self.snapshot.as_ref(), &self.log, upto).revision()
    }

    /// Whether there is nothing that anybody could miss.
    pub(crate) fn is_empty(&self) -> bool {
        self.last().is_none()
    }

    /// The last entry, in the log or in the snapshot.
    fn last(&self) -> Option<LogId<ControlGroup>> {
        let covered = self
            .snapshot
            .as_ref()
            .and_then(|(meta, _)| meta.last_log_id);
        self.log.last().max(covered)
    }

    /// A new beginning of `member` alone. `None` if nothing was ever agreed on that could go on.
    pub(crate) fn refounded(
        &self,
        member: MemberId,
        life: Incarnation,
        survival: &Survival,
        aside: Vec<Quarantined>,
    ) -> io::Result<Option<Transition>> {
        let Some(last) = self.last() else {
            return Ok(None);
        };
        let mut state = self.state();
        // Part of the beginning itself: no crash can part them.
        state.apply(&ControlCommand::Survived(survival.clone()));
        // The other node may go on, too, and neither may ever take part again in the state group that
        // both were in: they would forget what they have said in it.
        let generation = state.lineage().map_or(0, |lineage| lineage.generation);
        state.apply(&ControlCommand::FormState {
            generation: generation.saturating_add(1),
            founder: member.node,
            incarnation: life,
        });
        let alone = Membership::new_with_defaults(vec![BTreeSet::from([member.to_u64()])], []);
        let meta = SnapshotMeta::<ControlGroup> {
            last_log_id: Some(last),
            last_membership: StoredMembership::<ControlGroup>::new(Some(last), alone),
        };
        let mut log = self.log.clone();
        let mut changes = log.forget(last.index());
        log.unshared.goes_on_after(last.index());
        if let Some(replaced) = &self.replaced {
            changes.extend(replaced.iter().copied().map(delete));
            changes.extend(log.unshared.changes()?);
            changes.push(note_aside(&aside)?);
        }
        changes.extend([
            Change::Put(Key::Lineage, encode(&survival.lineage)?),
            Change::Put(
                Key::Snapshot,
                encode_snapshot::<ControlGroup>(&meta, &state)?,
            ),
            Change::Put(Key::Purged, encode_log_id(last)?),
            Change::Delete(Key::Committed),
        ]);
        let recovered = Recovered {
            log: Log {
                purged: Some(last),
                vote: log.vote,
                unshared: log.unshared,
                ..Log::default()
            },
            snapshot: Some((meta, state)),
            founded: Some(member.incarnation),
            lineage: Some(survival.lineage),
            aside,
        };
        Ok(Some((changes, recovered)))
    }

    /// An empty place for `member` in the lineage `to`, with everything that was held in `from` beside it.
    pub(crate) fn emptied(
        &self,
        member: MemberId,
        from: Option<ControlLineage>,
        to: ControlLineage,
        mut aside: Vec<Quarantined>,
    ) -> io::Result<Transition> {
        let mut changes = self.without_entries();
        if let Some(lineage) = from {
            let state = self.state();
            aside.push(Quarantined {
                lineage,
                earlier: self.earlier(&state),
                settled: BTreeSet::new(),
                state: state.encode().map_err(io::Error::other)?,
            });
            changes.push(note_aside(&aside)?);
        }
        changes.push(Change::Put(Key::Founded, encode(&member.incarnation)?));
        changes.push(Change::Put(Key::Lineage, encode(&to)?));
        let gone = [Key::Vote, Key::Committed, Key::Purged, Key::Snapshot];
        changes.extend(gone.map(Change::Delete));
        let recovered = Recovered {
            log: Log::default(),
            snapshot: None,
            founded: Some(member.incarnation),
            lineage: Some(to),
            aside,
        };
        Ok((changes, recovered))
    }

    fn without_entries(&self) -> Vec<Change> {
        self.log.indexes().map(delete).collect()
    }
}

#[cfg(test)]
mod tests;
