//! Fetches metric history for initial snapshots. It is read from disk, so one query runs at a time and
//! sessions take turns.

use std::collections::VecDeque;

use super::Hub;
use crate::session::SessionId;
use crate::{Action, Backfill, Channel};

/// Sessions waiting for a backfill.
#[derive(Debug, Default)]
pub(super) struct Backfills {
    turns: VecDeque<SessionId>,
    /// The subscription that is asked for.
    under_way: Option<(SessionId, String)>,
}

impl Backfills {
    /// A subscription of this session may want it.
    pub(super) fn enlist(&mut self, id: &SessionId) {
        if !self.turns.contains(id) {
            self.turns.push_back(id.clone());
        }
    }
}

impl Hub {
    /// Asks for the next one. How fine it is to be depends on how many series there are.
    pub(super) fn recall(&mut self) {
        let Backfills { turns, under_way } = &mut self.backfills;
        let table = self.feeds.tables.get(&Channel::Metrics);
        while under_way.is_none()
            && let Some(id) = turns.pop_front()
        {
            let all = self.sessions.get(&id).map(|it| &it.record.subscriptions);
            let Some(next) = all.into_iter().flatten().find(|it| it.wants_past) else {
                continue;
            };
            let Some(table) = table else {
                return turns.push_front(id);
            };
            self.actions.push(Action::Recall(next.topic.recall(table)));
            *under_way = Some((id, next.id.clone()));
        }
    }

    pub(super) fn recalled(&mut self, past: Option<&Backfill>) {
        let Some((id, name)) = self.backfills.under_way.take() else {
            return;
        };
        if let Some(session) = self.sessions.get_mut(&id) {
            let (all, mut out) = session.parts(&mut self.press);
            if let Some(subscription) = all.iter_mut().find(|it| it.id == name) {
                subscription.begin_with(past, &self.feeds, &mut out);
            }
            self.backfills.enlist(&id);
            self.touched.insert(id);
        }
    }
}
