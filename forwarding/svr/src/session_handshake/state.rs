//! Handshake states and the retry counter.

use core::time::Duration;

use types::Instant;

use super::HealthEvent;

/// A session is reported as lost after this many requests without a reply. It is kept, and retries continue.
const ATTEMPTS_BEFORE_SESSION_LOST: u8 = 3;

/// The state of an SVR session's metadata handshake.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum State {
    /// The initiator's packets carry the context, because the session is new or has new waypoints.
    Opening,
    /// The session has new waypoints. The initiator sends its context in data packets and also in packets of its own,
    /// because only the responder may have traffic.
    Moving(RetryState),
    /// The responder has accepted the session, and its packets carry its context until the handshake completes.
    Answering,
    /// The handshake is complete, and packets carry no metadata.
    Active,
    /// Nothing was received from the peer within the inactivity timeout.
    Suspect,
    /// Health checks are being sent to test whether the peer still has the session.
    Probing(RetryState),
    /// The peer has lost the session, and the context is being sent again.
    Resync(RetryState),
    /// The responder's path is down, and only the initiator can choose another.
    ResponderPathDown,
    /// The initiator has chosen another path, and needs a TCP segment's sequence numbers to move the session there.
    AwaitingMove,
}

/// The retry state of a request that has had no reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RetryState {
    pub(super) started_at: Instant,
    pub(super) next_retry_at: Instant,
    pub(super) attempts: u8,
}

impl State {
    /// The state's name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Answering => "answering",
            Self::Active => "active",
            Self::Suspect => "suspect",
            Self::Probing(tries) | Self::Resync(tries) | Self::Moving(tries)
                if tries.is_exhausted() =>
            {
                "lost"
            }
            Self::Moving(_) => "moving",
            Self::Probing(_) => "probing",
            Self::Resync(_) => "resync",
            Self::ResponderPathDown | Self::AwaitingMove => "stranded",
        }
    }
}

impl RetryState {
    pub(super) fn first_attempt(now: Instant, wait: Duration) -> Self {
        Self {
            started_at: now,
            next_retry_at: now + wait,
            attempts: 1,
        }
    }

    pub(super) fn record_retry(&mut self, next: Instant) -> Option<HealthEvent> {
        self.next_retry_at = next;
        self.attempts = self.attempts.saturating_add(1);
        (self.attempts == ATTEMPTS_BEFORE_SESSION_LOST + 1).then_some(HealthEvent::Lost)
    }

    const fn is_exhausted(self) -> bool {
        self.attempts > ATTEMPTS_BEFORE_SESSION_LOST
    }
}
