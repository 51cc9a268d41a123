//! Invariant: a session change applied by a node's current incarnation is never rolled back.
//!
//! Whatever happens to its owner, the session ends up at that version or a later one, and a deleted
//! session stays deleted.

use std::collections::BTreeMap;

use raft::MemberKind;
use raft::test_support::AppliedContent;
use raft_state::{NameInterner, StateCommand, VersionedEncoding};
use types::{NodeId, SessionChange, SessionId};

use super::{AppliedState, FinalMemberState, Invariant, Observation};

/// The newest change of each session.
type NewestChangeBySession = BTreeMap<SessionId, SessionChange>;

/// Checks that no applied session change is rolled back. Holds each node's incarnation and the changes that it applied.
#[derive(Debug, Default)]
pub(super) struct NoSessionRollback(BTreeMap<NodeId, (u32, NewestChangeBySession)>);

impl NoSessionRollback {
    fn record_applied(
        &mut self,
        node: NodeId,
        incarnation: u32,
        bytes: &[u8],
    ) -> Result<(), String> {
        let command = StateCommand::decode(bytes).map_err(|error| error.to_string())?;
        let StateCommand::Batch(batch) = command else {
            return Ok(());
        };
        let (of, known) = self.0.entry(node).or_default();
        if *of != incarnation {
            *of = incarnation;
            known.clear();
        }
        let mut names = NameInterner::default();
        let changes = batch.sessions.iter();
        for change in changes.filter_map(|change| change.unpack(&mut names)) {
            let newest = known.entry(change.id()).or_insert_with(|| change.clone());
            if newest.epoch_and_version() < change.epoch_and_version() {
                *newest = change;
            }
        }
        Ok(())
    }

    fn check_final_state(&self, node: &FinalMemberState) -> Result<(), String> {
        let Some((_, known)) = self
            .0
            .get(&node.id)
            .filter(|(incarnation, _)| *incarnation == node.incarnation)
        else {
            return Ok(());
        };
        for (id, change) in known {
            let rank = match change {
                // The session may have been deleted since; runs are short enough that its tombstone remains.
                SessionChange::Put(_) => node.state_group_replica.session_version(*id),
                SessionChange::Remove { .. } => node.state_group_replica.live_session_version(*id),
            };
            let is_there = match change {
                SessionChange::Put(_) => rank >= Some(change.epoch_and_version()),
                SessionChange::Remove { .. } => {
                    rank.is_none_or(|rank| rank > change.epoch_and_version())
                }
            };
            if !is_there {
                return Err(format!(
                    "node {} had applied {change:?}, and ends with {rank:?}",
                    node.id
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for NoSessionRollback {
    fn name(&self) -> &'static str {
        "nothing_forgotten"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                member,
                incarnation,
                kind: MemberKind::Node,
                content: AppliedContent::Command(bytes),
                state: AppliedState::State(_),
                ..
            } => self.record_applied(*member, *incarnation, bytes),
            Observation::Ended(end) => end
                .nodes()
                .try_for_each(|node| self.check_final_state(node)),
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
