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

use types::{Epoch, Instant, NodeId, Probe};

use super::action::{Action, Cause, DetectionSource};
use super::event::MemberId;
use super::{Group, Role};
use crate::advert::Priority;
use crate::election::{self, Verdict};

/// For a claim to be agreed on, an election included.
const ON_RECORD: Duration = Duration::from_secs(2);

/// A message from the other Active node.
#[derive(Clone, Copy, Debug)]
pub(super) enum PeerMessage {
    Advert(Priority, NodeId),
    Probe(Probe),
}

/// The state of a dual-active conflict.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conflict {
    row: Option<Row>,
    /// When the other one last was wrong.
    beaten_at: Option<Instant>,
    /// When it is told a second time that the role stays here.
    pub(super) reminder: Option<Instant>,
}

/// Words that follow each other within three intervals. What an earlier row has said may be of another claim.
#[derive(Clone, Copy, Debug)]
struct Row {
    first_at: Instant,
    last_at: Instant,
    advert: Option<(Priority, NodeId)>,
    probe: Option<Probe>,
    /// When it was last told that it is wrong.
    answered_at: Option<Instant>,
    /// It is right, and one more probe says that it was heard.
    is_conceded: bool,
}

impl Row {
    /// Its probe, if it has had ours.
    fn mutual(&self) -> Option<Probe> {
        self.probe.filter(|theirs| theirs.hears_us)
    }
}

impl Conflict {
    /// Whether a probe of the other one has come in the present row.
    pub(super) fn has_probe(&self, interval: Duration, now: Instant) -> bool {
        self.row(interval, now)
            .is_some_and(|row| row.probe.is_some())
    }

    fn row(&self, interval: Duration, now: Instant) -> Option<Row> {
        self.row.filter(|row| now - row.last_at < interval * 3)
    }
}

impl Group {
    pub(super) fn resolve_dual_active(
        &mut self,
        id: MemberId,
        word: PeerMessage,
        now: Instant,
    ) -> Vec<Action> {
        let interval = self.plan.interval.duration();
        let known = self.conflict.row(interval, now);
        let mut row = known.unwrap_or(Row {
            first_at: now,
            last_at: now,
            advert: None,
            probe: None,
            answered_at: None,
            is_conceded: false,
        });
        row.last_at = now;
        let is_news = match word {
            PeerMessage::Advert(priority, node) => {
                row.advert = Some((priority, node));
                known.is_none()
            }
            PeerMessage::Probe(probe) => row.probe.replace(probe).is_none(),
        };
        self.probing.answer(is_news, now);
        self.conflict.row = Some(row);
        let is_due = now - row.first_at >= interval * 5 / 8;
        match self.judge(&row) {
            None => Vec::new(),
            Some((Verdict::Stay, _)) => {
                self.end_holds();
                let mut actions = self.outbid(&row, now);
                actions.extend(self.stay(id, row, now));
                actions
            }
            Some((Verdict::Yield, cause)) => {
                (self.conflict.beaten_at, self.conflict.reminder) = (None, None);
                if is_due {
                    let by = row
                        .advert
                        .map_or(DetectionSource::Probe, |_| DetectionSource::Advertisement);
                    return self.yield_all(cause, by, now);
                }
                // If its "heard" were lost, the other one might give way too, by priority.
                if row.mutual().is_some() && !row.is_conceded {
                    self.probing.repeat_at(row.first_at + interval / 2);
                    self.conflict.row = Some(Row {
                        is_conceded: true,
                        ..row
                    });
                }
                Vec::new()
            }
        }
    }

    /// Who wins by its links needs the higher epoch as well, or its records would lose against the loser's.
    fn outbid(&mut self, row: &Row, now: Instant) -> Vec<Action> {
        match self.role {
            Role::Active { epoch } if self.highest > epoch && row.mutual().is_some() => {
                self.probing.answer(false, now);
                self.raise_epoch(epoch)
            }
            Role::Initialize | Role::Backup(_) | Role::Active { .. } => Vec::new(),
        }
    }

    /// The other one is told that it is wrong, but not with each word: it might think the same of this node for a moment.
    fn stay(&mut self, id: MemberId, mut row: Row, now: Instant) -> Vec<Action> {
        let interval = self.plan.interval.duration();
        let was_right = self.conflict.beaten_at.replace(now).is_some();
        let answered_at = row.answered_at.filter(|_| was_right);
        if answered_at.is_some_and(|at| now - at < interval * 5 / 8) {
            return Vec::new();
        }
        row.answered_at = Some(now);
        self.conflict.row = Some(row);
        if answered_at.is_some() {
            return self.assert_role(id);
        }
        self.conflict.reminder = Some(now + interval * 3 / 4);
        vec![self.advert_on(id)]
    }

    /// This node takes the role: nothing of an earlier time goes on.
    pub(super) fn clear_conflict(&mut self) {
        self.conflict = Conflict::default();
        self.probing.begin();
        self.end_holds();
    }

    /// Whether the cluster's news of a higher epoch may be of a claim that has given way to this node since.
    pub(super) fn has_just_won(&self, now: Instant) -> bool {
        self.conflict
            .beaten_at
            .is_some_and(|at| now - at < ON_RECORD)
    }

    /// The second word to a rival. That one's own last frames may have called the switches away, so it is said on all members.
    pub(super) fn remind_rival(&mut self, now: Instant) -> Vec<Action> {
        if self.conflict.reminder.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        self.probing.answer(true, now);
        let linked = self.members.iter().filter(|member| member.link_up);
        linked
            .flat_map(|member| self.assert_role(member.id))
            .collect()
    }

    fn assert_role(&self, member: MemberId) -> Vec<Action> {
        vec![self.advert_on(member), Action::Announce { member }]
    }

    pub(super) fn advert_on(&self, member: MemberId) -> Action {
        let priority = self.effective_priority();
        Action::Advertise { member, priority }
    }

    /// Who is right, and why it would be the other one; `None` while nothing says so that both know.
    fn judge(&self, row: &Row) -> Option<(Verdict, Cause)> {
        if let (Role::Active { epoch }, Some(theirs)) = (self.role, row.mutual()) {
            let sender = theirs.sender()?;
            let count = theirs.lead_over(epoch).map(|lead| epoch.count() + lead);
            let whole = count.map_or(Epoch::NONE, |count| Epoch::new(count, sender));
            return Some(match self.links_down().cmp(&theirs.links_down.into()) {
                Ordering::Less => (Verdict::Stay, Cause::BetterPeer(sender)),
                Ordering::Greater => (Verdict::Yield, Cause::BetterPeer(sender)),
                Ordering::Equal => (election::by_epoch(epoch, whole), Cause::HigherEpoch(whole)),
            });
        }
        let theirs = row.advert?;
        Some((self.judge_by_priority(theirs), Cause::BetterPeer(theirs.1)))
    }

    /// Its heartbeats may come, although ours do not get there.
    fn judge_by_priority(&self, theirs: (Priority, NodeId)) -> Verdict {
        let links_down = self.links_down();
        let heard = self.peer.audible().map(|claim| claim.links_down());
        match heard.map_or(Ordering::Equal, |theirs| links_down.cmp(&theirs)) {
            Ordering::Less => Verdict::Stay,
            // Missing links are in the priorities.
            Ordering::Equal => {
                let ours = (self.effective_priority(), self.plan.node);
                election::by_node(ours, theirs)
            }
            Ordering::Greater => Verdict::Yield,
        }
    }
}
