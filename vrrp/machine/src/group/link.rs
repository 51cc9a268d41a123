//! Handles member links going down and up.
//!
//! The Active node hands over to a peer with more links. Otherwise it serves its remaining links, so that a
//! switch failure common to both nodes does not stop other traffic. While the peer is silent, the node offers
//! the role through VRRP and advertises the lowest priority.

use types::{Instant, PeerState};

use super::action::{Action, Cause, StateName};
use super::backup::Backup;
use super::event::MemberId;
use super::member::Member;
use super::{Group, Role};
use crate::router::RouterEvent;

impl Group {
    pub(super) fn link_up(&mut self, id: MemberId, now: Instant) -> Vec<Action> {
        let (role, from) = (self.role, self.state_name());
        let Some(member) = self.member_whose_link_is(id, false) else {
            return Vec::new();
        };
        member.link_up = true;
        member.last = None;
        match role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => {
                member.drive(RouterEvent::Listen, now);
                self.tell_if_other_than(from, Cause::LinkRestored, now)
            }
            Role::Active { .. } => {
                let mut actions = member.drive(RouterEvent::Promote, now);
                actions.push(Action::Heartbeat);
                actions
            }
        }
    }

    pub(super) fn link_down(&mut self, id: MemberId, now: Instant) -> Vec<Action> {
        let (role, from) = (self.role, self.state_name());
        let Some(member) = self.member_whose_link_is(id, true) else {
            return Vec::new();
        };
        member.link_up = false;
        // Nobody would hear its resignation.
        let _unheard = member.drive(RouterEvent::Shutdown, now);
        let cause = Cause::LinkDown(id);
        match role {
            Role::Initialize => Vec::new(),
            Role::Backup(mut backup) => {
                let mut actions = Vec::new();
                if backup.lingers() && !self.has_link() && !self.is_feint {
                    backup.stop_lingering();
                    self.role = Role::Backup(backup);
                    actions.push(Action::CloseGate);
                }
                actions.extend(self.tell_if_other_than(from, cause, now));
                actions
            }
            Role::Active { .. } if self.is_feint => self.lend_for_a_link(now),
            Role::Active { .. } if !self.has_link() => self.step_down(cause, now),
            Role::Active { .. } if self.is_unsurpassed() => vec![Action::Heartbeat],
            Role::Active { .. } => {
                // Packets of the other links pass until somebody else has the role, if anybody wants it.
                let down = self.plan.interval.active_down_interval(self.plan.priority);
                self.hand_over(cause, now + down, now)
            }
        }
    }

    /// Whether the peer is heard, and has no more links than this node or is not ready.
    pub(super) fn is_unsurpassed(&self) -> bool {
        self.peer.audible().is_some_and(|claim| {
            let is_ready = matches!(claim.state, PeerState::Backup | PeerState::Fault);
            !is_ready || claim.links_down() >= self.links_down()
        })
    }

    /// Others may have the role; this node listens.
    pub(super) fn step_down(&mut self, cause: Cause, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        let mut actions = vec![Action::CloseGate];
        actions.extend(self.drive_all(RouterEvent::Withdraw, now));
        self.role = Role::Backup(Backup::holding_until(now));
        self.peer.in_conflict = false;
        actions.push(Action::Heartbeat);
        actions.push(self.transition(from, cause, now, now));
        actions
    }

    /// The peer hears of any change, people of one that has a name.
    fn tell_if_other_than(&self, from: StateName, cause: Cause, now: Instant) -> Vec<Action> {
        let mut actions = vec![Action::Heartbeat];
        if self.state_name() != from {
            actions.push(self.transition(from, cause, now, now));
        }
        actions
    }

    fn member_whose_link_is(&mut self, id: MemberId, up: bool) -> Option<&mut Member> {
        let member = self.members.get_mut(usize::from(id.0))?;
        (member.link_up == up).then_some(member)
    }

    /// Whether there is anything to serve.
    pub(super) fn has_link(&self) -> bool {
        self.members.iter().any(|member| member.link_up)
    }

    /// Whether advertisements can arrive on any link.
    pub(super) fn has_advertising_link(&self) -> bool {
        self.members.iter().any(|it| it.link_up && it.advertises())
    }

    /// The members whose link is down.
    pub(super) fn down_members(&self) -> Vec<MemberId> {
        self.members
            .iter()
            .filter(|member| !member.link_up)
            .map(|member| member.id)
            .collect()
    }

    /// A frame may be read after its link has gone.
    pub(super) fn is_linked(&self, member: MemberId) -> bool {
        let place = self.members.get(usize::from(member.0));
        place.is_some_and(|member| member.link_up)
    }
}
