//! Ranks an Active node that has heard no other router since its start below one that has been serving.
//!
//! A switch port can have a carrier long before it forwards, so such a node cannot know whether it is alone. It takes
//! the role as usual, but its messages report more failed links than any real node has. It therefore loses every
//! conflict, also with a release that knows no standing.

use core::time::Duration;

use types::Instant;

use super::action::{Action, DetectionSource, TransitionCause};
use super::event::MemberId;
use super::{Group, TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE};
use crate::advert::Priority;

/// The seconds with traffic that make a node [`Standing::Serving`]. It would have heard an Active peer by then.
const SECONDS_UNTIL_SERVING: u32 = 3;
/// The longest time for which spanning tree blocks a port: twice the greatest forward delay of IEEE 802.1D.
pub(super) const MAX_PORT_BLOCKING_TIME: Duration = Duration::from_mins(1);

/// The greatest link count that a message reports as it is. Higher values encode a [`Standing`].
pub(super) const MAX_REPORTED_LINKS_DOWN: u16 = SERVING_BASE - 1;
const SERVING_BASE: u16 = 48;
const UNPROVEN_BASE: u16 = 56;
/// The number of link counts that can be reported together with a standing.
const COUNTS_PER_STANDING: u16 = UNPROVEN_BASE - SERVING_BASE;

/// How certain a node is that it has not missed another Active router. The greater value wins a conflict.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Standing {
    /// The node has heard no other router since its start, and has had no traffic. Its ports may be blocked.
    Unproven,
    /// The node has heard no other router, but has traffic. A link between two switches may still be blocked.
    Serving,
    /// The node has heard another router, or has had traffic for longer than a port can be blocked.
    Established,
}

impl Standing {
    /// The link count that a message reports for this standing and `links_down`.
    pub(super) fn encode(self, links_down: u16) -> u16 {
        let few = links_down.min(COUNTS_PER_STANDING - 1);
        match self {
            Self::Unproven => UNPROVEN_BASE + few,
            Self::Serving => SERVING_BASE + few,
            Self::Established => links_down,
        }
    }

    /// The sender's standing and its links that are down, from the link count in its message.
    pub const fn decode(reported: u16) -> (Self, u16) {
        match reported {
            ..SERVING_BASE => (Self::Established, reported),
            SERVING_BASE..UNPROVEN_BASE => (Self::Serving, reported - SERVING_BASE),
            UNPROVEN_BASE.. => (Self::Unproven, reported - UNPROVEN_BASE),
        }
    }
}

/// What this process has heard and served since its start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    /// Whether another router was heard, other than in a conflict with it.
    pub(super) has_heard_router: bool,
    /// Whether an advertisement or a heartbeat has ever arrived.
    pub(super) has_had_advert_or_heartbeat: bool,
    seconds_with_traffic: u32,
    /// Until when the cluster connection shows that the peer has the role.
    peer_serves_until: Instant,
}

impl Group {
    /// This node's standing. Only a node that must expect another router is ever less than established.
    pub fn standing(&self) -> Standing {
        let yields_to_other_router = self.plan.has_other_router && !self.plan.preempt_mode;
        let seconds = self.evidence.seconds_with_traffic;
        if self.evidence.has_heard_router
            || !(self.probing.has_peer_node || yields_to_other_router)
            || u64::from(seconds) >= MAX_PORT_BLOCKING_TIME.as_secs()
        {
            Standing::Established
        } else if seconds < SECONDS_UNTIL_SERVING {
            Standing::Unproven
        } else if self.probing.has_peer_node {
            Standing::Serving
        } else {
            // A third-party router would preempt a serving node that advertised a low priority.
            Standing::Established
        }
    }

    /// Whether no advertisement and no heartbeat has arrived since the start.
    pub const fn is_newcomer(&self) -> bool {
        !self.evidence.has_had_advert_or_heartbeat
    }

    /// The link count for heartbeats and conflict probes.
    pub(super) fn reported_links_down(&self) -> u16 {
        if self.is_active() {
            self.standing().encode(self.links_down())
        } else {
            self.links_down()
        }
    }

    /// The highest priority that this node may advertise.
    pub(super) fn priority_limit(&self) -> Priority {
        match self.standing() {
            Standing::Unproven if self.is_active() => Priority::UNPROVEN,
            Standing::Serving if self.is_active() => Priority::SERVING_ALONE,
            Standing::Unproven | Standing::Serving | Standing::Established => {
                Priority::ADDRESS_OWNER
            }
        }
    }

    pub(super) fn count_second_with_traffic(&mut self) {
        let seconds = &mut self.evidence.seconds_with_traffic;
        *seconds =
            seconds.saturating_add(u32::from(matches!(self.role, super::Role::Active { .. })));
    }

    /// Keeps an unproven node out of the role, which the cluster connection shows on the peer.
    pub(super) fn on_peer_serves(&mut self, peer: types::NodeId, now: Instant) -> Vec<Action> {
        self.evidence.peer_serves_until = now + TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE;
        if self.is_active() && self.standing() == Standing::Unproven {
            let cause = TransitionCause::BetterPeer(peer);
            self.yield_to_active_peer(cause, DetectionSource::Cluster, now)
        } else {
            Vec::new()
        }
    }

    /// Until when a node that has just started must leave the role to a peer whose advertisements it does not receive.
    pub(super) fn newcomer_held_until(&self) -> Instant {
        let by_probes = self
            .members
            .iter()
            .filter_map(|it| it.takeover_blocked_until);
        let by_probes = by_probes.max().filter(|_| self.is_newcomer());
        let by_cluster =
            (self.standing() == Standing::Unproven).then_some(self.evidence.peer_serves_until);
        by_probes.max(by_cluster).unwrap_or(Instant::START)
    }

    /// Records that a message of the peer has arrived on a member's link, so its port forwards.
    pub(super) fn confirm_link(&mut self, id: MemberId) {
        if let Some(member) = self.members.get_mut(usize::from(id.0)) {
            member.may_be_blocked_until = Instant::START;
        }
    }

    /// Whether the peer is Active, but has not been heard on a link that came up so recently that it may be blocked.
    pub(super) fn may_have_blocked_link(&self, now: Instant) -> bool {
        let heartbeat = self.peer.current_heartbeat();
        let mut adverts = self.members.iter().filter_map(|it| it.last_advert);
        let is_peer_active = heartbeat.is_some_and(|it| it.state == types::PeerState::Active)
            || adverts.any(|it| self.peer.is_advert_source(it.source));
        let mut linked = self.members.iter().filter(|it| it.link_up);
        is_peer_active && linked.any(|it| now < it.may_be_blocked_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_link_count_keeps_the_standing_and_ranks_it_before_the_links() {
        let mut last = None;
        for standing in [Standing::Established, Standing::Serving, Standing::Unproven] {
            for links_down in 0..COUNTS_PER_STANDING {
                let reported = standing.encode(links_down);
                assert_eq!(Standing::decode(reported), (standing, links_down));
                assert!(last.replace(reported) < Some(reported));
            }
            let most = standing.encode(MAX_REPORTED_LINKS_DOWN);
            assert_eq!(Standing::decode(most).0, standing);
            assert!(most.checked_mul(crate::group::LINK_DOWN_PENALTY).is_some());
        }
    }
}
