//! Applies device and address changes to running members.

use std::sync::Arc;

use types::Instant;
use vrrp_machine::{Event as MachineEvent, MemberId};

use super::Driver;
use crate::event::Event;
use crate::socket::{FramePort, close_elsewhere};

impl Driver {
    /// Compares every device with what the machine knows. All flags change before the first event,
    /// so that nothing is sent to a device that is down as well.
    pub(super) fn check_devices(&mut self, now: Instant) {
        let mut changed = Vec::new();
        for (member, plan) in self.members.iter_mut().zip(&self.plan.members) {
            let up = self
                .injected_fault
                .is_none_or(|injected_fault| injected_fault.interface != plan.giid)
                && member.port().is_some_and(FramePort::has_device)
                && self.monitor.is_up(member.device());
            if member.look(up) {
                changed.push((member.id, member.device().to_owned(), member.link_up));
            }
        }
        for (id, _, up) in &changed {
            let event = if *up {
                MachineEvent::LinkUp(*id)
            } else {
                MachineEvent::LinkDown(*id)
            };
            self.give(event, now);
        }
        changed.dedup_by(|(_, a, _), (_, b, _)| a == b);
        for (_, device, up) in changed {
            self.tell(Event::LinkState { device, up });
        }
    }

    /// The configuration may want other addresses than before, and the data plane may have another device.
    pub(super) fn follow_members(&mut self, now: Instant) {
        let wanted = self.orders.members();
        if Arc::ptr_eq(&wanted, &self.followed) {
            return;
        }
        let mut changed = Vec::new();
        for (member, next) in self.members.iter_mut().zip(&*wanted) {
            if member.follow(next) {
                changed.push((member.id, member.source()));
            }
        }
        let before = std::mem::replace(&mut self.followed, wanted);
        close_elsewhere(before);
        self.check_devices(now);
        for (member, source) in changed {
            self.give(MachineEvent::Source { member, source }, now);
            self.restart_announcements(member, now);
        }
    }

    /// Neighbours hear of what is new from the node that is active.
    fn restart_announcements(&mut self, member: MemberId, now: Instant) {
        let speaks = self.speaks();
        let member = self.members.get_mut(usize::from(member.0));
        if let Some(member) = member.filter(|member| speaks && member.link_up) {
            member.announcer.start(now);
        }
    }
}
