//! Computes the effective priority: the configured priority less penalties for lost neighbours and links.
//!
//! Maintenance counts as losing all neighbours, which is less than any link, so the node still serves links
//! that its peer cannot.
//!
//! Penalties never cause preemption within the pair. The nodes exchange them, and the caller decides on a
//! switchover because it knows more, such as whether the peer has all sessions. Third-party routers see the
//! lower priority slightly later, so that the peer goes first.

use core::cmp::Reverse;
use core::time::Duration;

use types::{Instant, NodeId};

use super::action::Action;
use super::event::PeerClaim;
use super::peer::Hearing;
use super::{Group, Role};
use crate::advert::Priority;
use crate::tracking::{PriorityPenalty, question_interval};

/// For the pair to sort it out before others hear of it.
const PAIR_FIRST: Duration = Duration::from_secs(1);

/// What a link that is down takes from a node's worth, for each virtual router on it: more than tracked neighbours together
/// usually do.
pub const LINK: u16 = 1024;
/// What maintenance takes, and tracked neighbours at most.
const MOST_BUT_A_LINK: u16 = LINK - 1;

/// How many virtual routers without a link are in what a node says that it has lost.
pub const fn links_down(lost: u16) -> u16 {
    lost / LINK
}

/// What tracking makes of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Weight {
    pub(super) handicap: PriorityPenalty,
    pub(super) in_maintenance: bool,
    /// Since when something has been lost.
    lost_since: Option<Instant>,
    /// What adverts say and elections count with.
    pub(super) priority: Priority,
}

impl Weight {
    pub(super) fn of(priority: Priority) -> Self {
        Self {
            handicap: PriorityPenalty::default(),
            in_maintenance: false,
            lost_since: None,
            priority,
        }
    }

    /// As it counts.
    const fn handicap(&self) -> PriorityPenalty {
        if self.in_maintenance {
            PriorityPenalty {
                lost: MOST_BUT_A_LINK,
                doubtful: 0,
                returning: 0,
            }
        } else {
            self.handicap
        }
    }
}

/// Links first, then the priority less tracked neighbours, then the number. The greater one goes first.
type Merit = (Reverse<u16>, Priority, NodeId);

const fn merit(priority: Priority, lost: u16, node: NodeId) -> Merit {
    (Reverse(links_down(lost)), priority.less(lost % LINK), node)
}

impl PeerClaim {
    /// By which two that stand by agree on who goes first.
    pub(super) const fn merit(&self) -> Merit {
        merit(self.priority, self.lost, self.node)
    }

    /// How many of its virtual routers have no link.
    pub const fn links_down(&self) -> u16 {
        links_down(self.lost)
    }
}

impl Group {
    /// Our priority, as adverts carry it and elections count with it.
    pub const fn effective_priority(&self) -> Priority {
        self.weight.priority
    }

    /// As the peer computes it from our heartbeats.
    pub(super) fn merit(&self) -> Merit {
        merit(self.plan.priority, self.lost(), self.plan.node)
    }

    /// Time between two questions to a tracked neighbour.
    pub fn question_interval(&self) -> Duration {
        question_interval(self.plan.interval)
    }

    /// How many of our virtual routers have no link.
    pub(super) fn links_down(&self) -> u16 {
        let down = self.members.iter().filter(|member| !member.link_up);
        // As many as can be told.
        u16::try_from(down.count())
            .unwrap_or(u16::MAX)
            .min(links_down(u16::MAX))
    }

    /// What we do not reach, as the peer hears it: [`LINK`] for each virtual router without one, and the weight of tracked
    /// neighbours, of which who might get the role counts every doubt.
    pub fn lost(&self) -> u16 {
        let PriorityPenalty { lost, doubtful, .. } = self.weight.handicap();
        let neighbors = match self.role {
            Role::Active { .. } => lost,
            Role::Initialize | Role::Backup(_) => lost.saturating_add(doubtful),
        };
        // Many neighbours are no link.
        let links = self.links_down().saturating_mul(LINK);
        links.saturating_add(neighbors.min(MOST_BUT_A_LINK))
    }

    /// The peer hears of it at once, before any advert with another priority.
    pub(super) fn reaches(&mut self, change: impl FnOnce(&mut Weight)) -> Vec<Action> {
        let before = self.lost();
        change(&mut self.weight);
        if self.lost() == before {
            Vec::new()
        } else {
            vec![Action::Heartbeat]
        }
    }

    /// After each event: what the virtual routers count with. Who wants the role must be sure of its neighbours.
    pub(super) fn weigh(&mut self, now: Instant) {
        let PriorityPenalty {
            lost,
            doubtful,
            returning,
        } = self.weight.handicap();
        // Others would hear of it, and a peer without a word of ours could take it for the better node's.
        let is_unheard = match self.peer.hearing {
            Hearing::Never => false,
            Hearing::Audible(claim) => !claim.hears_us,
            Hearing::Silent(_) => true,
        };
        let since = self.weight.lost_since.unwrap_or(now);
        self.weight.lost_since = (lost > 0).then_some(since);
        let counts = match self.role {
            Role::Active { .. } if is_unheard => 0,
            Role::Active { .. } if now >= since + PAIR_FIRST => lost,
            Role::Active { .. } => 0,
            Role::Initialize | Role::Backup(_) if self.plan.preempt_mode => {
                lost.saturating_add(returning).saturating_add(doubtful)
            }
            Role::Initialize | Role::Backup(_) => lost.saturating_add(returning),
        };
        // Of a link everybody hears at once: whoever has it is better.
        let links = self.links_down().saturating_mul(LINK);
        let left = self.plan.priority.less(links.saturating_add(counts));
        self.weight.priority = if links == 0 {
            left.max(Priority::LEAST_WHOLE.min(self.plan.priority))
        } else {
            left
        };
        let preempts = self.preempts();
        for member in &mut self.members {
            member.router.set_preempt_mode(preempts);
            member.router.set_priority(self.weight.priority);
        }
    }
}
