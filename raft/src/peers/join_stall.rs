//! Detects a node that runs the state group but does not become a voter.
//!
//! The leader then starts a new generation, which replaces the Raft instance on every member and keeps all sessions.

use std::time::Duration;

use proto::raft::HelloReply;
use types::Instant;

/// The time without progress after which a node's join of the state group counts as stalled.
const JOIN_STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How many times the join stall timeout may double, once per failed recovery.
const MAX_STALL_TIMEOUT_DOUBLINGS: u32 = 5;
/// The longest gap between a node's hello replies before it counts as unreachable and its join stall timer restarts.
const MAX_TIME_BETWEEN_HELLO_REPLIES: Duration = Duration::from_secs(2);

/// The time without progress after which a join counts as stalled, given `attempts` earlier recoveries.
pub(crate) fn stall_timeout(attempts: u32) -> Duration {
    JOIN_STALL_TIMEOUT * (1 << attempts.min(MAX_STALL_TIMEOUT_DOUBLINGS))
}

/// A node's progress in joining the state group, taken from its hello replies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct JoinProgress {
    generation: u64,
    /// The node's incarnation, and the bytes that it has received of a snapshot.
    progress: (u32, u64),
    unchanged_since: Instant,
    last_reply: Instant,
}

impl JoinProgress {
    /// Updates the `earlier` join progress from a hello reply. Returns `None` if the sender is not joining the state
    /// group.
    pub(crate) fn update(earlier: Option<Self>, reply: &HelloReply, now: Instant) -> Option<Self> {
        let progress = (reply.state_member, reply.state_snapshot_bytes);
        let same = earlier.filter(|it| {
            it.progress == progress && it.stalled_for(reply.generation, now).is_some()
        });
        (reply.state_member != 0 && !reply.state_voter).then_some(Self {
            generation: reply.generation,
            progress,
            unchanged_since: same.map_or(now, |it| it.unchanged_since),
            last_reply: now,
        })
    }

    /// How long the node's join of `generation` has made no progress; `None` if it is unreachable or joins another
    /// generation.
    pub(crate) fn stalled_for(self, generation: u64, now: Instant) -> Option<Duration> {
        (self.generation == generation && now - self.last_reply < MAX_TIME_BETWEEN_HELLO_REPLIES)
            .then(|| now - self.unchanged_since)
    }
}
