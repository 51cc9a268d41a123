//! Passes link changes to the state machine.

use types::Instant;
use vrrp_machine::Event as MachineEvent;

use super::Driver;
use crate::event::Event;
use crate::socket::PacketSocketPair;

impl Driver {
    /// Runs the link checks if they are due. A device that they find dead counts as having no link.
    pub(super) fn run_link_checks(&mut self, now: Instant) {
        if now < self.link_checks.next_tick_at {
            return;
        }
        let is_active = self.is_advertising();
        let checks = &mut self.link_checks;
        checks.configure(self.requests.link_check_plan.load_full());
        checks.tick(&self.members, is_active, &mut self.buffer, now);
        let mut with_carrier = self.members.iter().filter(|it| it.has_carrier);
        if with_carrier.any(|it| it.link_up == checks.counts_as_link_down(it.device())) {
            self.dispatch_link_state_changes(now);
        }
        if self.status.load().link_checks != self.link_checks.status {
            self.next_status_at = now;
        }
    }

    /// Compares each device's link state with the state machine's, and dispatches the changes. All flags are updated
    /// before the first event, so that nothing is sent on another device that is also down.
    pub(super) fn dispatch_link_state_changes(&mut self, now: Instant) {
        let mut changed = Vec::new();
        for member in &mut self.members {
            if self.requests.is_being_removed(&member.plan) {
                continue;
            }
            let without_carrier = &self.requests.devices_without_carrier;
            member.has_carrier = member
                .port()
                .is_some_and(PacketSocketPair::device_still_exists)
                && !without_carrier.load().contains(&member.plan.device)
                && self.monitor.is_up(member.device());
            let fault = self.injected_fault;
            let up = member.has_carrier
                && !self.link_checks.counts_as_link_down(member.device())
                && fault.is_none_or(|it| !member.plan.device_interfaces.contains(&it.interface));
            if std::mem::replace(&mut member.link_up, up) != up {
                changed.push((member.id, member.device().to_owned(), member.link_up));
            }
        }
        for (id, _, up) in &changed {
            let event = if *up {
                MachineEvent::LinkUp(*id)
            } else {
                MachineEvent::LinkDown(*id)
            };
            self.dispatch(event, now);
        }
        changed.dedup_by(|(_, a, _), (_, b, _)| a == b);
        for (_, device, up) in changed {
            self.emit_event(Event::LinkState { device, up });
        }
        self.announce_on_moved_devices(now);
    }

    /// The kernel announces only its own addresses when a device moves to another switch port.
    fn announce_on_moved_devices(&mut self, now: Instant) {
        let moved = std::mem::take(&mut self.monitor.moved_devices);
        if self.is_advertising() {
            for member in self.members.iter_mut().filter(|it| it.link_up) {
                let device = member.plan.resolved_device;
                if device.is_some_and(|it| moved.contains(&it.index)) {
                    member.announcer.start(now);
                }
            }
        }
    }
}
