//! Invariant: at each log position, all members apply the same entry and reach the same state.

use std::collections::BTreeMap;

use raft::test_support::{AppliedContent, LogLocation};
use raft::{GroupName, MemberKind};
use raft_state::Checksum;

use super::{AppliedState, Invariant, Observation};

/// The term, entry and resulting state observed at one log position.
#[derive(Debug)]
struct ObservedEntry {
    term: u64,
    /// A hash of the applied entry. `None` for a snapshot, and for a command on the witness, which has no payload.
    content_hash: Option<u64>,
    /// The checksum of a node's state after the entry.
    checksum: Option<Checksum>,
}

/// Checks that all members apply the same entry and reach the same state at each log position.
#[derive(Debug, Default)]
pub(super) struct LogMatching {
    entries: BTreeMap<(GroupName, u64, u64), ObservedEntry>,
}

fn content_hash(content: &AppliedContent, kind: MemberKind) -> Option<u64> {
    match (content, kind) {
        (AppliedContent::RaftInternal, MemberKind::Node | MemberKind::Witness) => Some(0),
        (AppliedContent::Command(bytes), MemberKind::Node) => {
            let fold =
                |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            Some(bytes.iter().fold(0xcbf2_9ce4_8422_2325, fold))
        }
        (AppliedContent::Command(_), MemberKind::Witness)
        | (AppliedContent::Snapshot, MemberKind::Node | MemberKind::Witness) => None,
    }
}

impl LogMatching {
    fn record_or_compare(
        &mut self,
        position: LogLocation,
        new: ObservedEntry,
    ) -> Result<(), String> {
        let key = (position.group, position.generation, position.index);
        let Some(known) = self.entries.get_mut(&key) else {
            self.entries.insert(key, new);
            return Ok(());
        };
        let differ = |what: &str| Err(format!("{what} differs at {position:?}"));
        if known.term != new.term {
            return differ("the term");
        }
        if known.content_hash.is_some()
            && new.content_hash.is_some()
            && known.content_hash != new.content_hash
        {
            return differ("the entry");
        }
        if known.checksum.is_some() && new.checksum.is_some() && known.checksum != new.checksum {
            return differ("the state");
        }
        known.content_hash = known.content_hash.or(new.content_hash);
        known.checksum = known.checksum.or(new.checksum);
        Ok(())
    }
}

impl Invariant for LogMatching {
    fn name(&self) -> &'static str {
        "log_matching"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                kind,
                position,
                content,
                state,
                ..
            } => {
                let checksum = match (kind, state) {
                    (MemberKind::Node, AppliedState::Control(state)) => Some(state.checksum()),
                    (MemberKind::Node, AppliedState::State(sessions)) => Some(sessions.checksum),
                    (MemberKind::Witness, AppliedState::Control(_) | AppliedState::State(_)) => {
                        None
                    }
                };
                let new = ObservedEntry {
                    term: position.term,
                    content_hash: content_hash(content, *kind),
                    checksum,
                };
                self.record_or_compare(*position, new)
            }
            Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. }
            | Observation::Ended(_) => Ok(()),
        }
    }
}
