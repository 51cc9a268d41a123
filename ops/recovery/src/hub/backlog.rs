//! Schedules sessions that exceed their work budget.
//!
//! They are served round-robin with a pause between turns, so a slow or dead client never delays another.
//! Their pending data stays in the log and the tables.

use std::collections::VecDeque;
use std::time::Duration;

use types::Instant;

use super::Hub;
use crate::budget::WorkBudget;
use crate::session::{Session, SessionId};

/// The pause after a round over the backlogged sessions has spent its whole work budget.
const PAUSE_AFTER_SPENT_WORK_BUDGET: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct BacklogScheduler {
    /// The sessions with pending work, each at most once.
    queue: VecDeque<SessionId>,
    pause: PauseBetweenRounds,
}

#[derive(Clone, Copy, Debug, Default)]
enum PauseBetweenRounds {
    #[default]
    NotPaused,
    /// The pause starts at the next event, because the hub cannot measure how long the round took.
    StartsAtNextEvent,
    Until(Instant),
}

impl BacklogScheduler {
    pub(super) fn enqueue(&mut self, session: &mut Session) {
        if !std::mem::replace(&mut session.is_queued_for_more_work, true) {
            self.queue.push_back(session.record.id.clone());
        }
    }

    pub(super) fn next_round_at(&self, now: Instant) -> Option<Instant> {
        match self.pause {
            PauseBetweenRounds::NotPaused | PauseBetweenRounds::StartsAtNextEvent => {
                self.queue.front().map(|_| now)
            }
            PauseBetweenRounds::Until(end) => Some(end),
        }
    }
}

impl Hub {
    /// Continues the work that sessions had deferred, until the work budget of one round is spent, and schedules their
    /// output for processing. Does nothing during the pause between rounds.
    pub(super) fn serve_backlogged_sessions(&mut self) {
        let (backlog, now) = (&mut self.backlog, self.encoder.now.at);
        backlog.pause = match backlog.pause {
            PauseBetweenRounds::StartsAtNextEvent => {
                PauseBetweenRounds::Until(now + PAUSE_AFTER_SPENT_WORK_BUDGET)
            }
            PauseBetweenRounds::Until(end) if now < end => PauseBetweenRounds::Until(end),
            PauseBetweenRounds::Until(_) | PauseBetweenRounds::NotPaused => {
                PauseBetweenRounds::NotPaused
            }
        };
        let mut budget = WorkBudget::PER_BACKLOG_ROUND;
        while matches!(backlog.pause, PauseBetweenRounds::NotPaused)
            && let Some(id) = backlog.queue.pop_front()
        {
            let Some(session) = self.sessions.get_mut(&id) else {
                continue;
            };
            session.is_queued_for_more_work = false;
            session.enqueue_subscription_messages(&self.feeds, &mut self.encoder, &mut budget);
            if budget.has_deferred_work() {
                backlog.enqueue(session);
            }
            if budget.is_spent() {
                backlog.pause = PauseBetweenRounds::StartsAtNextEvent;
            }
            self.touched_sessions.insert(id);
        }
    }
}
