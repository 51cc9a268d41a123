//! Changes the settings and members of a running group without changing its role.
//!
//! The nodes apply a commit at different moments. Meanwhile heartbeats keep the standby in Backup, even if it receives no
//! advertisement, and preemption is suspended because it would compare an old priority with a new one.

use core::time::Duration;

use types::Instant;

use super::member::Member;
use super::{Action, Group, GroupPlan, InvalidGroup, MemberId, Role, TransitionCause};
use crate::router::RouterEvent;

/// The time allowed for both nodes to apply a change of priorities or members; preemption is suspended meanwhile.
pub const CONFIG_CHANGE_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Whether a member of a new group configuration continues a running member or is new.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum KeptOrAddedMember {
    /// The member continues the running member with this ID, keeping its state and timers.
    Kept(MemberId),
    /// The member is a new virtual router.
    Added {
        /// Whether the new member's link is up.
        link_up: bool,
    },
}

impl Group {
    /// Applies a new configuration to the running group. `origins` has one entry for each member of `plan`.
    ///
    /// A removed member sends no priority 0, which the peer would apply to the whole group.
    pub fn reconfigure(
        &mut self,
        plan: GroupPlan,
        origins: &[KeptOrAddedMember],
        now: Instant,
    ) -> Result<Vec<Action>, InvalidGroup> {
        let (plan, from) = (plan.validated()?, self.state_name());
        let planned = (0..u8::MAX).map(MemberId).zip(&plan.members).zip(origins);
        let mut members = Vec::new();
        for ((id, wanted), origin) in planned {
            let is_kept = |it: &&Member| *origin == KeptOrAddedMember::Kept(it.id);
            let kept = self.members.iter().find(is_kept);
            let mut member = kept.cloned().unwrap_or_else(|| Member {
                link_up: *origin == KeptOrAddedMember::Added { link_up: true },
                is_recently_added: self.probing.has_peer_node,
                ..Member::new(id, wanted, &plan)
            });
            member.id = id;
            member.router.set_source(wanted.source);
            member.router.set_interval(plan.interval, now);
            members.push(member);
        }
        let is_added = |it: &KeptOrAddedMember| matches!(it, KeptOrAddedMember::Added { .. });
        if plan.priority != self.plan.priority || origins.iter().any(is_added) {
            self.start_config_grace_period(now);
        }
        self.peer.add_advert_sources(plan.peer_sources.clone());
        (self.plan, self.members) = (plan, members);
        self.update_effective_priority(now);

        // The peer learns a new priority before an advertisement carries it. Running members ignore both events.
        let mut actions = vec![Action::Heartbeat];
        actions.extend(match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => self.dispatch_to_members(RouterEvent::Listen, now),
            Role::Active { .. } => self.dispatch_to_members(RouterEvent::Promote, now),
        });
        if self.state_name() != from {
            let down = self.members_with_link_down().first().copied();
            let cause = down.map_or(TransitionCause::LinkRestored, TransitionCause::LinkDown);
            actions.push(self.report_transition(from, cause, now, now));
        }
        Ok(self.suppress_if_simulating_failure(actions))
    }

    /// Whether a priority changed, or a member was added, less than [`CONFIG_CHANGE_GRACE_PERIOD`] ago.
    pub const fn is_config_change_recent(&self) -> bool {
        self.settles_at.is_some()
    }

    pub(super) fn start_config_grace_period(&mut self, now: Instant) {
        self.settles_at = self
            .probing
            .has_peer_node
            .then(|| now + CONFIG_CHANGE_GRACE_PERIOD);
    }

    pub(super) fn end_config_grace_period_if_due(&mut self, now: Instant) {
        if self.settles_at.take_if(|at| *at <= now).is_some() {
            for member in &mut self.members {
                member.is_recently_added = false;
            }
        }
    }
}
