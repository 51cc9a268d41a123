//! Decides whether the local session table is complete enough to reset unknown connections.
//!
//! After a takeover, a session's record may still be in transit, or beyond a partition that has just healed. A reset
//! would end that connection, whereas a silent drop only causes a retransmission. The node therefore resets only after
//! it has been active, connected to the state group and up to date for [`SESSION_TABLE_COMPLETE_DELAY`] without interruption.

use core::time::Duration;

use types::{Instant, SessionSyncState};

/// How long the node must be active and up to date before its table counts as complete. A returning member learns of
/// the leader from the first heartbeat, but only later how much it has missed.
pub const SESSION_TABLE_COMPLETE_DELAY: Duration = Duration::from_secs(2);

/// Whether this node has a peer, and whether its heartbeats arrive.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PeerReachability {
    /// The cluster has one node, so there is no peer.
    NoPeer,
    /// The peer's heartbeats arrive on no HA link.
    Unreachable,
    /// The peer's heartbeats arrive on at least one HA link.
    Reachable,
}

/// The inputs that decide whether the local session table is complete.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionSyncInputs {
    /// The reachability of the peer, which may have sessions that this node lacks.
    pub peer: PeerReachability,
    /// Whether this node holds the active role and forwards traffic.
    pub is_active: bool,
    /// Whether the state group has a leader and everything committed is applied here.
    pub is_session_log_applied: bool,
}

/// Tracks how long the node has been active and in sync.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncStateTracker {
    /// Whether this node has a peer, or had one and its session table has not been complete since.
    had_peer: bool,
    in_sync_since: Option<Instant>,
}

impl SyncStateTracker {
    /// Updates the tracker with `facts`, and returns the sync state at `now`.
    pub fn update(&mut self, facts: SessionSyncInputs, now: Instant) -> SessionSyncState {
        let sync_state = self.sync_state_with_peer(facts, now);
        if facts.peer != PeerReachability::NoPeer {
            self.had_peer = true;
            return sync_state;
        }
        // Sessions from a removed peer may still be in transit.
        self.had_peer &= sync_state != SessionSyncState::Complete;
        if self.had_peer {
            sync_state
        } else {
            SessionSyncState::Complete
        }
    }

    /// Computes whether the session table is complete, assuming that there is a peer. The timer also runs on a single
    /// node, because a peer that joins later has no sessions that this node lacks.
    fn sync_state_with_peer(&mut self, facts: SessionSyncInputs, now: Instant) -> SessionSyncState {
        if !facts.is_active || !facts.is_session_log_applied {
            self.in_sync_since = None;
            return if facts.peer == PeerReachability::Reachable || facts.is_session_log_applied {
                SessionSyncState::CatchingUp
            } else {
                SessionSyncState::Severed
            };
        }
        let since = *self.in_sync_since.get_or_insert(now);
        if now - since < SESSION_TABLE_COMPLETE_DELAY {
            SessionSyncState::CatchingUp
        } else {
            SessionSyncState::Complete
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_SYNC: SessionSyncInputs = SessionSyncInputs {
        peer: PeerReachability::Reachable,
        is_active: true,
        is_session_log_applied: true,
    };

    fn at_second(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    #[test]
    fn single_node_session_table_counts_as_complete_immediately() {
        let alone = SessionSyncInputs {
            peer: PeerReachability::NoPeer,
            is_session_log_applied: false,
            ..IN_SYNC
        };
        assert_eq!(
            SyncStateTracker::default().update(alone, at_second(0)),
            SessionSyncState::Complete
        );
    }

    #[test]
    fn session_table_stays_complete_when_a_peer_joins() {
        let mut tracker = SyncStateTracker::default();
        let alone = SessionSyncInputs {
            peer: PeerReachability::NoPeer,
            ..IN_SYNC
        };
        tracker.update(alone, at_second(0));
        assert_eq!(
            tracker.update(alone, at_second(5)),
            SessionSyncState::Complete
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(6)),
            SessionSyncState::Complete
        );
    }

    #[test]
    fn session_table_becomes_and_stays_complete_after_the_peer_is_removed() {
        let mut tracker = SyncStateTracker::default();
        let standby = SessionSyncInputs {
            is_active: false,
            ..IN_SYNC
        };
        tracker.update(standby, at_second(0));
        // The active node was removed, and this one takes over.
        let alone = SessionSyncInputs {
            peer: PeerReachability::NoPeer,
            ..IN_SYNC
        };
        assert_eq!(
            tracker.update(alone, at_second(1)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(alone, at_second(3)),
            SessionSyncState::Complete
        );
        let without_state = SessionSyncInputs {
            is_session_log_applied: false,
            ..alone
        };
        assert_eq!(
            tracker.update(without_state, at_second(4)),
            SessionSyncState::Complete
        );
    }

    #[test]
    fn session_table_counts_as_complete_only_two_seconds_after_a_takeover() {
        let mut tracker = SyncStateTracker::default();
        let standby = SessionSyncInputs {
            is_active: false,
            ..IN_SYNC
        };
        assert_eq!(
            tracker.update(standby, at_second(0)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(10)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(11)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(12)),
            SessionSyncState::Complete
        );
    }

    #[test]
    fn healed_partition_restarts_the_wait_until_the_session_table_is_complete() {
        let mut tracker = SyncStateTracker::default();
        tracker.update(IN_SYNC, at_second(0));
        assert_eq!(
            tracker.update(IN_SYNC, at_second(2)),
            SessionSyncState::Complete
        );
        let cut_off = SessionSyncInputs {
            peer: PeerReachability::Unreachable,
            is_session_log_applied: false,
            ..IN_SYNC
        };
        assert_eq!(
            tracker.update(cut_off, at_second(3)),
            SessionSyncState::Severed
        );
        let received = SessionSyncInputs {
            is_session_log_applied: false,
            ..IN_SYNC
        };
        assert_eq!(
            tracker.update(received, at_second(9)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(10)),
            SessionSyncState::CatchingUp
        );
        assert_eq!(
            tracker.update(IN_SYNC, at_second(12)),
            SessionSyncState::Complete
        );
    }

    #[test]
    fn session_table_counts_as_complete_with_a_dead_peer_and_a_quorum() {
        let mut tracker = SyncStateTracker::default();
        // The witness and this node are a quorum.
        let with_witness = SessionSyncInputs {
            peer: PeerReachability::Unreachable,
            ..IN_SYNC
        };
        tracker.update(with_witness, at_second(0));
        assert_eq!(
            tracker.update(with_witness, at_second(2)),
            SessionSyncState::Complete
        );
    }
}
