//! Handles requests from other threads.

use std::time::Duration;

use types::{Epoch, Instant};
use vrrp_machine::{Event as MachineEvent, StateName};

use super::Driver;

/// A second higher epoch within this time proves that the peer is active.
const PAST_EPOCH_HOLD: Duration = Duration::from_secs(30);

impl Driver {
    pub(super) fn take_orders(&mut self, now: Instant) {
        let seen = self.orders.seen_epoch();
        if seen > self.seen_epoch {
            self.seen_epoch = seen;
            self.follow_recorded_epoch(seen, now);
        }
        if let Some(epoch) = self.orders.take_other_groups_epoch() {
            self.give(MachineEvent::OtherGroupsEpoch(epoch), now);
        }
        let in_maintenance = self.orders.in_maintenance();
        if in_maintenance != self.in_maintenance {
            self.in_maintenance = in_maintenance;
            self.give(MachineEvent::Maintenance(in_maintenance), now);
            self.next_status_at = now;
        }
        if let Some(reason) = self.orders.take_release() {
            self.give(MachineEvent::Release(reason), now);
        }
        if self.orders.take_play_dead() {
            self.give(MachineEvent::PlayDead, now);
            self.next_status_at = now;
            if self.group.is_silent() {
                for member in &mut self.members {
                    member.announcer.stop();
                }
            }
        }
        if let Some(interface) = self.orders.take_injected_fault() {
            self.inject_fault(interface, now);
        }
        if self.orders.take_recall() {
            self.give(MachineEvent::Recall, now);
        }
        if self.orders.take_announce() && self.speaks() {
            for member in self.members.iter_mut().filter(|member| member.link_up) {
                member.announcer.start(now);
            }
        }
        self.links.expect_peer(self.orders.peer());
        if self.orders.peer().is_some() != self.is_paired {
            self.is_paired = !self.is_paired;
            self.give(MachineEvent::Paired(self.is_paired), now);
        }
        self.follow_neighbors(now);
        self.follow_settings(now);
    }

    /// A starting peer joins Raft before it opens its heartbeat sockets, and its log may hold an epoch of its previous run.
    fn follow_recorded_epoch(&mut self, seen: Epoch, now: Instant) {
        let is_past = self.speaks()
            && seen > self.group.highest_epoch()
            && self.peer.is_none()
            && (self.links.is_refused() || self.links.status().iter().all(|it| it.received == 0))
            && self
                .past_epoch_at
                .is_none_or(|at| now - at > PAST_EPOCH_HOLD);
        if is_past {
            self.past_epoch_at = Some(now);
            self.give(MachineEvent::PastEpoch(seen), now);
        } else {
            self.give(MachineEvent::SeenEpoch(seen), now);
        }
    }

    /// Whether neighbours hear from this node where the virtual addresses are.
    pub(super) fn speaks(&self) -> bool {
        self.group.state_name() == StateName::Active && !self.group.is_silent()
    }
}
