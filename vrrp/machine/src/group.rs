//! A redundancy group: virtual routers that are Active together or not at all.
//!
//! ```text
//!   Initialize ──Startup──► Backup ──every member's Active router gone──► Active{epoch}
//!        ▲                    ▲                                             │
//!     Shutdown                └───── higher epoch, better router, ──────────┘
//!                                    a link down that the peer has
//! ```
//!
//! A Backup with a link down is in Fault: it takes over only after nodes with more links, and serves its
//! remaining links. A group differs from independent virtual routers in three ways:
//!
//! - Members with a link become Active together. One member that still hears an Active router keeps the
//!   group Backup, so a partition of the LAN alone does not create two gateways.
//! - Each takeover has an [`Epoch`]. Within the pair the node with more links wins, then the higher epoch.
//!   Priority and address decide only against routers without an epoch.
//! - Heartbeats on the HA links speed up failure detection, and block a takeover while the peer reports
//!   Active. Their absence alone does not trigger one.

mod action;
mod active;
mod backup;
mod dual_active;
mod effective_priority;
mod event;
mod heartbeat;
mod link;
mod member;
mod peer;
mod probing;
mod reconfigure;
mod simulated_failure;

use types::{Epoch, Instant, NodeId, PeerState};

pub use self::action::{Action, Cause, DetectionSource, DualActive, Report, StateName, Transition};
pub use self::effective_priority::{LINK, links_down};
pub use self::event::{Event, GroupPlan, InvalidGroup, MemberId, MemberPlan, PeerClaim};
pub use self::probing::PROBE_HOLDS;
pub use self::reconfigure::{MemberOrigin, SETTLE_TIME};
pub use self::simulated_failure::REHEARSAL;

use self::backup::Backup;
use self::dual_active::Conflict;
use self::effective_priority::Weight;
use self::member::Member;
use self::peer::Peer;
use self::probing::Probing;
use self::simulated_failure::Silence;
use crate::advert::Advert;
use crate::router::{RouterEvent, VirtualRouter};

/// A group's state as others see it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum GroupState {
    /// Not started or stopped.
    Initialize,
    /// Standby, ready.
    Backup,
    /// Forwarding under this epoch.
    Active {
        /// The epoch.
        epoch: Epoch,
    },
    /// Standby with a link down: takes over only when nobody has more links.
    Fault {
        /// The members whose link is down.
        down: Vec<MemberId>,
    },
}

/// The state with what belongs to it; members that are down are the members' own knowledge.
#[derive(Clone, Copy, Debug)]
enum Role {
    Initialize,
    Backup(Backup),
    Active { epoch: Epoch },
}

/// A redundancy group of one node.
#[derive(Clone, Debug)]
pub struct Group {
    plan: GroupPlan,
    members: Vec<Member>,
    role: Role,
    peer: Peer,
    conflict: Conflict,
    probing: Probing,
    weight: Weight,
    /// Others are to take this node for dead.
    silence: Option<Silence>,
    /// See [`Event::InjectedFault`].
    is_feint: bool,
    /// The highest epoch that anybody has claimed, as far as this node knows.
    highest: Epoch,
    /// The same of the router's other groups.
    elsewhere: Epoch,
    /// The epoch that this node claimed last.
    claimed: Epoch,
    /// The end of the start hold.
    ready_at: Instant,
    /// When an Active router other than us was last heard, by advert or heartbeat.
    active_heard_at: Option<Instant>,
    /// Until then the nodes may run different settings.
    settles_at: Option<Instant>,
}

impl Group {
    /// A group in Initialize, all links down.
    pub fn new(plan: GroupPlan) -> Result<Self, InvalidGroup> {
        let plan = plan.checked()?;
        let members = (0..u8::MAX)
            .zip(&plan.members)
            .map(|(id, member)| Member::new(MemberId(id), member, &plan))
            .collect();
        Ok(Self {
            members,
            role: Role::Initialize,
            peer: Peer::new(plan.peer_sources.clone()),
            conflict: Conflict::default(),
            probing: Probing::default(),
            weight: Weight::of(plan.priority),
            silence: None,
            is_feint: false,
            highest: plan.initial_epoch,
            elsewhere: Epoch::NONE,
            claimed: Epoch::NONE,
            ready_at: Instant::FAR_FUTURE,
            active_heard_at: None,
            settles_at: None,
            plan,
        })
    }

    /// Which node this is.
    pub const fn node(&self) -> NodeId {
        self.plan.node
    }

    /// The state it is in.
    pub fn state(&self) -> GroupState {
        match self.role {
            Role::Initialize => GroupState::Initialize,
            Role::Backup(_) => match self.down_members() {
                down if down.is_empty() => GroupState::Backup,
                down => GroupState::Fault { down },
            },
            Role::Active { epoch } => GroupState::Active { epoch },
        }
    }

    /// The state's name.
    pub fn state_name(&self) -> StateName {
        match self.role {
            Role::Initialize => StateName::Initialize,
            Role::Backup(_) if self.links_down() > 0 => StateName::Fault,
            Role::Backup(_) => StateName::Backup,
            Role::Active { .. } => StateName::Active,
        }
    }

    /// The highest epoch that anybody has claimed, as far as this node knows.
    pub const fn highest_epoch(&self) -> Epoch {
        self.highest
    }

    /// The members' virtual routers, in the order of the plan.
    pub fn routers(&self) -> impl Iterator<Item = (MemberId, &VirtualRouter)> {
        self.members
            .iter()
            .map(|member| (member.id, &member.router))
    }

    /// The end of the hold time after startup, before which this node does not take over.
    pub const fn start_hold_ends(&self) -> Instant {
        self.ready_at
    }

    /// What our heartbeats say; `hears_us` is the link's own knowledge of the other direction.
    pub fn claim(&self, hears_us: bool, now: Instant) -> PeerClaim {
        let (state, epoch, parting) = match self.role {
            Role::Initialize => (PeerState::Initialize, self.highest, None),
            Role::Backup(backup) => {
                let has_all_links = self.links_down() == 0;
                let state = backup.told_to_peer(has_all_links, now);
                (state, self.highest, backup.parting)
            }
            Role::Active { epoch } => (PeerState::Active, epoch, None),
        };
        PeerClaim {
            node: self.plan.node,
            state,
            epoch,
            priority: self.plan.priority,
            lost: self.lost(),
            parting,
            hears_us,
            boot: self.plan.boot,
        }
    }

    /// When the next [`Event::Tick`] is due; `None` while only others can change anything.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.role {
            Role::Initialize => None,
            Role::Backup(backup) => {
                let takeover = self.takeover_due_at(&backup);
                takeover.into_iter().chain(backup.lingers_until()).min()
            }
            Role::Active { .. } => self
                .members
                .iter()
                .filter_map(|member| member.router.next_deadline())
                .chain(self.silence.map(|silence| silence.ends_at))
                .chain(self.conflict.reminder)
                .chain(self.probe_due_at())
                .min(),
        }
    }

    /// One step. The actions' order is part of their meaning.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        self.settle_if_due(now);
        let mut actions = self.step(event, now);
        self.weigh(now);
        self.probe_if_due(&mut actions, now);
        self.hush(actions)
    }

    fn step(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Startup => self.startup(now),
            Event::Shutdown => self.shutdown(now),
            Event::Tick => self.tick(now),
            Event::Heard { member, advert } => self.heard(member, advert, now),
            Event::LinkUp(member) => self.link_up(member, now),
            Event::LinkDown(member) => self.link_down(member, now),

            Event::PeerSources(sources) => {
                self.peer.learn(sources);
                Vec::new()
            }
            Event::PeerHeartbeat(claim) => self.heartbeat(claim, now),
            Event::PeerSilent => self.peer_silent(now),
            Event::Paired(is_paired) => {
                self.probing.is_paired = is_paired;
                Vec::new()
            }
            Event::Probed { member, probe } => self.probed(member, probe, now),
            Event::RouterSilent(member, silence) => self.router_silent(member, silence, now),
            Event::SeenEpoch(epoch) => self.seen_epoch(epoch, false, now),
            Event::PastEpoch(epoch) => self.seen_epoch(epoch, true, now),
            Event::OtherGroupsEpoch(epoch) => {
                self.elsewhere = self.elsewhere.max(epoch);
                Vec::new()
            }
            Event::PlayDead => self.play_dead(now),
            Event::InjectedFault(begins) => {
                self.is_feint = begins;
                Vec::new()
            }
            Event::Recall => self.recall(),
            Event::Release(parting) => {
                let down = self.plan.interval.active_down_interval(self.plan.priority);
                // Who is not heard may be dead.
                let downs = if self.peer.audible().is_some() { 3 } else { 1 };
                self.hand_over(Cause::Release(parting), now + down * downs, now)
            }
            Event::Tracked(handicap) => self.reaches(|weight| weight.handicap = handicap),
            Event::Maintenance(begins) => self.reaches(|weight| weight.in_maintenance = begins),
            Event::Late(lateness) => {
                if let Role::Backup(backup) = &mut self.role {
                    backup.allow_for_lateness(lateness, self.plan.interval.duration(), now);
                }
                Vec::new()
            }
        }
    }

    fn startup(&mut self, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Initialize => {
                self.ready_at = now + self.plan.start_hold;
                self.start_listening(now)
            }
            Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// One whole down interval of listening comes first, but for an owner.
    fn start_listening(&mut self, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        for member in self.members.iter_mut().filter(|member| member.link_up) {
            member.last = None;
            member.drive(RouterEvent::Listen, now);
        }
        self.role = Role::Backup(Backup::holding_until(self.ready_at));
        vec![
            Action::Heartbeat,
            self.transition(from, Cause::Startup, now, now),
        ]
    }

    fn shutdown(&mut self, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) | Role::Active { .. } => self.stop_members(now),
        }
    }

    fn tick(&mut self, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => {
                let mut actions = self.leave_if_due(now);
                actions.extend(self.take_over_if_due(now));
                actions
            }
            Role::Active { .. } => {
                let is_over = self.silence.is_some_and(|silence| silence.ends_at <= now);
                let mut actions = if is_over {
                    self.speak_again()
                } else {
                    Vec::new()
                };
                actions.extend(self.drive_all(RouterEvent::Tick, now));
                actions.extend(self.remind_rival(now));
                actions
            }
        }
    }

    fn heard(&mut self, member: MemberId, advert: Advert, now: Instant) -> Vec<Action> {
        if !self.is_linked(member) {
            return Vec::new();
        }
        self.hear_more_than_probes();
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => self.heard_as_backup(member, advert, now),
            Role::Active { .. } => self.heard_as_active(member, advert, now),
        }
    }

    /// All virtual routers to Initialize; those that were Active say so.
    fn stop_members(&mut self, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        let forwards = match self.role {
            Role::Initialize => false,
            Role::Backup(backup) => backup.lingers(),
            Role::Active { .. } => true,
        };
        let mut actions: Vec<_> = forwards.then_some(Action::CloseGate).into_iter().collect();
        actions.extend(self.drive_all(RouterEvent::Shutdown, now));
        self.role = Role::Initialize;
        self.peer.in_conflict = false;
        actions.push(Action::Heartbeat);
        actions.push(self.transition(from, Cause::Shutdown, now, now));
        actions
    }

    /// Those whose link is down stay in Initialize.
    fn drive_all(&mut self, event: RouterEvent, now: Instant) -> Vec<Action> {
        self.members
            .iter_mut()
            .filter(|member| member.link_up)
            .flat_map(|member| member.drive(event, now))
            .collect()
    }

    fn announce_all(&self) -> impl Iterator<Item = Action> {
        let linked = self.members.iter().filter(|member| member.link_up);
        linked.map(|member| Action::Announce { member: member.id })
    }

    fn transition(
        &self,
        from: StateName,
        cause: Cause,
        detected_at: Instant,
        decided_at: Instant,
    ) -> Action {
        Action::Report(Report::Transition(Transition {
            from,
            to: self.state_name(),
            epoch: match from {
                StateName::Active => self.claimed,
                StateName::Initialize | StateName::Backup | StateName::Fault => self.highest,
            },
            cause,
            last_heard_at: self.active_heard_at.filter(|_| cause != Cause::NobodyElse),
            detected_at,
            decided_at,
        }))
    }
}
