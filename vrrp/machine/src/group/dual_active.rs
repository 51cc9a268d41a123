//! Resolves a dual-active conflict over the shared links when heartbeats do not arrive.
//!
//! ```text
//! first peer message ──► probe ──► peer's probe ──► acknowledging probe    (both know both epochs)
//! winner:  asserts at once ──── 3/4 interval ────► asserts again
//! loser:   ──── a message more than half an interval after the first ──► Backup
//! ```
//!
//! The delay lets a fully healed partition deliver a heartbeat, and ignores the last message of a dead peer.
//! Both nodes must apply the same rule, so a node compares epochs only once it knows that the peer has
//! received its epoch. Otherwise priorities decide.

use core::cmp::Ordering;
use core::time::Duration;

use types::{ConflictProbe, Epoch, Instant, NodeId};

use super::action::{Action, DetectionSource, TransitionCause};
use super::event::MemberId;
use super::{Group, Role, Standing};
use crate::advert::Priority;
use crate::election::{self, ElectionResult};

/// The time allowed for an epoch claim to be committed in the control group, including a Raft election.
const MAX_EPOCH_COMMIT_TIME: Duration = Duration::from_secs(2);

/// An advertisement or conflict probe received from the other Active node.
#[derive(Clone, Copy, Debug)]
pub(super) enum PeerMessage {
    Advert(Priority, NodeId),
    Probe(ConflictProbe),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DualActiveState {
    round: Option<ConflictRound>,
    last_won_at: Option<Instant>,
    /// When to assert the active role a second time.
    pub(super) reassert_active_at: Option<Instant>,
}

/// A series of messages from the other Active node, each within three intervals of the previous one. Messages of an
/// earlier series are ignored, because they may concern another epoch claim.
#[derive(Clone, Copy, Debug, Default)]
struct ConflictRound {
    first_at: Instant,
    last_at: Instant,
    advert: Option<(Priority, NodeId)>,
    probe: Option<ConflictProbe>,
    /// When this node last asserted its active role in reply to the peer.
    last_replied_at: Option<Instant>,
    /// Whether the peer has won, and one more probe is scheduled to acknowledge the peer's probe.
    is_conceded: bool,
}

impl ConflictRound {
    /// The peer's probe, if it acknowledges a probe of this node.
    fn peer_probe_if_it_acks_ours(&self) -> Option<ConflictProbe> {
        self.probe.filter(|theirs| theirs.hears_us)
    }

    /// The peer's probe, if it decides the conflict. A worse standing needs no acknowledgement, because that node steps
    /// down on any message.
    fn deciding_probe(&self, ours: Standing) -> Option<ConflictProbe> {
        self.probe
            .filter(|it| it.hears_us || Standing::decode(it.links_down.into()).0 < ours)
    }
}

impl DualActiveState {
    /// Whether the current series of messages from the other Active node includes a conflict probe.
    pub(super) fn has_recent_peer_probe(&self, interval: Duration, now: Instant) -> bool {
        self.current_exchange(interval, now)
            .is_some_and(|round| round.probe.is_some())
    }

    fn current_exchange(&self, interval: Duration, now: Instant) -> Option<ConflictRound> {
        self.round
            .filter(|round| now - round.last_at < interval * 3)
    }
}

impl Group {
    pub(super) fn resolve_dual_active(
        &mut self,
        id: MemberId,
        message: PeerMessage,
        now: Instant,
    ) -> Vec<Action> {
        let interval = self.plan.interval.duration();
        let known = self.conflict.current_exchange(interval, now);
        let mut round = known.unwrap_or(ConflictRound {
            first_at: now,
            ..ConflictRound::default()
        });
        round.last_at = now;
        let is_new = match message {
            PeerMessage::Advert(priority, node) => {
                round.advert = Some((priority, node));
                known.is_none()
            }
            PeerMessage::Probe(probe) => round.probe.replace(probe).is_none(),
        };
        self.probing.schedule_reply(is_new, now);
        self.conflict.round = Some(round);
        let is_due = now - round.first_at >= interval * 5 / 8;
        match self.elect_dual_active_winner(&round) {
            None => Vec::new(),
            Some((ElectionResult::Stay, _)) => {
                self.unblock_takeover();
                let mut actions = self.raise_epoch_above_losing_peer(&round, now);
                actions.extend(self.reassert_active_role(id, round, now));
                actions
            }
            Some((ElectionResult::Yield, cause)) => {
                (self.conflict.last_won_at, self.conflict.reassert_active_at) = (None, None);
                if is_due {
                    let by = round
                        .advert
                        .map_or(DetectionSource::Probe, |_| DetectionSource::Advertisement);
                    return self.yield_to_active_peer(cause, by, now);
                }
                // Repeat the acknowledgement: if it were lost, the peer might step down too, by priority.
                if round.peer_probe_if_it_acks_ours().is_some() && !round.is_conceded {
                    self.probing
                        .schedule_extra_probe(round.first_at + interval / 2);
                    round.is_conceded = true;
                    self.conflict.round = Some(round);
                }
                Vec::new()
            }
        }
    }

    /// Claims a new epoch after this node has won a dual-active conflict by standing or links, if the loser's epoch
    /// is higher. Otherwise the records written under the loser's epoch would take precedence.
    fn raise_epoch_above_losing_peer(
        &mut self,
        round: &ConflictRound,
        now: Instant,
    ) -> Vec<Action> {
        match self.role {
            Role::Active { epoch }
                if self.highest_epoch > epoch
                    && round.deciding_probe(self.standing()).is_some() =>
            {
                self.probing.schedule_reply(false, now);
                self.raise_epoch(epoch)
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// Asserts the active role after winning. Replies are rate limited, because the peer may briefly consider itself
    /// the winner too.
    fn reassert_active_role(
        &mut self,
        id: MemberId,
        mut round: ConflictRound,
        now: Instant,
    ) -> Vec<Action> {
        let interval = self.plan.interval.duration();
        let had_won = self.conflict.last_won_at.replace(now).is_some();
        let answered_at = round.last_replied_at.filter(|_| had_won);
        if answered_at.is_some_and(|at| now - at < interval * 5 / 8) {
            return Vec::new();
        }
        round.last_replied_at = Some(now);
        self.conflict.round = Some(round);
        if answered_at.is_some() {
            return self.advertise_and_announce(id);
        }
        self.conflict.reassert_active_at = Some(now + interval * 3 / 4);
        vec![self.advert_action(id)]
    }

    /// Resets the conflict and probing state when this node becomes Active.
    pub(super) fn clear_dual_active_state(&mut self) {
        self.conflict = DualActiveState::default();
        self.probing.restart();
        self.unblock_takeover();
    }

    /// Whether this node won a conflict so recently that a higher epoch from the control group may be the loser's.
    pub(super) fn has_recently_won_dual_active(&self, now: Instant) -> bool {
        self.conflict
            .last_won_at
            .is_some_and(|at| now - at < MAX_EPOCH_COMMIT_TIME)
    }

    /// Asserts the active role a second time, if due. It does so on all members, because the peer's last frames may
    /// have moved the virtual MAC addresses in the switches.
    pub(super) fn reassert_active_role_if_due(&mut self, now: Instant) -> Vec<Action> {
        if self
            .conflict
            .reassert_active_at
            .take_if(|at| *at <= now)
            .is_none()
        {
            return Vec::new();
        }
        self.probing.schedule_reply(true, now);
        let assert_role = |id| self.advertise_and_announce(id);
        self.members_with_link_up().flat_map(assert_role).collect()
    }

    fn advertise_and_announce(&self, member: MemberId) -> Vec<Action> {
        vec![self.advert_action(member), Action::Announce { member }]
    }

    pub(super) fn advert_action(&self, member: MemberId) -> Action {
        let priority = self.effective_priority();
        Action::Advertise { member, priority }
    }

    /// Decides a dual-active conflict, and returns the result with the transition cause that applies if this node
    /// loses. Returns `None` until both nodes have the same information.
    fn elect_dual_active_winner(
        &self,
        round: &ConflictRound,
    ) -> Option<(ElectionResult, TransitionCause)> {
        if let (Role::Active { epoch }, Some(theirs)) =
            (self.role, round.deciding_probe(self.standing()))
        {
            let sender = theirs.sender()?;
            let lead = theirs.epochs_ahead_of(epoch);
            let claimed = lead.map_or(Epoch::NONE, |lead| {
                Epoch::new(epoch.takeover_count() + lead, sender)
            });
            return Some(
                match self.reported_links_down().cmp(&theirs.links_down.into()) {
                    Ordering::Less => (ElectionResult::Stay, TransitionCause::BetterPeer(sender)),
                    Ordering::Greater => {
                        (ElectionResult::Yield, TransitionCause::BetterPeer(sender))
                    }
                    Ordering::Equal => (
                        election::elect_by_epoch(epoch, claimed),
                        TransitionCause::HigherEpoch(claimed),
                    ),
                },
            );
        }
        let theirs = round.advert?;
        let cause = TransitionCause::BetterPeer(theirs.1);
        Some((self.decide_by_priority(theirs), cause))
    }

    /// Decides a dual-active conflict by priority and node ID. Link counts take precedence if the peer's heartbeats
    /// arrive, even if only in that direction.
    fn decide_by_priority(&self, theirs: (Priority, NodeId)) -> ElectionResult {
        let links_down = self.reported_links_down();
        let peer_links_down = self
            .peer
            .current_heartbeat()
            .map(|claim| claim.reported_links_down());
        match peer_links_down.map_or(Ordering::Equal, |theirs| links_down.cmp(&theirs)) {
            Ordering::Less => ElectionResult::Stay,
            // The priorities already include the penalties for links that are down.
            Ordering::Equal => {
                let ours = (self.effective_priority(), self.plan.node);
                election::elect_by_priority_then_node_id(ours, theirs)
            }
            Ordering::Greater => ElectionResult::Yield,
        }
    }
}
