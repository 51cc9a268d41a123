//! Applies new settings to the running group.

use std::sync::Arc;

use types::Instant;
use vrrp_machine::{KeptOrAddedMember, MemberId};

use super::Driver;
use crate::bound_member::{MemberWithSockets, SettingsWithSockets};
use crate::member::Member;
use crate::plan::StartError;
use crate::socket::close_in_background;

impl Driver {
    pub(super) fn apply_changed_settings(&mut self, now: Instant) {
        let wanted = self.requests.settings();
        if Arc::ptr_eq(&wanted, &self.last_settings) {
            return;
        }
        if let Err(error) = self.reconfigure(&wanted, now) {
            tracing::error!(group = %self.plan.group, ?error, "cannot apply the VRRP settings; the old ones stay in use");
        }
        close_in_background(std::mem::replace(&mut self.last_settings, wanted));
    }

    fn reconfigure(
        &mut self,
        wanted: &SettingsWithSockets,
        now: Instant,
    ) -> Result<(), StartError> {
        let boot = self.group.state_for_heartbeat(false, now).boot;
        let plan = self.plan.to_machine_plan(&wanted.settings, boot)?;
        let origins = wanted.members.iter().map(|it| self.member_origin(it));
        let origins: Vec<_> = origins.collect();
        let actions = self.group.reconfigure(plan, &origins, now);
        let actions = actions.map_err(StartError::Group)?;

        let mut before = std::mem::take(&mut self.members);
        for ((id, bound), origin) in (0..u8::MAX).map(MemberId).zip(&wanted.members).zip(origins) {
            let is_kept = |it: &Member| origin == KeptOrAddedMember::Kept(it.id);
            let mut member = before.iter().position(is_kept).map_or_else(
                || Member::new(id, bound.clone(), self.plan.advert_checksum_form),
                |index| before.swap_remove(index),
            );
            member.id = id;
            if let KeptOrAddedMember::Added { link_up } = origin {
                member.link_up = link_up;
            } else if member.reconfigure(bound) && member.link_up && self.is_advertising() {
                member.announcer.start(now);
            }
            self.members.push(member);
        }
        // Pending priority 0 repeats refer to the old member IDs.
        self.resign_repeats.clear();
        if self.plan.settings.advert_interval != wanted.settings.advert_interval {
            self.interval_settles_at = now + vrrp_machine::CONFIG_CHANGE_GRACE_PERIOD;
        }
        self.plan.settings.clone_from(&wanted.settings);
        self.links.set_timers(&self.plan);
        self.neighbors.set_interval(self.group.tracking_interval());
        self.neighbors.reconfigure(&self.neighbor_plans, now);
        self.perform_actions(actions, now);
        self.dispatch_link_state_changes(now);
        self.next_status_at = now;
        Ok(())
    }

    fn member_origin(&self, wanted: &MemberWithSockets) -> KeptOrAddedMember {
        let mut members = self.members.iter();
        match members.find(|it| wanted.plan.is_same_router(&it.plan)) {
            Some(member) => KeptOrAddedMember::Kept(member.id),
            None => KeptOrAddedMember::Added {
                link_up: wanted.port.is_some() && self.monitor.is_up(&wanted.plan.device),
            },
        }
    }
}
