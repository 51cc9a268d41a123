//! Detects a node that runs the state group but does not become a voter.
//!
//! The leader then starts a new generation, which replaces the Raft instance on every member and keeps all sessions.

use std::time::Duration;

use proto::raft::HelloReply;
use types::Instant;

/// A join that makes no progress for this long has stalled.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout doubles with each failed recovery, up to this many times.
const MAX_DOUBLINGS: u32 = 5;
/// After a longer gap between hello replies, the node was unreachable and the measurement restarts.
const MAX_GAP: Duration = Duration::from_secs(2);

/// The time limit of a join after `attempts` recoveries.
pub(crate) fn timeout(attempts: u32) -> Duration {
    TIMEOUT * (1 << attempts.min(MAX_DOUBLINGS))
}

/// A join in progress, as the node's hello replies show it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Joining {
    generation: u64,
    /// The node's incarnation, and the bytes that it has received of a snapshot.
    progress: (u32, u64),
    unchanged_since: Instant,
    last_reply: Instant,
}

impl Joining {
    /// `None` if the sender of `answer` is not joining.
    pub(crate) fn update(earlier: Option<Self>, answer: &HelloReply, now: Instant) -> Option<Self> {
        let progress = (answer.state_member, answer.state_snapshot_bytes);
        let same = earlier.filter(|it| {
            it.progress == progress && it.stalled_for(answer.generation, now).is_some()
        });
        (answer.state_member != 0 && !answer.state_voter).then_some(Self {
            generation: answer.generation,
            progress,
            unchanged_since: same.map_or(now, |it| it.unchanged_since),
            last_reply: now,
        })
    }

    /// The time without progress, if the node is reachable and joins `generation`.
    pub(crate) fn stalled_for(self, generation: u64, now: Instant) -> Option<Duration> {
        (self.generation == generation && now - self.last_reply < MAX_GAP)
            .then(|| now - self.unchanged_since)
    }
}
