//! Schedules sessions that exceed their work budget.
//!
//! They are served round-robin with a pause between turns, so a slow or dead client never delays another.
//! Their pending data stays in the log and the tables.

use std::collections::VecDeque;
use std::time::Duration;

use types::Instant;

use super::Hub;
use crate::budget::Budget;
use crate::session::{Session, SessionId};

/// After a turn that was used up.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Each session once at most.
    queue: VecDeque<SessionId>,
    rest: Pause,
}

#[derive(Clone, Copy, Debug, Default)]
enum Pause {
    #[default]
    Over,
    /// It begins with the next event, since the hub does not know how long its turn takes.
    Due,
    Until(Instant),
}

impl Backlog {
    pub(super) fn enlist(&mut self, session: &mut Session) {
        if !std::mem::replace(&mut session.awaits_turn, true) {
            self.queue.push_back(session.record.id.clone());
        }
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        match self.rest {
            Pause::Over | Pause::Due => self.queue.front().map(|_| now),
            Pause::Until(end) => Some(end),
        }
    }
}

impl Hub {
    /// Lets those who wait go on, unless it is too soon; they are touched by that.
    pub(super) fn take_turn(&mut self) {
        let (backlog, now) = (&mut self.backlog, self.press.now.at);
        backlog.rest = match backlog.rest {
            Pause::Due => Pause::Until(now + PAUSE),
            Pause::Until(end) if now < end => Pause::Until(end),
            Pause::Until(_) | Pause::Over => Pause::Over,
        };
        let mut allowance = Budget::TURN;
        while matches!(backlog.rest, Pause::Over)
            && let Some(id) = backlog.queue.pop_front()
        {
            let Some(session) = self.sessions.get_mut(&id) else {
                continue;
            };
            session.awaits_turn = false;
            session.pump(&self.feeds, &mut self.press, &mut allowance);
            if allowance.is_exceeded() {
                backlog.enlist(session);
            }
            if allowance.is_spent() {
                backlog.rest = Pause::Due;
            }
            self.touched.insert(id);
        }
    }
}
