//! Configures tracked neighbours, passes their state to the state machine and reports changes.

use types::Instant;
use vrrp_machine::{Event as MachineEvent, PriorityPenalty};

use super::Driver;
use crate::event::Event;

impl Driver {
    pub(super) fn apply_neighbor_config(&mut self, now: Instant) {
        let wanted = self.requests.tracked_neighbors();
        if !std::sync::Arc::ptr_eq(&wanted, &self.neighbor_plans) {
            self.neighbors.reconfigure(&wanted, now);
            self.plan.neighbors = wanted.to_vec();
            self.links.set_timers(&self.plan);
            self.neighbor_plans = wanted;
        }
        self.update_tracking_penalty(now);
    }

    /// Polls the tracked neighbours and reports their changes. Received replies are processed before any timeout.
    pub(super) fn poll_neighbors(&mut self, now: Instant) {
        self.neighbors
            .set_simulating_failure(self.group.is_simulating_failure());
        let changes = self.neighbors.poll(&mut self.buffer, now);
        self.update_tracking_penalty(now);
        for change in changes {
            if let Some((device, silence)) = change.other_router_bfd_timeout {
                let there = self.members.iter().filter(|it| it.device() == device);
                for member in there.map(|member| member.id).collect::<Vec<_>>() {
                    self.dispatch(MachineEvent::RouterSilent(member, silence), now);
                }
            }
            self.emit_event(Event::Neighbor {
                address: change.address,
                reachability: change.reachability,
            });
        }
    }

    /// Recomputes the tracking penalty and passes any change to the state machine, so that the peer learns at once when
    /// a tracked neighbour misses a probe.
    fn update_tracking_penalty(&mut self, now: Instant) {
        let members = &self.members;
        let has_link = |device: &str| {
            let mut without = members.iter().filter(|member| !member.link_up);
            !without.any(|member| member.device() == device)
        };
        let penalty = self
            .neighbors
            .penalty(has_link)
            .saturating_add(self.requests.non_neighbor_priority_penalty())
            .saturating_add(PriorityPenalty {
                lost: self.link_checks.priority_penalty,
                ..PriorityPenalty::default()
            });
        if penalty != self.penalty {
            self.penalty = penalty;
            self.dispatch(MachineEvent::Tracked(penalty), now);
            self.next_status_at = now;
        }
    }
}
