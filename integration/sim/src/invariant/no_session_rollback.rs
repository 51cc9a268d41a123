//! Invariant: a session change applied by a node's current incarnation is never rolled back.
//!
//! Whatever happens to its owner, the session ends up at that version or a later one, and a deleted
//! session stays deleted.

use std::collections::BTreeMap;

use raft::MemberKind;
use raft::seam::Content;
use raft_state::{Names, StateCommand, Versioned};
use types::{NodeId, SessionChange, SessionId};

use super::{Applied, Final, Invariant, Observation};

/// The newest change of each session.
type Known = BTreeMap<SessionId, SessionChange>;

/// What each node has applied, and in which life.
#[derive(Debug, Default)]
pub(super) struct NoSessionRollback(BTreeMap<NodeId, (u32, Known)>);

impl NoSessionRollback {
    fn applied(&mut self, node: NodeId, life: u32, bytes: &[u8]) -> Result<(), String> {
        let command = StateCommand::decode(bytes).map_err(|error| error.to_string())?;
        let StateCommand::Batch(batch) = command else {
            return Ok(());
        };
        let (of, known) = self.0.entry(node).or_default();
        if *of != life {
            *of = life;
            known.clear();
        }
        let mut names = Names::default();
        let changes = batch.sessions.iter();
        for change in changes.filter_map(|change| change.unpack(&mut names)) {
            let newest = known.entry(change.id()).or_insert_with(|| change.clone());
            if newest.rank() < change.rank() {
                *newest = change;
            }
        }
        Ok(())
    }

    fn ended(&self, node: &Final) -> Result<(), String> {
        let Some((_, known)) = self.0.get(&node.id).filter(|(life, _)| *life == node.life) else {
            return Ok(());
        };
        for (id, change) in known {
            let rank = match change {
                // It may have ended since, which is known as well: runs are short.
                SessionChange::Put(_) => node.state.rank(*id),
                SessionChange::Remove { .. } => node.state.living_rank(*id),
            };
            let is_there = match change {
                SessionChange::Put(_) => rank >= Some(change.rank()),
                SessionChange::Remove { .. } => rank.is_none_or(|rank| rank > change.rank()),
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

    fn see(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                member,
                life,
                kind: MemberKind::Node,
                content: Content::Command(bytes),
                state: Applied::State(_),
                ..
            } => self.applied(*member, *life, bytes),
            Observation::Ended(end) => end.nodes().try_for_each(|node| self.ended(node)),
            Observation::Applied { .. }
            | Observation::Asked(_)
            | Observation::Told { .. }
            | Observation::Carried { .. }
            | Observation::Aged(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
