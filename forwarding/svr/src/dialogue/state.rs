//! Handshake states and the retry counter.

use core::time::Duration;

use types::Instant;

use super::Note;

/// After so many questions without an answer a session is called lost. It is kept, and the asking goes on.
const TRIES: u8 = 3;

/// Where a session stands.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum State {
    /// The initiator's packets carry the context: the session is new, or on new waypoints.
    Opening,
    /// The same, and it is said without a packet too: the responder may be the only one that has any.
    Moving(Tries),
    /// The responder's do.
    Answering,
    /// None does.
    Active,
    /// Nothing has come from the peer for long.
    Suspect,
    /// It is asked whether it knows the session.
    Probing(Tries),
    /// It does not, and is told.
    Resync(Tries),
    /// The responder's path is down, and only the initiator can choose another.
    Stranded,
    /// The initiator has chosen another, and needs the numbers of a segment to go there.
    Left,
}

/// Questions without an answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Tries {
    pub(super) since: Instant,
    pub(super) next: Instant,
    pub(super) count: u8,
}

impl State {
    /// The name operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Answering => "answering",
            Self::Active => "active",
            Self::Suspect => "suspect",
            Self::Probing(tries) | Self::Resync(tries) | Self::Moving(tries)
                if tries.are_over() =>
            {
                "lost"
            }
            Self::Moving(_) => "moving",
            Self::Probing(_) => "probing",
            Self::Resync(_) => "resync",
            Self::Stranded | Self::Left => "stranded",
        }
    }
}

impl Tries {
    pub(super) fn first(now: Instant, wait: Duration) -> Self {
        Self {
            since: now,
            next: now + wait,
            count: 1,
        }
    }

    pub(super) fn again(&mut self, next: Instant) -> Option<Note> {
        self.next = next;
        self.count = self.count.saturating_add(1);
        (self.count == TRIES + 1).then_some(Note::Lost)
    }

    const fn are_over(self) -> bool {
        self.count > TRIES
    }
}
