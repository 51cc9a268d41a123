//! The consistency violations that the checker reports.

use crate::record::{Commit, Moment, Read};

/// A consistency violation found in a history.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Violation {
    /// One revision was observed with two different texts, so a commit was lost or invented.
    #[error("revision {revision} has two different texts: {:016x} and {:016x}", digests[0], digests[1])]
    ConflictingTexts {
        /// The revision number.
        revision: u64,
        /// The digests of the two texts.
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
        "history is not linearizable: after {explained} of {of} calls, at revision \
         {revision}, no order explains {commit:?}"
    )]
    NotLinearizable {
        /// The length of the longest linearizable prefix.
        explained: usize,
        /// The total number of commits with a reply.
        of: usize,
        /// The newest revision after the longest linearizable prefix.
        revision: u64,
        /// The commit that had to take effect next but could not.
        commit: Option<Commit>,
    },
    /// A read returned a version that was never proposed.
    #[error("read returned a value that was never proposed: {read:?}")]
    ReadNeverProposed {
        /// The offending read.
        read: Read,
    },
    /// A read returned a version before that version was proposed.
    #[error("value was read before its proposal at {asked:?}: {read:?}")]
    ReadBeforeProposal {
        /// The offending read.
        read: Read,
        /// When the client sent the commit.
        asked: Moment,
    },
    /// A node returned an older revision than in an earlier read.
    #[error("reads on one node are not monotonic: {before:?}, then {read:?}")]
    NonMonotonicRead {
        /// The earlier read.
        before: Read,
        /// The later read.
        read: Read,
    },
}
