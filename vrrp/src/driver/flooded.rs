//! Decides when the standby forwards the frames that a switch floods after the active node's port has gone down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use types::Instant;
use vrrp_machine::StateName;

use super::Driver;
use crate::plan::FloodedFrameForwarding;

impl Driver {
    /// Records that a message from the peer has arrived, and that the next one is due after `interval`.
    pub(super) fn reset_peer_overdue_deadline(&mut self, interval: Duration, now: Instant) {
        self.peer_overdue_at = Some(now + interval * 3 / 2);
    }

    pub(super) fn update_flood_forwarding(&mut self, now: Instant) {
        self.peer_overdue_at.take_if(|at| *at <= now);
        let is_wanted = match self.plan.settings.flooded_frame_forwarding {
            FloodedFrameForwarding::Never => false,
            FloodedFrameForwarding::Suspect => {
                self.peer_overdue_at.is_none() || self.watch.fast_detector.is_confirming()
            }
            FloodedFrameForwarding::Always => true,
        };
        // A peer that lacks a link may get the same frames over the fabric.
        let is_able = self.group.state_name() == StateName::Backup
            && self.peer.is_none_or(|peer| peer.links_down() == 0);
        self.outputs
            .forwards_flooded_frames
            .store(is_wanted && is_able, Ordering::Relaxed);
    }
}
