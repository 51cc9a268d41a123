//! Performs the state machine's actions: epoch fence changes first and last, packets in between, then
//! reports.

use std::time::Duration;

use nix::poll::ppoll;
use nix::sys::time::TimeSpec;
use types::{Instant, PeerState};
use vrrp_machine::group::links_down;
use vrrp_machine::{Action, Cause, Event as MachineEvent, MemberId, Priority, Report, StateName};

use super::Driver;
use crate::event::{Event, Transition};
use crate::status::Handover;

/// A resignation is said three times, this far apart: one lost frame must not cost a down interval.
const RESIGN_AGAIN: Duration = Duration::from_millis(1);
const RESIGN_COPIES: u32 = 2;

/// What the actions of one step did, for the film.
#[derive(Debug, Default)]
struct Done {
    cause: Option<Cause>,
    gate_at: Option<Instant>,
    announced_at: Option<Instant>,
}

impl Driver {
    /// One event into the machine, and its wishes fulfilled in their order.
    pub(super) fn give(&mut self, event: MachineEvent, now: Instant) {
        let actions = self.group.handle(event, now);
        self.perform(actions, now);
    }

    pub(super) fn perform(&mut self, actions: Vec<Action>, now: Instant) {
        let mut done = Done::default();
        let acted = !actions.is_empty();
        for action in actions {
            self.act(action, &mut done, now);
        }
        if acted {
            for (member, (_, router)) in self.members.iter_mut().zip(self.group.routers()) {
                member.note_state(router, done.cause, now);
            }
        }
    }

    fn act(&mut self, action: Action, done: &mut Done, now: Instant) {
        match action {
            Action::OpenGate(epoch) => {
                self.outputs.gate.open(epoch);
                done.gate_at = Some(self.outputs.clock.now());
                self.resignations.clear();
            }
            Action::Linger => {
                self.outputs.gate.linger();
                self.fall_silent(done);
            }
            Action::CloseGate => {
                self.outputs.gate.close();
                self.fall_silent(done);
            }
            Action::Advertise { member, priority } => {
                self.advertise(member, priority);
                if priority == Priority::RELEASE {
                    let again = (1..=RESIGN_COPIES).map(|n| (now + RESIGN_AGAIN * n, member));
                    self.resignations.extend(again);
                }
            }
            Action::Announce { member } => {
                if let Some(member) = self.members.get_mut(usize::from(member.0)) {
                    member.announcer.start(now);
                    if member.announce_due(now) && done.announced_at.is_none() {
                        done.announced_at = Some(self.outputs.clock.now());
                    }
                }
            }
            Action::Probe(probe) => {
                for member in self.members.iter_mut().filter(|member| member.link_up) {
                    member.probe(probe);
                }
            }
            Action::Heartbeat => self.send_heartbeats(now),
            Action::Report(report) => {
                if let Report::Transition(change) = report {
                    done.cause = Some(change.cause);
                }
                self.report(&report, done, now);
            }
        }
    }

    /// The virtual addresses are announced no more.
    fn fall_silent(&mut self, done: &mut Done) {
        done.gate_at = Some(self.outputs.clock.now());
        for member in &mut self.members {
            member.announcer.stop();
        }
    }

    fn advertise(&mut self, member: MemberId, priority: Priority) {
        let interval = self
            .group
            .routers()
            .find(|(id, _)| *id == member)
            .map(|(_, router)| router.plan().interval);
        if let Some(interval) = interval
            && let Some(member) = self.members.get_mut(usize::from(member.0))
        {
            member.advertise(priority, interval);
        }
    }

    fn report(&mut self, report: &Report, done: &Done, now: Instant) {
        let event = match *report {
            Report::Transition(change) => {
                let transition = Transition {
                    from: change.from,
                    to: change.to,
                    epoch: change.epoch,
                    cause: change.cause,
                    is_peer_process_gone: self.links.is_refused()
                        || self
                            .peer
                            .is_some_and(|it| it.state == PeerState::Initialize),
                    is_link_lost: links_down(self.lost_by_former(change.to)) > 0,
                    dual_active: self
                        .last_dual_active
                        .filter(|it| it.ended_at == now && change.from == StateName::Active),
                    last_heard_at: change.last_heard_at,
                    detected_at: change.detected_at,
                    decided_at: change.decided_at,
                    gate_at: done.gate_at,
                    announced_at: done.announced_at,
                };
                self.last_transition = Some(transition);
                if change.from == StateName::Active {
                    self.last_departure = Some(change.cause);
                }
                self.transitions += 1;
                self.next_status_at = now;
                Event::Transition(transition)
            }
            Report::Conflict { ours, theirs } => Event::Conflict { ours, theirs },
            Report::DualActive(report) => {
                self.last_dual_active = Some(report);
                return;
            }
            Report::ConflictOver => {
                self.conflict_over_at = Some(now);
                self.next_status_at = now;
                Event::ConflictOver
            }
            Report::HandedOver { after } => {
                // Said again, a resignation would call the switches back here.
                self.resignations.clear();
                self.last_handover = Some(Handover { at: now, after });
                self.next_status_at = now;
                Event::HandedOver { after }
            }
            Report::EpochRaised { from, to } => Event::EpochRaised { from, to },
            Report::AdvertsUnheard { peer } => Event::AdvertsUnheard { peer },
        };
        self.tell(event);
    }

    /// What the node lacks that a role goes from, when this one changes `to` that state.
    fn lost_by_former(&self, to: StateName) -> u16 {
        if to == StateName::Active {
            self.peer.map_or(0, |it| it.lost)
        } else {
            self.group.lost()
        }
    }

    pub(super) fn tell(&self, event: Event) {
        if let Err(lost) = self.outputs.events.offer(event) {
            // The outlet counts it; whoever reads it had better know what it was.
            tracing::error!(?lost, "VRRP event queue is full");
        }
    }

    pub(super) fn resign_again(&mut self, now: Instant) {
        while let Some((_, member)) = self.resignations.pop_front_if(|(at, _)| *at <= now) {
            self.advertise(member, Priority::RELEASE);
        }
    }

    /// The last words of a process that ends: resignations and heartbeats, a few times each.
    pub(super) fn finish_resigning(&mut self) {
        while let Some((at, _)) = self.resignations.front() {
            let timeout = TimeSpec::from(self.outputs.clock.until(*at));
            let _elapsed = ppoll(&mut [], Some(timeout), None);
            let now = self.outputs.clock.now();
            self.resign_again(now);
            self.send_heartbeats(now);
        }
    }
}
