//! Planted bugs that the simulator must detect. A test selects one for its thread.
//!
//! Only builds with the `mutants` feature contain them; the simulator's tests enable it.

use std::cell::Cell;

/// A deliberate bug that the simulator must detect.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    /// Entries are acknowledged before they are synced to disk.
    AppendBeforeSync,
    /// A vote is granted before it is synced to disk.
    VoteBeforeSync,
    /// A node that restarts with an empty log reuses its previous Raft node ID.
    OldMemberId,
    /// Every node bootstraps a new state generation, not only the designated one.
    EveryNodeBootstraps,
    /// A port block claim is granted again although an earlier attempt succeeded.
    ClaimIgnoresHeld,
    /// The active role is granted even for an outdated epoch.
    EpochUnchecked,
    /// A configuration is committed even if its base revision is outdated.
    BaseUnchecked,
    /// A proposal that got no reply is reported as failed instead of unknown.
    UnknownAsFailed,
    /// The witness receives entries with their payload.
    WitnessGetsPayload,
    /// The witness receives an entry before any node has it safely.
    WitnessReceivesFirst,
    /// A committed batch is dropped by its publisher before it is applied locally.
    UnappliedBatchDropped,
    /// A store that was restored from a backup is treated as current.
    RestoredStoreTrusted,
    /// A node that steps down discards its quarantined data instead of handing it over.
    QuarantineDropped,
    /// Configuration entries that no other node has are deleted when the log is purged.
    UnreplicatedCommitsPurged,
    /// A node republishes only its own sessions to a new state generation, and not those of a failed node.
    PeerSessionsNotRepublished,
    /// Session removals are not republished to a new state generation.
    RemovalsNotRepublished,
    /// A commit is reported as stale although another node, which could force quorum, still holds its first attempt.
    UncommittedTailIgnored,
}

thread_local! {
    static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// Enables `mutant` for the members on this thread; `None` disables it.
pub fn choose(mutant: Option<Mutant>) {
    CHOSEN.set(mutant);
}

/// Whether `mutant` is enabled on this thread.
pub(crate) fn is_enabled(mutant: Mutant) -> bool {
    CHOSEN.get() == Some(mutant)
}
