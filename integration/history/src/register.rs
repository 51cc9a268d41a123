//! The sequential model: a compare-and-set register whose revision each commit increments.

use std::collections::BTreeMap;

use crate::linearize::Model;
use crate::record::CommitReply;

/// A compare-and-set commit and its observed outcome.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Operation {
    /// The revision that the commit is based on.
    pub base_revision: u64,
    /// The digest of the committed text.
    pub digest: u64,
    /// The reply that the client received.
    pub outcome: CommitReply,
}

/// A compare-and-set register whose state is the newest revision. Holds the observed digest of each revision.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CasRegister {
    digests_by_revision: BTreeMap<u64, u64>,
}

impl CasRegister {
    /// Creates a register from the observed digest of each revision.
    pub const fn new(digests_by_revision: BTreeMap<u64, u64>) -> Self {
        Self {
            digests_by_revision,
        }
    }

    pub(crate) const fn digests_by_revision(&self) -> &BTreeMap<u64, u64> {
        &self.digests_by_revision
    }
}

impl Model for CasRegister {
    type State = u64;
    type Operation = Operation;

    fn step(&self, newest: &u64, operation: &Operation) -> Option<u64> {
        let next = newest.checked_add(1)?;
        let applies = operation.base_revision == *newest;
        let possible = match operation.outcome {
            CommitReply::Committed(revision) => applies && revision == next,
            CommitReply::Stale(revision) => !applies && revision == *newest,
            // If the next revision was observed with another digest, this commit did not create it.
            CommitReply::Unknown => {
                applies
                    && self
                        .digests_by_revision
                        .get(&next)
                        .is_none_or(|digest| *digest == operation.digest)
            }
        };
        let after = if applies { next } else { *newest };
        possible.then_some(after)
    }
}
