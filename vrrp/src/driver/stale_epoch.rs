//! Distinguishes epochs of the peer's previous run from the epoch of a peer that is active but sends no heartbeats.
//!
//! An Active node overrides a recorded epoch of a silent peer by claiming a higher one. A peer that is active does the
//! same in reply, so an epoch that is recorded after the override proves that the peer is active. An epoch that is
//! recorded before it proves nothing: the log of a restarted peer can hold several, which are applied one by one.

use std::time::Duration;

use types::Instant;

/// How long after a recorded override a higher epoch counts as the reply of an active peer.
const PEER_REPLY_WINDOW: Duration = Duration::from_secs(30);

/// This node's latest override of a peer's epoch that it took as stale.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum EpochOverride {
    #[default]
    None,
    /// This node has claimed a higher epoch, which the control group has not recorded yet.
    Claimed,
    /// The control group recorded this node's higher epoch at this time.
    Recorded(Instant),
}

impl EpochOverride {
    /// Notes that the control group has recorded an epoch of this node.
    pub(super) fn on_own_epoch_recorded(&mut self, now: Instant) {
        if matches!(self, Self::Claimed) {
            *self = Self::Recorded(now);
        }
    }

    /// Decides whether to override a higher epoch of a silent peer. Returns `false` if the epoch is the peer's reply.
    pub(super) fn try_override(&mut self, now: Instant) -> bool {
        if matches!(*self, Self::Recorded(at) if now - at <= PEER_REPLY_WINDOW) {
            return false;
        }
        *self = Self::Claimed;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_epochs_in_the_log_of_a_restarted_peer_are_overridden() {
        let (mut state, now) = (EpochOverride::default(), Instant::default());
        state.on_own_epoch_recorded(now);
        assert!(state.try_override(now));
        assert!(state.try_override(now + Duration::from_millis(6)));
    }

    #[test]
    fn peer_epoch_recorded_soon_after_an_override_is_not_overridden() {
        let (mut state, now) = (EpochOverride::default(), Instant::default());
        assert!(state.try_override(now));
        state.on_own_epoch_recorded(now);
        assert!(!state.try_override(now + PEER_REPLY_WINDOW));
        assert!(state.try_override(now + PEER_REPLY_WINDOW * 2));
    }
}
