//! Both nodes are Active and heartbeats do not get through, so nobody knows the other one's epoch: adverts have to settle it.

use core::cmp::Ordering;
use core::time::Duration;

use types::{Instant, NodeId};

use super::action::{Action, Cause, Messenger};
use super::event::MemberId;
use super::{Group, Role};
use crate::advert::Priority;
use crate::election::{self, Verdict};

/// For a claim to be agreed on, an election included.
const ON_RECORD: Duration = Duration::from_secs(2);

impl Group {
    /// An advert of the peer. Who is right says so at once, and again after three quarters
    /// of an interval; the other one gives way when it has heard that for more than half of one. By then a split that heals
    /// everywhere has brought a heartbeat and with it the epoch, and a last advert of somebody who is gone has no second.
    pub(super) fn contest(
        &mut self,
        id: MemberId,
        theirs: (Priority, NodeId),
        now: Instant,
    ) -> Vec<Action> {
        let interval = self.plan.interval.duration();
        let lasts = self.peer.note_rival(interval, now);
        let is_due = lasts >= Some(interval * 5 / 8);
        let verdict = self.judge_unheard(theirs);
        self.peer.beaten_at = (verdict == Verdict::Stay).then_some(now);
        match verdict {
            Verdict::Yield if is_due => {
                self.yield_all(Cause::BetterPeer(theirs.1), Messenger::Advertisement, now)
            }
            Verdict::Stay if is_due => self.assert_role(id),
            Verdict::Stay if lasts.is_none() => {
                self.peer.reminder = Some(now + interval * 3 / 4);
                vec![self.advert_on(id)]
            }
            Verdict::Yield | Verdict::Stay => Vec::new(),
        }
    }

    /// Who is right is not known yet: the peer judges by what it hears now, or answers.
    pub(super) fn call_rival(&self) -> Vec<Action> {
        let Role::Active { .. } = self.role else {
            return Vec::new();
        };
        let linked = self.members.iter().filter(|member| member.link_up);
        linked.map(|member| self.advert_on(member.id)).collect()
    }

    /// Whether the cluster's news of a higher epoch may be of a claim that has given way to this node since.
    pub(super) fn has_just_won(&self, now: Instant) -> bool {
        self.peer.beaten_at.is_some_and(|at| now - at < ON_RECORD)
    }

    /// The second word to a rival. That one's own last frames may have called the switches away, so it is said on all members.
    pub(super) fn remind_rival(&mut self, now: Instant) -> Vec<Action> {
        if self.peer.reminder.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        let linked = self.members.iter().filter(|member| member.link_up);
        linked
            .flat_map(|member| self.assert_role(member.id))
            .collect()
    }

    fn assert_role(&self, member: MemberId) -> Vec<Action> {
        vec![self.advert_on(member), Action::Announce { member }]
    }

    fn advert_on(&self, member: MemberId) -> Action {
        let priority = self.effective_priority();
        Action::Advertise { member, priority }
    }

    /// Whether the peer is right, which is Active too and does not hear our heartbeats, or is not heard by its own.
    fn judge_unheard(&self, theirs: (Priority, NodeId)) -> Verdict {
        let links_down = self.links_down();
        let heard = self.peer.audible().map(|claim| claim.links_down());
        match heard.map_or(Ordering::Equal, |theirs| links_down.cmp(&theirs)) {
            Ordering::Less => Verdict::Stay,
            // Missing links are in the priorities.
            Ordering::Equal => {
                let ours = (self.effective_priority(), self.plan.node);
                election::by_node(ours, theirs)
            }
            Ordering::Greater => Verdict::Yield,
        }
    }
}
