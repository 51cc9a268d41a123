//! Invariant: no group stops on any member, even on a full disk.

use super::{Invariant, Observation};

/// Checks that no Raft group stops on a running member.
#[derive(Debug, Default)]
pub(super) struct RaftGroupsKeepRunning;

impl Invariant for RaftGroupsKeepRunning {
    fn name(&self) -> &'static str {
        "keeps_running"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Stopped { member, reason } => {
                Err(format!("a group ended on member {member}: {reason}"))
            }
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Ended(_) => Ok(()),
        }
    }
}
