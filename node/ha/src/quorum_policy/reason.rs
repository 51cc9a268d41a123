//! The force-quorum decision and the reasons for deferring it.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::Name;

/// Whether a node forces a quorum, or why it does not.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum QuorumDecision {
    /// The control group has a quorum.
    HasQuorum,
    /// There is no quorum, and these reasons prevent forcing one yet.
    Waiting(Vec<WaitReason>),
    /// There is no quorum, and the policy waits for the peer's return or for an operator.
    Frozen,
    /// All checks show that the peer is down, so this node forces a quorum.
    Forcing,
}

impl QuorumDecision {
    /// The decision's name in command output.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::HasQuorum => "settled",
            Self::Waiting(_) => "waiting",
            Self::Frozen => "frozen",
            Self::Forcing => "surviving",
        }
    }

    /// Whether both decisions are equal, ignoring the remaining times.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        let (Self::Waiting(ours), Self::Waiting(theirs)) = (self, other) else {
            return self == other;
        };
        ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(a, b)| a.is_equivalent(b))
    }
}

impl fmt::Display for QuorumDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Why a node does not force quorum yet.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum WaitReason {
    /// The loss of quorum may be only a leader election.
    Election {
        /// The time left until an election is ruled out.
        left: Duration,
    },
    /// Messages from the peer still arrive.
    PeerReachable {
        /// The HA link or shared interface on which the peer's messages arrive.
        on: Name,
    },
    /// The peer has not been silent for long enough.
    Hold {
        /// How much longer the peer must stay silent before a quorum is forced.
        left: Duration,
    },
    /// No tie-breaker replies, so this node may be the isolated one.
    NoTieBreaker,
}

impl WaitReason {
    fn is_equivalent(&self, other: &Self) -> bool {
        matches!(
            (self, other),
            (Self::Election { .. }, Self::Election { .. }) | (Self::Hold { .. }, Self::Hold { .. })
        ) || self == other
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Election { left } => {
                let ms = left.as_millis();
                write!(f, "an election may be under way for {ms} ms")
            }
            Self::PeerReachable { on } => write!(f, "the peer is heard on {on}"),
            Self::Hold { left } => {
                let ms = left.as_millis();
                write!(f, "the peer must stay silent for {ms} ms more")
            }
            Self::NoTieBreaker => f.write_str("no anchor answers: this node may be isolated"),
        }
    }
}
