//! One virtual router of one address family: the state machine of RFC 9568 §6.4.
//!
//! ```text
//!                Startup (owner), Promote
//!      ┌───────────────────────────────────────────┐
//!      │                                           ▼
//!  Initialize ──Startup──► Backup ──down timer──► Active
//!      ▲                    │  ▲     Promote       │ │
//!      └─────Shutdown───────┘  └─better advert─────┘ │
//!      └─────Shutdown (priority 0)───────────────────┘
//! ```
//! `Listen`, `Promote`, `Withdraw` and `Yield` are extensions that the redundancy group uses.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Instant, Vrid};

use crate::advert::{Advert, Family, Priority};
use crate::election::{self, ElectionResult};
use crate::timers::AdvertInterval;

/// The configuration of a virtual router.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RouterPlan {
    /// The virtual router ID.
    pub vrid: Vrid,
    /// The virtual router's address family.
    pub family: Family,
    /// The local priority; with [`Priority::ADDRESS_OWNER`] the router is Active from the start.
    pub priority: Priority,
    /// The `Advertisement_Interval` of RFC 9568.
    pub interval: AdvertInterval,
    /// The `Preempt_Mode` of RFC 9568. Unlike in the RFC, it is off by default, so that a working gateway is not
    /// replaced.
    pub preempt_mode: bool,
    /// The source address of this router's advertisements.
    pub source: IpAddr,
}

/// The state of a virtual router, with the deadline of that state's timer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RouterState {
    /// The virtual router has not started.
    Initialize,
    /// The virtual router monitors the advertisements of the Active router.
    Backup {
        /// `Active_Down_Timer`: when the Active router is considered down.
        active_down_at: Instant,
    },
    /// The virtual router sends advertisements and serves the virtual addresses.
    Active {
        /// `Adver_Timer`: when the next advert is due.
        adver_at: Instant,
    },
}

/// An input to a virtual router.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RouterEvent {
    /// The interface is ready.
    Startup,
    /// The interface went down, or the process is stopping.
    Shutdown,
    /// Time has passed; due timers fire.
    Tick,
    /// A valid advertisement was received from another router.
    AdvertReceived(Advert),
    /// Start as Backup, and leave the takeover to the redundancy group. An address owner's down timer expires at once.
    Listen,
    /// Become Active now, because the redundancy group takes over.
    Promote,
    /// Become Backup and send priority 0, because the group releases the role before another router has it.
    Withdraw,
    /// Become Backup without sending anything, because another router is already Active.
    Yield,
    /// Expire the down timer now, because a faster liveness check has found the Active router down.
    Expire,
}

/// An action that a virtual router emits.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RouterAction {
    /// Send one ADVERTISEMENT with this priority.
    Advertise(Priority),
    /// Send a gratuitous ARP or unsolicited NA for every virtual address.
    Announce,
}

/// The state machine of one VRRP virtual router (RFC 9568 §6.4); the module documentation has its diagram.
#[derive(Clone, Debug)]
pub struct VirtualRouter {
    plan: RouterPlan,
    /// `Active_Adver_Interval`: the Active router's advertisement interval, which may differ from the local one.
    active_adver_interval: AdvertInterval,
    state: RouterState,
}

impl VirtualRouter {
    /// Creates a virtual router in the Initialize state.
    pub const fn new(plan: RouterPlan) -> Self {
        Self {
            plan,
            active_adver_interval: plan.interval,
            state: RouterState::Initialize,
        }
    }

    /// The virtual router's configuration.
    pub const fn plan(&self) -> &RouterPlan {
        &self.plan
    }

    /// Changes the local priority. Running timers are not affected.
    pub const fn set_priority(&mut self, priority: Priority) {
        self.plan.priority = priority;
    }

    /// Changes `Preempt_Mode`.
    pub const fn set_preempt_mode(&mut self, preempt_mode: bool) {
        self.plan.preempt_mode = preempt_mode;
    }

    /// Changes `Advertisement_Interval`. An Active router advertises at the next tick, so that Backups learn it in time.
    pub fn set_interval(&mut self, interval: AdvertInterval, now: Instant) {
        if let RouterState::Active { adver_at } = &mut self.state
            && interval != self.plan.interval
        {
            *adver_at = now;
        }
        self.plan.interval = interval;
    }

    /// Changes the source address of the advertisements.
    pub const fn set_source(&mut self, source: IpAddr) {
        self.plan.source = source;
    }

    /// The virtual router's current state.
    pub const fn state(&self) -> RouterState {
        self.state
    }

    /// The Active router's advertisement interval, from which a Backup computes its timers.
    pub const fn active_adver_interval(&self) -> AdvertInterval {
        self.active_adver_interval
    }

    /// When the next `Tick` is due; `None` in Initialize.
    pub const fn next_deadline(&self) -> Option<Instant> {
        match self.state {
            RouterState::Initialize => None,
            RouterState::Backup { active_down_at } => Some(active_down_at),
            RouterState::Active { adver_at } => Some(adver_at),
        }
    }

    /// Processes `event` as specified in RFC 9568 §6.4, and returns the resulting actions. Events that do not apply to
    /// the current state are ignored.
    #[expect(clippy::match_same_arms, reason = "one arm for each row of the table")]
    pub fn handle(&mut self, event: RouterEvent, now: Instant) -> Vec<RouterAction> {
        use RouterEvent as E;
        use RouterState as S;
        match (self.state, event) {
            // §6.4.1 Initialize.
            (S::Initialize, E::Startup) if self.plan.priority == Priority::ADDRESS_OWNER => {
                self.become_active(now)
            }
            (S::Initialize, E::Startup) => self.become_backup(self.plan.interval, now),
            // §6.4.2 Backup.
            (S::Backup { .. }, E::Shutdown) => self.stop(),
            (S::Backup { active_down_at }, E::Tick) if now >= active_down_at => {
                self.become_active(now)
            }
            (S::Backup { .. }, E::AdvertReceived(advert)) => self.on_advert_as_backup(advert, now),
            // §6.4.3 Active.
            (S::Active { .. }, E::Shutdown) => {
                self.stop();
                vec![RouterAction::Advertise(Priority::RELEASE_ACTIVE_ROLE)]
            }
            (S::Active { adver_at }, E::Tick) if now >= adver_at => {
                self.advertise(next_advert_at(adver_at, self.plan.interval, now))
            }
            (S::Active { .. }, E::AdvertReceived(advert)) => self.on_advert_as_active(advert, now),
            // Extensions for the redundancy group.
            (S::Initialize, E::Listen) if self.plan.priority == Priority::ADDRESS_OWNER => {
                self.enter_backup_until(now)
            }
            (S::Initialize, E::Listen) => self.become_backup(self.plan.interval, now),
            (S::Initialize | S::Backup { .. }, E::Promote) => self.become_active(now),
            (S::Active { .. }, E::Withdraw) => {
                self.become_backup(self.plan.interval, now);
                vec![RouterAction::Advertise(Priority::RELEASE_ACTIVE_ROLE)]
            }
            (S::Active { .. }, E::Yield) => self.become_backup(self.plan.interval, now),
            (S::Backup { active_down_at }, E::Expire) => {
                self.enter_backup_until(active_down_at.min(now))
            }
            // Nothing to do.
            (
                S::Initialize,
                E::Shutdown | E::Tick | E::AdvertReceived(_) | E::Withdraw | E::Yield,
            )
            | (S::Initialize | S::Active { .. }, E::Expire)
            | (S::Backup { .. }, E::Startup | E::Listen | E::Tick | E::Withdraw | E::Yield)
            | (S::Active { .. }, E::Startup | E::Listen | E::Tick | E::Promote) => Vec::new(),
        }
    }

    /// Handles an ADVERTISEMENT in the Backup state (RFC 9568 §6.4.2).
    fn on_advert_as_backup(&mut self, advert: Advert, now: Instant) -> Vec<RouterAction> {
        if advert.priority == Priority::RELEASE_ACTIVE_ROLE {
            // Wait only the skew time, so that the Backup with the highest priority takes over first.
            let skew = self.active_adver_interval.skew_time(self.plan.priority);
            self.enter_backup_until(now + skew)
        } else if !self.plan.preempt_mode || advert.priority >= self.plan.priority {
            self.become_backup(advert.interval, now)
        } else {
            // Discard the advertisement; the down timer keeps running, and this router preempts when it fires.
            Vec::new()
        }
    }

    /// Handles an ADVERTISEMENT in the Active state (RFC 9568 §6.4.3).
    fn on_advert_as_active(&mut self, advert: Advert, now: Instant) -> Vec<RouterAction> {
        let ours = (self.plan.priority, self.plan.source);
        let theirs = (advert.priority, advert.source);
        if advert.priority == Priority::RELEASE_ACTIVE_ROLE
            || election::elect_by_priority_then_address(ours, theirs) == ElectionResult::Stay
        {
            // Advertise at once, so that the other router and all switches learn which router stays Active.
            self.advertise(now + self.plan.interval.duration())
        } else {
            self.become_backup(advert.interval, now)
        }
    }

    fn become_active(&mut self, now: Instant) -> Vec<RouterAction> {
        let mut actions = self.advertise(now + self.plan.interval.duration());
        actions.push(RouterAction::Announce);
        actions
    }

    fn become_backup(&mut self, interval: AdvertInterval, now: Instant) -> Vec<RouterAction> {
        self.active_adver_interval = interval;
        self.enter_backup_until(now + interval.active_down_interval(self.plan.priority))
    }

    /// Enters Backup, with an `Active_Down_Timer` that fires at `active_down_at`.
    fn enter_backup_until(&mut self, active_down_at: Instant) -> Vec<RouterAction> {
        self.state = RouterState::Backup { active_down_at };
        Vec::new()
    }

    /// Enters Active and advertises, with an `Adver_Timer` that fires at `adver_at`.
    fn advertise(&mut self, adver_at: Instant) -> Vec<RouterAction> {
        self.state = RouterState::Active { adver_at };
        vec![RouterAction::Advertise(self.plan.priority)]
    }

    fn stop(&mut self) -> Vec<RouterAction> {
        self.state = RouterState::Initialize;
        Vec::new()
    }
}

/// The time of the next advertisement. A late one does not shift the schedule, unless a whole interval was missed.
fn next_advert_at(due: Instant, interval: AdvertInterval, now: Instant) -> Instant {
    let next = due + interval.duration();
    if next > now {
        next
    } else {
        now + interval.duration()
    }
}
