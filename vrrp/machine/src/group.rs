//! A redundancy group: virtual routers that are Active together or not at all.
//!
//! ```text
//!   Initialize ──Startup──► Backup ──every member's Active router gone──► Active{epoch}
//!        ▲                    ▲                                             │
//!     Shutdown                └───── higher epoch, better router, ──────────┘
//!                                    a link down that the peer has
//! ```
//!
//! A Backup with a link down is in Fault: it takes over only after nodes with more links, and serves its remaining
//! links. A group differs from independent virtual routers in three ways:
//!
//! - Members with a link become Active together. One member that still receives advertisements keeps the group Backup,
//!   so a partition of the LAN alone does not create two gateways.
//! - Each takeover has an [`Epoch`]. Within the pair the better [`Standing`] wins, then the node with more links, then
//!   the higher epoch. Priority and address decide only against routers without an epoch.
//! - Heartbeats on the HA links speed up failure detection, and block a takeover while the peer reports Active. Their
//!   absence alone does not trigger one.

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
mod standing;

use core::time::Duration;

use types::{Epoch, Instant, PeerState};

pub use self::action::{
    Action, DetectionSource, DualActive, GroupReport, StateName, Transition, TransitionCause,
};
pub use self::effective_priority::{LINK_DOWN_PENALTY, links_down};
pub use self::event::{Event, GroupPlan, HeartbeatState, InvalidGroup, MemberId, MemberPlan};
pub use self::probing::TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE;
pub use self::reconfigure::{CONFIG_CHANGE_GRACE_PERIOD, KeptOrAddedMember};
pub use self::simulated_failure::MAX_SIMULATED_FAILURE_ADVERT_INTERVALS;
pub use self::standing::Standing;

use self::backup::BackupState;
use self::dual_active::DualActiveState;
use self::effective_priority::PriorityState;
use self::member::Member;
use self::peer::PeerView;
use self::probing::ConflictProbeSchedule;
use self::simulated_failure::SimulatedFailure;
use crate::advert::Advert;
use crate::router::{RouterEvent, VirtualRouter};

/// The externally visible state of a redundancy group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum GroupState {
    /// The redundancy group has not started, or has stopped.
    Initialize,
    /// On standby with all links up, ready to take over.
    Backup,
    /// Holding the active role and forwarding under `epoch`.
    Active {
        /// The epoch that this node claimed for its active role.
        epoch: Epoch,
    },
    /// On standby with a link down; takes over only if no other node has more links.
    Fault {
        /// The members whose link is down.
        down: Vec<MemberId>,
    },
}

/// The group's internal state with its per-state data. Link states are kept in the members.
#[derive(Clone, Copy, Debug)]
enum Role {
    Initialize,
    Backup(BackupState),
    Active { epoch: Epoch },
}

/// The state machine of one redundancy group on the local node.
#[derive(Clone, Debug)]
pub struct Group {
    plan: GroupPlan,
    members: Vec<Member>,
    role: Role,
    peer: PeerView,
    conflict: DualActiveState,
    probing: ConflictProbeSchedule,
    priority_state: PriorityState,
    evidence: standing::Evidence,
    /// Set while this node simulates its own failure for a drill (a failover test).
    simulated_failure: Option<SimulatedFailure>,
    /// Whether link failures are injected for a drill; see [`Event::InjectedFault`].
    is_fault_injected: bool,
    /// The highest epoch known to have been claimed for this group by any node.
    highest_epoch: Epoch,
    /// The highest epoch known in the router's other redundancy groups, which the next claim must exceed.
    other_groups_epoch: Epoch,
    last_claimed_epoch: Epoch,
    /// The end of the hold time after startup, before which this node does not take over.
    start_hold_ends_at: Instant,
    /// When the last advertisement or heartbeat of another Active router was received.
    active_last_seen_at: Option<Instant>,
    /// The end of the period after a configuration change in which the nodes may run different settings.
    settles_at: Option<Instant>,
}

impl Group {
    /// Creates a redundancy group in the Initialize state, with all links down.
    pub fn new(plan: GroupPlan) -> Result<Self, InvalidGroup> {
        let plan = plan.validated()?;
        let members = (0..u8::MAX)
            .zip(&plan.members)
            .map(|(id, member)| Member::new(MemberId(id), member, &plan))
            .collect();
        Ok(Self {
            members,
            role: Role::Initialize,
            peer: PeerView::new(plan.peer_sources.clone()),
            conflict: DualActiveState::default(),
            probing: ConflictProbeSchedule::default(),
            priority_state: PriorityState::new(plan.priority),
            evidence: standing::Evidence::default(),
            simulated_failure: None,
            is_fault_injected: false,
            highest_epoch: plan.initial_epoch,
            other_groups_epoch: Epoch::NONE,
            last_claimed_epoch: Epoch::NONE,
            start_hold_ends_at: Instant::FAR_FUTURE,
            active_last_seen_at: None,
            settles_at: None,
            plan,
        })
    }

    /// The group's current state.
    pub fn state(&self) -> GroupState {
        match self.role {
            Role::Initialize => GroupState::Initialize,
            Role::Backup(_) => match self.members_with_link_down() {
                down if down.is_empty() => GroupState::Backup,
                down => GroupState::Fault { down },
            },
            Role::Active { epoch } => GroupState::Active { epoch },
        }
    }

    /// The group's current state, without its epoch or list of failed links.
    pub fn state_name(&self) -> StateName {
        match self.role {
            Role::Initialize => StateName::Initialize,
            Role::Backup(_) if self.links_down() > 0 => StateName::Fault,
            Role::Backup(_) => StateName::Backup,
            Role::Active { .. } => StateName::Active,
        }
    }

    /// The highest epoch known to have been claimed for this group by any node.
    pub const fn highest_epoch(&self) -> Epoch {
        self.highest_epoch
    }

    /// Whether `source` is a configured or learned source address of the peer's advertisements.
    pub fn is_peer_advert_source(&self, source: std::net::IpAddr) -> bool {
        self.peer.is_advert_source(source)
    }

    /// The configured advertisement interval.
    pub const fn advert_interval(&self) -> crate::AdvertInterval {
        self.plan.interval
    }

    /// Iterates over the members' virtual routers, in the order of `GroupPlan::members`.
    pub fn virtual_routers(&self) -> impl Iterator<Item = (MemberId, &VirtualRouter)> {
        self.members.iter().map(|it| (it.id, &it.router))
    }

    /// The end of the hold time after startup, before which this node does not take over.
    pub const fn startup_takeover_delay_ends_at(&self) -> Instant {
        self.start_hold_ends_at
    }

    /// The group state to send in a heartbeat. `receives_peer` is whether the peer's heartbeats arrive on that HA link.
    pub fn state_for_heartbeat(&self, receives_peer: bool, now: Instant) -> HeartbeatState {
        let (state, epoch, parting) = match self.role {
            Role::Initialize => (PeerState::Initialize, self.highest_epoch, None),
            Role::Backup(backup) => {
                let has_all_links = self.links_down() == 0;
                let state = backup.heartbeat_state(has_all_links, now);
                (state, self.highest_epoch, backup.switchover_reason)
            }
            Role::Active { epoch } => (PeerState::Active, epoch, None),
        };
        HeartbeatState {
            node: self.plan.node,
            state,
            epoch,
            priority: self.plan.priority,
            lost: self.reported_penalty(),
            parting,
            hears_us: receives_peer,
            boot: self.plan.boot,
        }
    }

    /// When the next [`Event::Tick`] is due; `None` while no timer is running.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.role {
            Role::Initialize => None,
            Role::Backup(backup) => {
                let takeover = self.takeover_due_at(&backup);
                takeover.into_iter().chain(backup.drain_deadline()).min()
            }
            Role::Active { .. } => self
                .members
                .iter()
                .filter_map(|member| member.router.next_deadline())
                .chain(self.simulated_failure.map(|silence| silence.ends_at))
                .chain(self.conflict.reassert_active_at)
                .chain(self.conflict_probe_due_at())
                .min(),
        }
    }

    /// Processes `event`. The returned actions must be executed in order.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<Action> {
        self.end_config_grace_period_if_due(now);
        let mut actions = self.dispatch_event(event, now);
        self.update_effective_priority(now);
        self.send_conflict_probe_if_due(&mut actions, now);
        self.suppress_if_simulating_failure(actions)
    }

    fn dispatch_event(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::Startup => self.startup(now),
            Event::Shutdown => self.shutdown(now),
            Event::Tick => self.on_tick(now),
            Event::Heard { member, advert } => self.on_advert(member, advert, now),
            Event::LinkUp(member) => self.on_link_up(member, now),
            Event::LinkDown(member) => self.on_link_down(member, now),

            Event::PeerSources(sources) => {
                self.peer.add_advert_sources(sources);
                Vec::new()
            }
            Event::PeerHeartbeat(claim) => self.on_heartbeat(claim, now),
            Event::PeerSilent => self.on_heartbeat_timeout(now),
            Event::Paired(is_paired) => {
                self.probing.has_peer_node = is_paired;
                Vec::new()
            }
            Event::Probed { member, probe } => self.on_conflict_probe(member, probe, now),
            Event::RouterSilent(member, silence) => self.on_liveness_timeout(member, silence, now),
            Event::SeenEpoch(epoch) => self.on_epoch_recorded_in_raft(epoch, false, now),
            Event::PastEpoch(epoch) => self.on_epoch_recorded_in_raft(epoch, true, now),
            Event::OtherGroupsEpoch(epoch) => {
                self.other_groups_epoch = self.other_groups_epoch.max(epoch);
                Vec::new()
            }
            Event::PeerOnLink(member) => {
                self.confirm_link(member);
                Vec::new()
            }
            Event::PeerServes(peer) => self.on_peer_serves(peer, now),
            Event::SecondWithTraffic => {
                self.count_second_with_traffic();
                Vec::new()
            }
            Event::PlayDead => self.start_simulated_failure(now),
            Event::InjectedFault(begins) => {
                self.is_fault_injected = begins;
                Vec::new()
            }
            Event::Recall => self.request_active_role_back(),
            Event::Release(reason) => self.on_release_request(reason, now),
            Event::Tracked(penalty) => self.update_penalties(|it| it.penalty = penalty),
            Event::Maintenance(begins) => self.update_penalties(|it| it.in_maintenance = begins),
            Event::Late(lateness) => {
                if let Role::Backup(backup) = &mut self.role {
                    backup.compensate_for_late_wakeup(lateness, self.plan.interval.duration(), now);
                }
                Vec::new()
            }
        }
    }

    /// Enters Backup, and waits a full `Active_Down_Interval` before taking over, unless this is the address owner.
    fn startup(&mut self, now: Instant) -> Vec<Action> {
        if !matches!(self.role, Role::Initialize) {
            return Vec::new();
        }
        self.start_hold_ends_at = now + self.plan.start_hold;
        let from = self.state_name();
        for member in self.members.iter_mut().filter(|member| member.link_up) {
            member.last_advert = None;
            member.handle_event(RouterEvent::Listen, now);
        }
        self.role = Role::Backup(BackupState::without_takeover_until(self.start_hold_ends_at));
        let report = self.report_transition(from, TransitionCause::Startup, now, now);
        vec![Action::Heartbeat, report]
    }

    fn on_tick(&mut self, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => {
                let mut actions = self.finish_drain_if_due(now);
                actions.extend(self.take_over_if_due(now));
                actions
            }
            Role::Active { .. } => {
                let mut actions = Vec::new();
                if self.simulated_failure.is_some_and(|it| it.ends_at <= now) {
                    actions.extend(self.end_simulated_failure());
                }
                actions.extend(self.dispatch_to_members(RouterEvent::Tick, now));
                actions.extend(self.reassert_active_role_if_due(now));
                actions
            }
        }
    }

    fn on_advert(&mut self, member: MemberId, advert: Advert, now: Instant) -> Vec<Action> {
        if !self.is_link_up(member) {
            return Vec::new();
        }
        self.record_advert_or_heartbeat();
        self.evidence.has_heard_router |= !self.is_active();
        if self.peer.is_advert_source(advert.source) {
            self.confirm_link(member);
        }
        match self.role {
            Role::Initialize => Vec::new(),
            Role::Backup(_) => self.on_advert_as_backup(member, advert, now),
            Role::Active { .. } => self.on_advert_as_active(member, advert, now),
        }
    }

    /// Moves all virtual routers to Initialize; those that were Active send priority 0.
    fn shutdown(&mut self, now: Instant) -> Vec<Action> {
        let from = self.state_name();
        let forwards = match self.role {
            Role::Initialize => return Vec::new(),
            Role::Backup(backup) => backup.is_draining(),
            Role::Active { .. } => true,
        };
        let mut actions: Vec<_> = forwards.then_some(Action::CloseGate).into_iter().collect();
        actions.extend(self.dispatch_to_members(RouterEvent::Shutdown, now));
        self.role = Role::Initialize;
        self.peer.in_dual_active_conflict = false;
        actions.push(Action::Heartbeat);
        actions.push(self.report_transition(from, TransitionCause::Shutdown, now, now));
        actions
    }

    /// Passes `event` to every member whose link is up. The others stay in Initialize.
    fn dispatch_to_members(&mut self, event: RouterEvent, now: Instant) -> Vec<Action> {
        let linked = self.members.iter_mut().filter(|it| it.link_up);
        linked.flat_map(|it| it.handle_event(event, now)).collect()
    }

    fn active_down_interval(&self) -> Duration {
        self.plan.interval.active_down_interval(self.plan.priority)
    }

    const fn is_active(&self) -> bool {
        matches!(self.role, Role::Active { .. })
    }

    fn members_with_link_up(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().filter(|it| it.link_up).map(|it| it.id)
    }

    fn announce_addresses_on_up_links(&self) -> impl Iterator<Item = Action> {
        self.members_with_link_up()
            .map(|member| Action::Announce { member })
    }

    fn report_transition(
        &self,
        from: StateName,
        cause: TransitionCause,
        detected_at: Instant,
        decided_at: Instant,
    ) -> Action {
        Action::Report(GroupReport::Transition(Transition {
            from,
            to: self.state_name(),
            epoch: match from {
                StateName::Active => self.last_claimed_epoch,
                StateName::Initialize | StateName::Backup | StateName::Fault => self.highest_epoch,
            },
            cause,
            last_heard_at: self
                .active_last_seen_at
                .filter(|_| cause != TransitionCause::NobodyElse),
            detected_at,
            decided_at,
        }))
    }
}
