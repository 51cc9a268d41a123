//! Decides whether and when the active node switches over to its peer.
//!
//! ```text
//! peer reaches tracked neighbours that this node lost ──► peer is eligible ──────────► switch over
//! peer asks for the role back after a drill ────────────► peer is eligible ──────────► switch over
//! peer is silent, and this node has lost reachability since ─────────────────────────► offer the role
//! peer is active for the first group, and the fabric is down ────────────────────────► offer the role
//! peer has the higher priority ──► policy ──► peer is ready ──► hold time ──► window ─► switch over
//! ```
//!
//! The standby never preempts for these reasons: forwarding continues during a switchover, and the active
//! node knows best what would be lost.

mod budget;
mod effective_priority;
mod next_action;
mod policy;

use core::time::Duration;

use types::{Instant, SwitchoverReason};

use self::budget::{BUDGET, Budget};
pub use self::effective_priority::EffectivePriority;
pub use self::next_action::NextAction;
pub use self::policy::{Hours, Policy};
use crate::measured::Impact;

/// Who gets the role knows why from the next heartbeat.
const WORD: Duration = Duration::from_millis(100);
/// What is out of reach so soon after an order was so when it was given.
const ORDERED: Duration = Duration::from_secs(10);
/// For how long the other node has the role in a drill.
pub const LENT: Duration = Duration::from_secs(10);
/// For it to see afterwards that nothing speaks against this node, and to give the role back.
pub const RETURN: Duration = Duration::from_secs(5);
/// For heartbeats to come back, and for what is lost.
const UNHEARD: Duration = Duration::from_millis(500);
/// For a node that has more links to get the sessions that it lacks.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a node that has a VLAN or an essential service which this one lacks. Detecting those takes longer.
const OUTAGE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// For both nodes to have seen the same carrier: a switch that restarts gives both links back.
const CARRIER: Duration = Duration::from_millis(100);

/// For the fabric to come back, when heartbeats have stopped as well, before groups that are apart come together.
pub const STRAY: Duration = Duration::from_millis(300);
/// Between two attempts at that: the other node may lack a link.
const JOINS_EVERY: Duration = Duration::from_secs(10);

/// For a neighbour that is asked once a second to be missed again.
const HEALED: Duration = Duration::from_secs(5);

/// An operator's placement request, learned from the peer or the cluster.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PlacementRequest {
    /// Nothing in particular.
    #[default]
    Nothing,
    /// The other node has given the role to this one on an order: it belongs here until that changes.
    Here,
    /// Somebody works on the other node, or it has lent the role for a drill: as long as that goes on, it is better here.
    HereForNow,
    /// The other node has lent the role for a drill, and wants it back.
    Back,
    /// It wants it back at once, because packets get lost.
    Recalled,
}

impl PlacementRequest {
    /// Why the other node has given the role away, which this one has had since.
    pub fn told_by(parting: Option<SwitchoverReason>, had_for: Duration) -> Self {
        match parting {
            Some(SwitchoverReason::Order) => Self::Here,
            Some(SwitchoverReason::Drill) if had_for < LENT => Self::HereForNow,
            // Who does not give it back by then has a reason that may hold for hours.
            Some(SwitchoverReason::Drill) if had_for < LENT + RETURN => Self::Back,
            Some(SwitchoverReason::Recall) if had_for < LENT + RETURN => Self::Recalled,
            Some(
                SwitchoverReason::Stop
                | SwitchoverReason::Recall
                | SwitchoverReason::OutOfReach
                | SwitchoverReason::Revert
                | SwitchoverReason::Apart
                | SwitchoverReason::Maintenance
                | SwitchoverReason::Drill,
            )
            | None => Self::Nothing,
        }
    }
}

/// How ready the peer is to take over. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PeerReadiness {
    /// Nothing.
    Nobody,
    /// Forward.
    Able,
    /// Go on with all sessions on all interfaces, but perhaps those on which this node is cut off.
    Fit,
    /// The same, and nothing at all speaks against it.
    Whole,
}

/// The state of a redundancy group other than the router's first.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum GroupAffinity {
    /// That is on this node, or packets can cross to it, or it is this group itself.
    #[default]
    Kept,
    /// The other node has it, and no packet crosses.
    Lost,
    /// The same, and by its last word that node is cut off from a network of this group: what works here stays here.
    Useless,
}

/// Inputs to the active node's placement decision.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Facts {
    /// Since when it has it; `None` when it does not.
    pub active_since: Option<Instant>,
    /// What it is worth.
    pub ours: EffectivePriority,
    /// What the other node is worth, while it is heard.
    pub theirs: Option<EffectivePriority>,
    /// What the other node would be worth at best: its priority as configured, and nothing lost.
    pub theirs_at_best: EffectivePriority,
    /// What the other node could do with the role.
    pub successor: PeerReadiness,
    /// How long after a loss here the other node has noticed if it has the same.
    pub doubt: Duration,
    /// The most severe fault of a service on this node. An isolated VLAN counts as essential.
    pub fault: Option<Impact>,
    /// What an operator wants.
    pub wish: PlacementRequest,
    /// The other node relies on all tracked neighbours, and hears this one on all shared networks.
    pub reaches_all: bool,
    /// Somebody works on the router.
    pub in_maintenance: bool,
    /// Somebody works on this node: that alone is no reason to offer the role to a node that is not heard.
    pub is_worked_on: bool,
    /// Whether the group can stay apart from the router's first one.
    pub company: GroupAffinity,
    /// The hour of the day in UTC, 0 to 23.
    pub hour: u8,
}

/// How the role came.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    at: Instant,
    /// What was out of reach then, and has been ever since.
    lost: u16,
    /// The part of [`Facts::fault`] that has lasted since then.
    fault: Option<Impact>,
    /// Since when less is.
    healed_since: Option<Instant>,
    /// How many links the other node lacked then.
    links_down_there: u16,
    /// On an operator's word: that stays so, whatever becomes of the node that has told it.
    was_ordered: bool,
}

/// The placement state machine.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    came: Option<Arrival>,
    /// Since when the other node reaches more.
    outweighed_since: Option<Instant>,
    /// Since when the other node, which is not heard, might reach more.
    surpassed_since: Option<Instant>,
    /// Since when the other node could serve a link that is missing here.
    able_since: Option<Instant>,
    /// Since when nothing speaks against giving it back.
    ready_since: Option<Instant>,
    /// When the role was last offered to join the first group.
    joined_at: Option<Instant>,
    /// When the role went back.
    went_back: Budget,
    /// When it was offered: a node that is cut off can do that however often the role went back.
    was_offered: Budget,
}

impl Placement {
    /// Judges. Whoever gets [`NextAction::Leaves`] or [`NextAction::GoesBack`] hands the role over.
    pub fn look(
        &mut self,
        (policy, hold_time): (Policy, Duration),
        facts: &Facts,
        now: Instant,
    ) -> NextAction {
        let Some(since) = facts.active_since else {
            self.outweighed_since = None;
            self.surpassed_since = None;
            self.able_since = None;
            self.ready_since = None;
            return NextAction::AtHome;
        };
        let arrival = self.arrival(since, facts, now);
        if facts.company != GroupAffinity::Kept {
            return self.stray(facts, now);
        }
        let Some(theirs) = facts.theirs else {
            self.outweighed_since = None;
            self.able_since = None;
            self.ready_since = None;
            return self.unheard(arrival, facts, now);
        };
        self.surpassed_since = None;
        let is_due = match facts.wish {
            PlacementRequest::Back => facts.successor >= PeerReadiness::Fit,
            // That it does not hear this node somewhere may be the very fault that the drill has found.
            PlacementRequest::Recalled => facts.successor >= PeerReadiness::Able,
            PlacementRequest::Nothing | PlacementRequest::Here | PlacementRequest::HereForNow => {
                false
            }
        };
        if is_due && !facts.ours.reaches_more_than(theirs) {
            return NextAction::GoesBack;
        }
        if theirs.reaches_more_than(facts.ours) {
            self.ready_since = None;
            let has_more_links = theirs.links_down < facts.ours.links_down;
            return self.outweighed(arrival, has_more_links, facts, now);
        }
        self.outweighed_since = None;
        self.able_since = None;
        if theirs.score() <= facts.ours.score() {
            self.ready_since = None;
            return NextAction::AtHome;
        }
        if policy != Policy::Never && now - since < WORD {
            return NextAction::Doubts;
        }
        self.away((policy, hold_time), arrival, facts, now)
    }

    fn arrival(&mut self, since: Instant, facts: &Facts, now: Instant) -> Arrival {
        let before = self.came.filter(|came| came.at == since);
        let mut arrival = before.unwrap_or(Arrival {
            at: since,
            lost: facts.ours.lost,
            fault: facts.fault,
            healed_since: None,
            links_down_there: facts.theirs.map_or(0, |theirs| theirs.links_down),
            was_ordered: false,
        });
        arrival.fault = arrival.fault.min(facts.fault);
        arrival.was_ordered |= facts.wish == PlacementRequest::Here;
        if arrival.was_ordered && now - since < ORDERED {
            arrival.lost = arrival.lost.max(facts.ours.lost);
        }
        // What has come back for good since, and is lost again, is news. A neighbour that is asked in another way than before
        // counts as reached until it has not answered.
        let is_less = facts.ours.lost < arrival.lost;
        arrival.healed_since = is_less.then(|| arrival.healed_since.unwrap_or(now));
        if arrival
            .healed_since
            .is_some_and(|since| now - since >= HEALED)
        {
            arrival.lost = facts.ours.lost;
        }
        self.came = Some(arrival);
        arrival
    }

    /// What is for sessions of the other node vanishes here.
    fn stray(&mut self, facts: &Facts, now: Instant) -> NextAction {
        let is_able = facts.theirs.is_none() || facts.successor >= PeerReadiness::Able;
        let is_able = is_able && facts.company == GroupAffinity::Lost;
        if !is_able || self.joined_at.is_some_and(|at| now - at < JOINS_EVERY) {
            return NextAction::IsStranded;
        }
        self.joined_at = Some(now);
        NextAction::Joins
    }

    /// Nobody can say whether the other node reaches what is out of reach here. It is asked by an offer, once for each loss:
    /// whoever gets the role with the loss, or gets it back, has had its turn.
    fn unheard(&mut self, arrival: Arrival, facts: &Facts, now: Instant) -> NextAction {
        let ours = facts.ours;
        if facts.is_worked_on
            || ours.lost <= arrival.lost
            || !facts.theirs_at_best.reaches_more_than(ours)
        {
            self.surpassed_since = None;
            return NextAction::AtHome;
        }
        let since = *self.surpassed_since.get_or_insert(now);
        if now - since < UNHEARD {
            return NextAction::Doubts;
        }
        let held = self.was_offered.spend(now);
        held.map_or(NextAction::IsOffered, NextAction::IsHeld)
    }

    /// The other node reaches more.
    fn outweighed(
        &mut self,
        arrival: Arrival,
        has_more_links: bool,
        facts: &Facts,
        now: Instant,
    ) -> NextAction {
        let outweighed_since = *self.outweighed_since.get_or_insert(now);
        let has_outage = facts.fault == Some(Impact::Essential) && !facts.is_worked_on;
        let sync_timeout = if has_outage {
            OUTAGE_SYNC_TIMEOUT
        } else {
            SYNC_TIMEOUT
        };
        let is_able = (has_more_links || has_outage) && facts.successor >= PeerReadiness::Able;
        self.able_since = is_able.then(|| self.able_since.unwrap_or(now));
        let able_since = self.able_since;
        let was_so_then = facts.ours.lost <= arrival.lost && facts.fault <= arrival.fault;
        // Who is worked on still serves a link that nobody else has.
        let for_now = facts.wish == PlacementRequest::HereForNow && !has_more_links;
        // Whoever gave the order did not know of links that are back there since.
        let links_down_there = facts.theirs.map_or(0, |theirs| theirs.links_down);
        let has_gained = has_more_links && links_down_there < arrival.links_down_there;
        let is_wanted_here = (arrival.was_ordered && !has_gained) || for_now;
        let doubt = if has_more_links { CARRIER } else { facts.doubt };
        if was_so_then && is_wanted_here {
            NextAction::IsWantedHere
        } else if (was_so_then && now - arrival.at < WORD) || now - outweighed_since < doubt {
            NextAction::Doubts
        } else if facts.successor >= PeerReadiness::Fit {
            NextAction::Leaves
        } else if able_since.is_some_and(|since| now - since >= sync_timeout) {
            // Sessions that it lacks are fewer than the packets that get lost here.
            NextAction::Leaves
        } else {
            NextAction::IsCutOff
        }
    }

    /// The other node has the higher priority, and both reach the same.
    fn away(
        &mut self,
        (policy, hold_time): (Policy, Duration),
        arrival: Arrival,
        facts: &Facts,
        now: Instant,
    ) -> NextAction {
        let is_whole = facts.successor == PeerReadiness::Whole && facts.reaches_all;
        self.ready_since = is_whole.then(|| self.ready_since.unwrap_or(now));
        let outlook = match policy {
            Policy::Never => NextAction::Stays,
            Policy::Manual if is_whole => NextAction::AwaitsOrder,
            Policy::Manual => NextAction::AwaitsReadiness,
            _ if arrival.was_ordered || facts.in_maintenance => NextAction::IsWantedHere,
            _ if facts.wish == PlacementRequest::HereForNow => NextAction::IsWantedHere,
            Policy::Immediate if facts.successor >= PeerReadiness::Able && facts.reaches_all => {
                NextAction::GoesBack
            }
            Policy::Immediate => NextAction::AwaitsReadiness,
            Policy::WhenReady => self.after_hold_time(hold_time, now),
            Policy::AtWindow(hours) if hours.contain(facts.hour) => {
                self.after_hold_time(hold_time, now)
            }
            Policy::AtWindow(_) => NextAction::AwaitsWindow,
        };
        if outlook != NextAction::GoesBack {
            return outlook;
        }
        if let Some(rest) = self.went_back.spend(now) {
            return NextAction::IsHeld(rest);
        }
        self.ready_since = None;
        outlook
    }

    fn after_hold_time(&self, hold_time: Duration, now: Instant) -> NextAction {
        let Some(since) = self.ready_since else {
            return NextAction::AwaitsReadiness;
        };
        match hold_time.checked_sub(now - since) {
            Some(rest) if !rest.is_zero() => NextAction::Holds(rest),
            Some(_) | None => NextAction::GoesBack,
        }
    }
}

#[cfg(test)]
mod tests;
