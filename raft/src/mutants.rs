//! Planted bugs that the simulator must detect. A test enables one for its thread.
//!
//! Only builds with the `mutants` feature contain them; the simulator's tests enable that feature.

use std::cell::Cell;

/// A deliberate bug that the simulator must detect.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    /// Injected bug: entries are acknowledged before they are synced to disk.
    AppendBeforeSync,
    /// Injected bug: a vote is granted before it is synced to disk.
    VoteBeforeSync,
    /// Injected bug: a node that restarts with an empty log reuses its previous Raft node ID.
    OldMemberId,
    /// Injected bug: every node initializes the state group's new log, not only the designated one.
    EveryNodeBootstraps,
    /// Injected bug: a NAT port block claim is granted again although an earlier attempt succeeded.
    PortBlockGrantedTwice,
    /// Injected bug: the active role is granted even for an outdated epoch.
    EpochUnchecked,
    /// Injected bug: a configuration is committed even if its base revision is outdated.
    BaseRevisionUnchecked,
    /// Injected bug: a proposal that got no reply is reported as failed instead of unknown.
    UnknownAsFailed,
    /// Injected bug: the witness receives entries with their payload.
    WitnessGetsPayload,
    /// Injected bug: the witness receives an entry before any node has stored it.
    WitnessReceivesFirst,
    /// Injected bug: the proposer of a committed batch drops it before it is applied locally.
    UnappliedBatchDropped,
    /// Injected bug: a store that was restored from a backup is treated as current.
    RestoredStoreTrusted,
    /// Injected bug: a node that gives up its log discards its own commits instead of sending them to the other node.
    QuarantineDropped,
    /// Injected bug: configuration entries that no other node has are deleted when the log is purged.
    UnreplicatedCommitsPurged,
    /// Injected bug: after a state group restart, a node replicates only its own sessions again, not a failed node's.
    PeerSessionsNotRepublished,
    /// Injected bug: session removals are not replicated again after the state group restarts with an empty log.
    RemovalsNotRepublished,
    /// Injected bug: a commit is reported as stale although another node, which could force quorum, still holds its
    /// first attempt.
    UncommittedTailIgnored,
}

thread_local! {
    static ENABLED_MUTANT: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// Enables `mutant` for the members on this thread; `None` disables it.
pub fn enable_mutant(mutant: Option<Mutant>) {
    ENABLED_MUTANT.set(mutant);
}

pub(crate) fn is_enabled(mutant: Mutant) -> bool {
    ENABLED_MUTANT.get() == Some(mutant)
}
