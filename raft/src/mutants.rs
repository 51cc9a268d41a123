//! Planted bugs that the simulator must detect. A test selects one for its thread.
//!
//! Only builds with the `mutants` feature contain them; the simulator's tests enable it.

use std::cell::Cell;

/// A mistake that somebody could make.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    /// Entries are acknowledged before they are on the disk.
    AppendBeforeSync,
    /// A vote is given before it is on the disk.
    VoteBeforeSync,
    /// A node that returns with an empty log takes part as the member that it was.
    OldMemberId,
    /// Every node founds a generation of the state group, whoever was to do it.
    TwoFounders,
    /// A claim of port blocks is granted although an earlier one was.
    ClaimIgnoresHeld,
    /// A role is taken whatever epoch it was claimed under.
    EpochUnchecked,
    /// A configuration replaces one that it was not based on.
    BaseUnchecked,
    /// A proposal without an answer is called failed.
    UnknownAsFailed,
    /// The witness is sent what is agreed on.
    ToldWitness,
    /// The witness hears of an entry at once, whoever else has it.
    WitnessToldFirst,
    /// What was answered for is forgotten before it was applied here.
    AnsweredForgotten,
    /// Whoever has an older disk goes on as if nobody had gone on without it.
    OlderDiskBelieved,
    /// Who gives way forgets what only it has.
    AsideForgotten,
    /// What no other node has is forgotten with the log that it was in.
    UnsharedForgotten,
    /// A new generation is told of its founder's own sessions alone, and not of those of a node that died.
    OthersForgotten,
    /// A new generation is not told what has ended.
    EndsForgotten,
    /// A commit is called stale although a node that may go on alone still has its first try.
    TailsForgotten,
}

thread_local! {
    static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// From now on members on this thread make that mistake, or none.
pub fn choose(mutant: Option<Mutant>) {
    CHOSEN.set(mutant);
}

/// Whether members on this thread make that mistake.
pub(crate) fn is(mutant: Mutant) -> bool {
    CHOSEN.get() == Some(mutant)
}
