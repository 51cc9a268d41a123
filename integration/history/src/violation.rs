//! The consistency violations that the checker reports.

use crate::record::{Commit, Read, Timestamp};

/// A consistency violation found in a history.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Violation {
    /// One revision was observed with two different texts, so a commit was lost or invented.
    #[error("revision {revision} has two different texts: {:016x} and {:016x}", digests[0], digests[1])]
    ConflictingTexts {
        /// The revision number.
        revision: u64,
        /// The digests of the two different texts that were observed for the revision.
        digests: [u64; 2],
    },
    /// A revision that a client observed is missing from a node's final state.
    #[error("acknowledged revision {revision} is lost: node {node} ends with {final_revision}")]
    LostRevision {
        /// The newest revision that any client observed.
        revision: u64,
        /// The ID of the node that lacks the revision.
        node: u8,
        /// The node's final revision.
        final_revision: u64,
    },
    /// No order of the commits is consistent with their replies.
    #[error(
        "history is not linearizable: after {linearized_count} of {completed_count} calls, at revision \
         {revision}, no order explains {commit:?}"
    )]
    NotLinearizable {
        /// The length of the longest linearizable prefix.
        linearized_count: usize,
        /// The total number of commits with a reply.
        completed_count: usize,
        /// The newest revision after the longest linearizable prefix.
        revision: u64,
        /// The commit that had to take effect next but could not.
        commit: Option<Commit>,
    },
    /// A read returned a version that was never proposed.
    #[error("read returned a value that was never proposed: {read:?}")]
    ReadNeverProposed {
        /// The read that returned the version that was never proposed.
        read: Read,
    },
    /// A read returned a version before that version was proposed.
    #[error("value was read before its proposal at {proposed_at:?}: {read:?}")]
    ReadBeforeProposal {
        /// The read that returned the version too early.
        read: Read,
        /// When the client sent the commit that proposed the version.
        proposed_at: Timestamp,
    },
    /// A node returned an older revision than in an earlier read.
    #[error("reads on one node are not monotonic: {before:?}, then {read:?}")]
    NonMonotonicRead {
        /// The earlier read, which returned the newer revision.
        before: Read,
        /// The later read, which returned the older revision.
        read: Read,
    },
}
