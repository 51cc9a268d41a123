//! Handles requests from other threads.

use std::sync::atomic::{AtomicBool, Ordering};

use types::{Epoch, Instant};
use vrrp_machine::{Event as MachineEvent, StateName};

use super::Driver;

impl Driver {
    pub(super) fn handle_requests(&mut self, now: Instant) {
        let take = |flag: &AtomicBool| flag.swap(false, Ordering::AcqRel);
        let seen = self.requests.highest_epoch_recorded_in_raft();
        if seen > self.seen_epoch {
            self.seen_epoch = seen;
            self.on_epoch_recorded_in_raft(seen, now);
        }
        if let Some(epoch) = self.requests.take_other_groups_epoch() {
            self.dispatch(MachineEvent::OtherGroupsEpoch(epoch), now);
        }
        let in_maintenance = self.requests.in_maintenance();
        if in_maintenance != self.in_maintenance {
            self.in_maintenance = in_maintenance;
            self.dispatch(MachineEvent::Maintenance(in_maintenance), now);
            self.next_status_at = now;
        }
        if let Some(reason) = self.requests.take_role_release_request() {
            self.dispatch(MachineEvent::Release(reason), now);
        }
        if take(&self.requests.simulate_node_failure) {
            self.dispatch(MachineEvent::PlayDead, now);
            self.next_status_at = now;
            if self.group.is_simulating_failure() {
                for member in &mut self.members {
                    member.announcer.stop();
                }
            }
        }
        if let Some(interface) = self.requests.take_injected_fault() {
            self.inject_fault(interface, now);
        }
        if take(&self.requests.active_role_requested_back) {
            self.dispatch(MachineEvent::Recall, now);
        }
        if take(&self.requests.announcement_requested) && self.is_advertising() {
            for member in self.members.iter_mut().filter(|member| member.link_up) {
                member.announcer.start(now);
            }
        }
        if self.plan.links.is_empty() {
            self.plan.links.clone_from(&self.requests.ha_links.load());
            if let Err(error) = self.links.add(&self.plan.links) {
                tracing::error!(%error, "cannot open the HA link to the new peer; correct it in node.toml and restart");
            }
        }
        self.links.set_expected_peer(self.requests.expected_peer());
        if self.requests.expected_peer().is_some() != self.is_paired {
            self.is_paired = !self.is_paired;
            self.dispatch(MachineEvent::Paired(self.is_paired), now);
        }
        if let Some(peer) = self.requests.take_serving_peer() {
            self.dispatch(MachineEvent::PeerServes(peer), now);
        }
        if take(&self.requests.has_had_traffic) {
            self.dispatch(MachineEvent::SecondWithTraffic, now);
        }
        self.apply_neighbor_config(now);
        self.apply_changed_settings(now);
    }

    /// Passes an epoch from the control group's Raft log to the state machine, marked as stale if the peer appears to
    /// be down. That is needed because a starting peer joins Raft before it opens its heartbeat sockets, and its log
    /// may hold an epoch of its previous run.
    fn on_epoch_recorded_in_raft(&mut self, seen: Epoch, now: Instant) {
        if seen == self.group.highest_epoch() && seen.owner() == Some(self.plan.node) {
            self.epoch_override.on_own_epoch_recorded(now);
        }
        let is_past = self.is_advertising()
            && seen > self.group.highest_epoch()
            && self.peer.is_none()
            && (self.links.is_peer_port_unreachable()
                || self
                    .links
                    .status()
                    .iter()
                    .all(|it| it.heartbeats_received == 0))
            && self.epoch_override.try_override(now);
        if is_past {
            self.dispatch(MachineEvent::PastEpoch(seen), now);
        } else {
            self.dispatch(MachineEvent::SeenEpoch(seen), now);
        }
    }

    /// Whether this node advertises the virtual addresses: it is Active and is not simulating a failure.
    pub(super) fn is_advertising(&self) -> bool {
        self.group.state_name() == StateName::Active && !self.group.is_simulating_failure()
    }
}
