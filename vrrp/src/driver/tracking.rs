//! Configures tracked neighbours, passes their state to the state machine and reports changes.

use types::Instant;
use vrrp_machine::{Event as MachineEvent, PriorityPenalty};

use super::Driver;
use crate::event::Event;

impl Driver {
    /// The configuration may name others than before.
    pub(super) fn follow_neighbors(&mut self, now: Instant) {
        let wanted = self.orders.neighbors();
        if !std::sync::Arc::ptr_eq(&wanted, &self.tracked) {
            self.neighbors.follow(&wanted, now);
            self.plan.neighbors = wanted.to_vec();
            self.links.set_timers(&self.plan);
            self.tracked = wanted;
        }
        self.weigh_neighbors(now);
    }

    /// Whatever has arrived is heard before anybody is missed.
    pub(super) fn look_at_neighbors(&mut self, now: Instant) {
        self.neighbors.play_dead(self.group.is_silent());
        let changes = self.neighbors.turn(&mut self.buffer, now);
        self.weigh_neighbors(now);
        for change in changes {
            if let Some((device, silence)) = change.deserted {
                let there = self.members.iter().filter(|it| it.device() == device);
                for member in there.map(|member| member.id).collect::<Vec<_>>() {
                    self.give(MachineEvent::RouterSilent(member, silence), now);
                }
            }
            self.tell(Event::Neighbor {
                address: change.address,
                standing: change.standing,
            });
        }
    }

    /// The peer hears of a doubt as soon as there is one.
    fn weigh_neighbors(&mut self, now: Instant) {
        let members = &self.members;
        let has_link = |device: &str| {
            let mut without = members.iter().filter(|member| !member.link_up);
            !without.any(|member| member.device() == device)
        };
        let handicap = self
            .neighbors
            .handicap(has_link)
            .and(self.orders.handicap())
            .and(PriorityPenalty {
                lost: self.link_checks.penalty,
                ..PriorityPenalty::default()
            });
        if handicap != self.handicap {
            self.handicap = handicap;
            self.give(MachineEvent::Tracked(handicap), now);
            self.next_status_at = now;
        }
    }
}
