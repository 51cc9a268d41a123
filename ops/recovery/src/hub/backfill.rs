//! Fetches metric history for initial snapshots. It is read from disk, so one query runs at a time, for the sessions in
//! round-robin order.

use std::collections::VecDeque;

use super::Hub;
use crate::session::SessionId;
use crate::{Action, Channel, MetricBackfill};

#[derive(Debug, Default)]
pub(super) struct BackfillQueue {
    queue: VecDeque<SessionId>,
    in_flight: Option<(SessionId, String)>,
}

impl BackfillQueue {
    /// Queues session `id`, one of whose subscriptions may need a backfill.
    pub(super) fn enqueue(&mut self, id: &SessionId) {
        if !self.queue.contains(id) {
            self.queue.push_back(id.clone());
        }
    }
}

impl Hub {
    /// Starts the next backfill query, unless one is in progress. Needs the metrics table, because the resolution
    /// depends on the number of series.
    pub(super) fn start_next_backfill(&mut self) {
        let BackfillQueue { queue, in_flight } = &mut self.backfills;
        let table = self.feeds.tables.get(&Channel::Metrics);
        while in_flight.is_none()
            && let Some(id) = queue.pop_front()
        {
            let all = self.sessions.get(&id).map(|it| &it.record.subscriptions);
            let Some(next) = all.into_iter().flatten().find(|it| it.wants_past) else {
                continue;
            };
            let Some(table) = table else {
                return queue.push_front(id);
            };
            self.actions
                .push(Action::QueryBackfill(next.topic.backfill_query(table)));
            *in_flight = Some((id, next.id.clone()));
        }
    }

    pub(super) fn finish_backfill(&mut self, history: Option<&MetricBackfill>) {
        let Some((id, name)) = self.backfills.in_flight.take() else {
            return;
        };
        if let Some(session) = self.sessions.get_mut(&id) {
            let (all, mut out) = session.subscriptions_and_outbox(&mut self.encoder);
            if let Some(subscription) = all.iter_mut().find(|it| it.id == name) {
                subscription.emit_snapshot_with_backfill(history, &self.feeds, &mut out);
            }
            self.backfills.enqueue(&id);
            self.touched_sessions.insert(id);
        }
    }
}
