//! Invariant: the running configuration is a linearizable compare-and-set register.
//!
//! Each reply names the revision that the commit created or conflicted with, so the order is known.
//! Assigning each operation the earliest possible time finds a linearization if one exists, without
//! a general search.

use std::collections::BTreeMap;

use raft_state::{ControlCommand, ControlOutcome};

use super::{Invariant, Observation};
use crate::clock::Millis;
use crate::workload::{RequestId, RequestOutcome};

/// A configuration commit whose outcome is known, with its request and reply times.
#[derive(Clone, Copy, Debug)]
struct CompletedCommit {
    request: RequestId,
    requested_at: Millis,
    replied_at: Millis,
}

/// Checks that configuration commits are linearizable. Holds each commit under the revision that it created or
/// conflicted with.
#[derive(Debug, Default)]
pub(super) struct Linearizable {
    by_created_revision: BTreeMap<u64, CompletedCommit>,
    by_conflict_revision: BTreeMap<u64, Vec<CompletedCommit>>,
}

impl Linearizable {
    /// Assigns each commit a linearization point in revision order, or fails if none exists.
    fn check_order(&self) -> Result<(), String> {
        let last = self
            .by_created_revision
            .keys()
            .chain(self.by_conflict_revision.keys())
            .max();
        let mut now = Millis(0);
        for revision in 0..=last.copied().unwrap_or_default() {
            // A revision that no client was informed of may have been created at any time.
            now = match self.by_created_revision.get(&revision) {
                Some(operation) => linearization_point(now, *operation)?,
                None => now,
            };
            let mut latest = now;
            for operation in self
                .by_conflict_revision
                .get(&revision)
                .into_iter()
                .flatten()
            {
                latest = latest.max(linearization_point(now, *operation)?);
            }
            now = latest;
        }
        Ok(())
    }
}

fn linearization_point(earliest: Millis, operation: CompletedCommit) -> Result<Millis, String> {
    let moment = earliest.max(operation.requested_at);
    if moment <= operation.replied_at {
        return Ok(moment);
    }
    Err(format!(
        "request {} was answered at {}, and its effect is later than {earliest}",
        operation.request, operation.replied_at
    ))
}

impl Invariant for Linearizable {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let (request, reported, at) = match observation {
            Observation::Replied {
                request,
                outcome: reported,
                at,
            } => (request, reported, at),
            Observation::Ended(_) => return self.check_order(),
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => return Ok(()),
        };
        let (ControlCommand::SetConfig { base, .. }, RequestOutcome::Committed(outcome)) =
            (&request.command, reported)
        else {
            return Ok(());
        };
        let operation = CompletedCommit {
            request: request.id,
            requested_at: request.proposed_at,
            replied_at: *at,
        };
        if let ControlOutcome::ConfigSet { revision } = outcome {
            if revision.0 != base.0 + 1 {
                return Err(format!(
                    "request {} was based on {base} and made {revision}",
                    request.id
                ));
            }
            if let Some(other) = self.by_created_revision.insert(revision.0, operation) {
                let (one, other) = (other.request, request.id);
                return Err(format!("requests {one} and {other} both made {revision}"));
            }
        }
        if let ControlOutcome::ConfigStale { current, .. } = outcome {
            if current == base {
                return Err(format!(
                    "request {} conflicted with its own base",
                    request.id
                ));
            }
            self.by_conflict_revision
                .entry(current.0)
                .or_default()
                .push(operation);
        }
        Ok(())
    }
}
