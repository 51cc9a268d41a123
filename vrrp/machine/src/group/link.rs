//! Handles member links going down and up.
//!
//! The Active node hands over to a peer with more links. Otherwise it serves its remaining links, so that a
//! switch failure common to both nodes does not stop other traffic. While the peer is silent, the node offers
//! the role through VRRP and advertises the lowest priority.

use types::{Instant, PeerState};

use super::action::{Action, StateName, TransitionCause};
use super::backup::BackupState;
use super::event::MemberId;
use super::member::Member;
use super::standing::MAX_PORT_BLOCKING_TIME;
use super::{Group, Role};
use crate::router::RouterEvent;

impl Group {
    pub(super) fn on_link_up(&mut self, id: MemberId, now: Instant) -> Vec<Action> {
        let (role, from) = (self.role, self.state_name());
        let Some(member) = self.member_if_link_state_is(id, false) else {
            return Vec::new();
        };
        member.link_up = true;
        member.last_advert = None;
        member.may_be_blocked_until = now + MAX_PORT_BLOCKING_TIME;
        match role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => {
                member.handle_event(RouterEvent::Listen, now);
                self.publish_link_change(from, TransitionCause::LinkRestored, now)
            }
            Role::Active { .. } => {
                let mut actions = member.handle_event(RouterEvent::Promote, now);
                actions.push(Action::Heartbeat);
                actions
            }
        }
    }

    pub(super) fn on_link_down(&mut self, id: MemberId, now: Instant) -> Vec<Action> {
        let (role, from) = (self.role, self.state_name());
        let Some(member) = self.member_if_link_state_is(id, true) else {
            return Vec::new();
        };
        member.link_up = false;
        // Discard the priority 0 advertisement, which cannot be sent on a link that is down.
        let _unsendable = member.handle_event(RouterEvent::Shutdown, now);
        let cause = TransitionCause::LinkDown(id);
        match role {
            Role::Initialize => Vec::new(),
            Role::Backup(mut backup) => {
                let mut actions = Vec::new();
                if backup.is_draining() && !self.has_any_link_up() && !self.is_fault_injected {
                    backup.stop_draining();
                    self.role = Role::Backup(backup);
                    actions.push(Action::CloseGate);
                }
                actions.extend(self.publish_link_change(from, cause, now));
                actions
            }
            Role::Active { .. } if self.is_fault_injected => self.on_injected_link_down(now),
            Role::Active { .. } if !self.has_any_link_up() => self.step_down(cause, now),
            Role::Active { .. } if self.peer_is_unready_or_has_no_more_links() => {
                vec![Action::Heartbeat]
            }
            Role::Active { .. } => {
                // Keep forwarding on the other links until another router takes over, if any does.
                self.hand_over_active_role(cause, now + self.active_down_interval(), now)
            }
        }
    }

    /// Whether the peer's heartbeats arrive, and show that it is not ready or has no more links than this node.
    pub(super) fn peer_is_unready_or_has_no_more_links(&self) -> bool {
        self.peer.current_heartbeat().is_some_and(|claim| {
            let is_ready = matches!(claim.state, PeerState::Backup | PeerState::Fault);
            !is_ready || claim.links_down() >= self.links_down()
        })
    }

    /// Closes the epoch fence, sends priority 0 and becomes Backup, without draining.
    pub(super) fn step_down(&mut self, cause: TransitionCause, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        let mut actions = vec![Action::CloseGate];
        let backup = BackupState::without_takeover_until(now);
        actions.extend(self.become_backup(backup, RouterEvent::Withdraw, now));
        actions.push(self.report_transition(from, cause, now, now));
        actions
    }

    /// Sends a heartbeat, and also reports a transition if the state is no longer `from`.
    fn publish_link_change(
        &self,
        from: StateName,
        cause: TransitionCause,
        now: Instant,
    ) -> Vec<Action> {
        let mut actions = vec![Action::Heartbeat];
        if self.state_name() != from {
            actions.push(self.report_transition(from, cause, now, now));
        }
        actions
    }

    fn member_if_link_state_is(&mut self, id: MemberId, up: bool) -> Option<&mut Member> {
        let member = self.members.get_mut(usize::from(id.0))?;
        (member.link_up == up).then_some(member)
    }

    pub(super) fn has_any_link_up(&self) -> bool {
        self.members.iter().any(|member| member.link_up)
    }

    pub(super) fn has_advertising_link(&self) -> bool {
        self.members.iter().any(|it| it.link_up && it.advertises())
    }

    pub(super) fn members_with_link_down(&self) -> Vec<MemberId> {
        let down = self.members.iter().filter(|member| !member.link_up);
        down.map(|member| member.id).collect()
    }

    /// Whether `member`'s link is up. A frame may still be read after its link has gone down.
    pub(super) fn is_link_up(&self, member: MemberId) -> bool {
        let member = self.members.get(usize::from(member.0));
        member.is_some_and(|it| it.link_up)
    }
}
