//! Performs the state machine's actions: epoch fence changes first and last, packets in between, then
//! reports.

use std::time::Duration;

use nix::poll::ppoll;
use nix::sys::time::TimeSpec;
use types::{Instant, PeerState};
use vrrp_machine::group::links_down;
use vrrp_machine::{
    Action, Event as MachineEvent, GroupReport, MemberId, Priority, StateName, TransitionCause,
};

use super::Driver;
use crate::event::{Event, Transition};
use crate::status::Handover;

/// The time between the three copies of a priority 0 advertisement. They are repeated so that one lost frame does not
/// cost a down interval.
const PRIORITY_ZERO_REPEAT_INTERVAL: Duration = Duration::from_millis(1);
const PRIORITY_ZERO_REPEATS: u32 = 2;

/// The cause and timestamps of one step's actions, for the failover timeline.
#[derive(Debug, Default)]
struct TransitionTimeline {
    cause: Option<TransitionCause>,
    fence_changed_at: Option<Instant>,
    announced_at: Option<Instant>,
}

impl Driver {
    /// Passes `event` to the state machine, and performs the resulting actions in order.
    pub(super) fn dispatch(&mut self, event: MachineEvent, now: Instant) {
        let actions = self.group.handle(event, now);
        self.perform_actions(actions, now);
    }

    pub(super) fn perform_actions(&mut self, actions: Vec<Action>, now: Instant) {
        let mut done = TransitionTimeline::default();
        let acted = !actions.is_empty();
        for action in actions {
            self.perform_action(action, &mut done, now);
        }
        if done.fence_changed_at.is_some() {
            self.has_unreported_change = true;
            self.next_status_at = now;
        }
        if acted {
            for (member, (_, router)) in self.members.iter_mut().zip(self.group.virtual_routers()) {
                member.record_state(router, done.cause, now);
            }
        }
    }

    fn perform_action(&mut self, action: Action, done: &mut TransitionTimeline, now: Instant) {
        match action {
            Action::OpenGate(epoch) => {
                self.outputs.epoch_gate.open(epoch);
                done.fence_changed_at = Some(self.outputs.clock.now());
                self.resign_repeats.clear();
            }
            Action::Drain => {
                self.outputs.epoch_gate.start_drain();
                self.stop_announcing(done);
            }
            Action::CloseGate => {
                self.outputs.epoch_gate.close();
                self.stop_announcing(done);
            }
            Action::Advertise { member, priority } => {
                self.advertise(member, priority, now);
                if priority == Priority::RELEASE_ACTIVE_ROLE {
                    let again = (1..=PRIORITY_ZERO_REPEATS)
                        .map(|n| (now + PRIORITY_ZERO_REPEAT_INTERVAL * n, member));
                    self.resign_repeats.extend(again);
                }
            }
            Action::Announce { member } => {
                if let Some(member) = self.members.get_mut(usize::from(member.0)) {
                    member.announcer.start(now);
                    if member.send_due_announcements(now) && done.announced_at.is_none() {
                        done.announced_at = Some(self.outputs.clock.now());
                    }
                }
            }
            Action::Probe(probe) => {
                let is_signed = self.uses_signatures();
                for member in self.members.iter_mut().filter(|member| member.link_up) {
                    member.send_conflict_probe(probe, is_signed.then_some(&mut self.signer), now);
                }
            }
            Action::Heartbeat => self.send_heartbeats(now),
            Action::Report(report) => {
                if let GroupReport::Transition(change) = report {
                    done.cause = Some(change.cause);
                }
                self.handle_report(&report, done, now);
            }
        }
    }

    /// Stops announcing the virtual addresses, and records when the epoch fence changed.
    fn stop_announcing(&mut self, done: &mut TransitionTimeline) {
        done.fence_changed_at = Some(self.outputs.clock.now());
        for member in &mut self.members {
            member.announcer.stop();
        }
    }

    fn advertise(&mut self, member: MemberId, priority: Priority, now: Instant) {
        let signer = self.sends_signed_copies(now).then_some(&mut self.signer);
        let router = self.group.virtual_routers().find(|(id, _)| *id == member);
        if let Some((_, router)) = router
            && let Some(member) = self.members.get_mut(usize::from(member.0))
        {
            member.advertise(priority, router.plan().interval, signer, now);
        }
    }

    fn handle_report(&mut self, report: &GroupReport, done: &TransitionTimeline, now: Instant) {
        let event = match *report {
            GroupReport::Transition(change) => {
                let peer_state = self.peer.map(|it| it.state);
                let transition = Transition {
                    from: change.from,
                    to: change.to,
                    epoch: change.epoch,
                    cause: change.cause,
                    is_peer_process_gone: self.links.is_peer_port_unreachable()
                        || peer_state == Some(PeerState::Initialize),
                    old_active_has_link_down: links_down(
                        self.priority_penalty_of_old_active(change.to),
                    ) > 0,
                    dual_active: self
                        .last_dual_active
                        .filter(|it| it.ended_at == now && change.from == StateName::Active),
                    active_last_seen_at: change.last_heard_at,
                    detected_at: change.detected_at,
                    decided_at: change.decided_at,
                    forwarding_toggled_at: done.fence_changed_at,
                    first_announcement_sent_at: done.announced_at,
                };
                self.last_transition = Some(transition);
                if change.from == StateName::Active {
                    self.last_step_down_cause = Some(change.cause);
                }
                self.transition_count += 1;
                Event::Transition(transition)
            }
            GroupReport::Conflict { ours, theirs } => Event::Conflict {
                local_epoch: ours,
                peer_epoch: theirs,
            },
            GroupReport::DualActive(report) => {
                self.last_dual_active = Some(report);
                return;
            }
            GroupReport::ConflictOver => {
                self.conflict_over_at = Some(now);
                Event::ConflictOver
            }
            GroupReport::HandedOver { after: duration } => {
                // A repeated priority 0 advertisement would make the switches relearn the virtual MAC address on this
                // node's port.
                self.resign_repeats.clear();
                self.last_handover = Some(Handover {
                    completed_at: now,
                    duration,
                });
                Event::HandedOver { after: duration }
            }
            GroupReport::EpochRaised { from, to } => Event::EpochRaised { from, to },
            GroupReport::AdvertsUnheard { peer } => Event::AdvertsMissing { peer },
        };
        self.emit_event(event);
    }

    /// The priority penalty of the node that is losing the active role, when this node changes to state `to`.
    fn priority_penalty_of_old_active(&self, to: StateName) -> u16 {
        if to == StateName::Active {
            self.peer.map_or(0, |it| it.lost)
        } else {
            self.group.total_penalty()
        }
    }

    /// Sends `event` to the node, and makes the current step publish a new status.
    pub(super) fn emit_event(&mut self, event: Event) {
        self.next_status_at = Instant::START;
        if let Err(lost) = self.outputs.events.try_send(event) {
            // The mailbox counts the dropped event; the log shows which one it was.
            tracing::error!(?lost, "VRRP event queue is full");
        }
    }

    pub(super) fn repeat_priority_zero(&mut self, now: Instant) {
        while let Some((_, member)) = self.resign_repeats.pop_front_if(|(at, _)| *at <= now) {
            self.advertise(member, Priority::RELEASE_ACTIVE_ROLE, now);
        }
    }

    /// Sends the remaining priority 0 repeats at shutdown, each with heartbeats.
    pub(super) fn send_remaining_priority_zero(&mut self) {
        while let Some((at, _)) = self.resign_repeats.front() {
            let timeout = TimeSpec::from(self.outputs.clock.time_until(*at));
            let _elapsed = ppoll(&mut [], Some(timeout), None);
            let now = self.outputs.clock.now();
            self.repeat_priority_zero(now);
            self.send_heartbeats(now);
        }
    }
}
