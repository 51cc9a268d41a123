//! A group member: its virtual router, link state and last received advertisement.

use std::net::IpAddr;

use types::Instant;

use super::action::Action;
use super::event::{GroupPlan, MemberId, MemberPlan};
use crate::advert::Advert;
use crate::router::{RouterAction, RouterEvent, RouterPlan, RouterState, VirtualRouter};

/// The arrival time and source address of the last advertisement from an Active router.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct LastAdvert {
    pub(super) at: Instant,
    pub(super) source: IpAddr,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: MemberId,
    pub(super) router: VirtualRouter,
    pub(super) link_up: bool,
    /// Whether the member was added by a configuration change that the peer may not have applied yet.
    pub(super) is_recently_added: bool,
    pub(super) last_advert: Option<LastAdvert>,
    /// Until when the member stays Backup, because a conflict probe is the only evidence that the peer is Active.
    pub(super) takeover_blocked_until: Option<Instant>,
    /// Until when the switch port may be blocked, because the link is new and the peer has not been heard on it.
    pub(super) may_be_blocked_until: Instant,
}

impl Member {
    pub(super) const fn new(id: MemberId, plan: &MemberPlan, group: &GroupPlan) -> Self {
        Self {
            id,
            router: VirtualRouter::new(RouterPlan {
                vrid: plan.vrid,
                family: plan.family,
                priority: group.priority,
                interval: group.interval,
                preempt_mode: group.preempt_mode,
                source: plan.source,
            }),
            link_up: false,
            is_recently_added: false,
            last_advert: None,
            takeover_blocked_until: None,
            may_be_blocked_until: Instant::START,
        }
    }

    /// Passes `event` to the virtual router, and converts its actions into group actions for this member.
    pub(super) fn handle_event(&mut self, event: RouterEvent, now: Instant) -> Vec<Action> {
        let member = self.id;
        let convert = |action| match action {
            RouterAction::Advertise(priority) => Action::Advertise { member, priority },
            RouterAction::Announce => Action::Announce { member },
        };
        let actions = self.router.handle(event, now);
        actions.into_iter().map(convert).collect()
    }

    /// Whether the member sends advertisements and takes part in the election.
    pub(super) const fn advertises(&self) -> bool {
        !self.router.plan().source.is_unspecified()
    }

    /// Records the time and source of `advert`. The election itself happens in `handle_event`.
    pub(super) const fn record_advert(&mut self, advert: Advert, now: Instant) {
        self.last_advert = Some(LastAdvert {
            at: now,
            source: advert.source,
        });
    }

    /// When the Active router is considered down on this member; `None` unless Backup.
    pub(super) fn active_down_timer_expires_at(&self) -> Option<Instant> {
        match self.router.state() {
            RouterState::Backup { active_down_at } => {
                self.takeover_blocked_until.max(Some(active_down_at))
            }
            RouterState::Initialize | RouterState::Active { .. } => None,
        }
    }

    /// The shortened down deadline once heartbeats have stopped at `silent_at`: one and a half intervals without an
    /// advertisement, plus the skew time that orders the Backups.
    pub(super) fn active_down_at_after_heartbeat_loss(
        &self,
        silent_at: Instant,
    ) -> Option<Instant> {
        let down_at = self.active_down_timer_expires_at()?;
        let last = self.last_advert?;
        let interval = self.router.active_adver_interval();
        let missing_at = last.at + interval.duration() * 3 / 2;
        let quick = silent_at.max(missing_at) + interval.skew_time(self.router.plan().priority);
        self.takeover_blocked_until.max(Some(quick.min(down_at)))
    }
}
