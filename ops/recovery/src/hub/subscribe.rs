//! Handles subscribe, unsubscribe and snapshot requests.

use std::time::Duration;

use serde_json::{Value, json};

use super::Hub;
use super::requests::RequestOutcome;
use crate::channel::Topic;
use crate::encoder::merge_objects;
use crate::error::RequestError;
use crate::request::SubscriptionRequest;
use crate::subscription::Subscription;
use crate::{ConnectionId, Cursor, Role};

pub(super) const MAX_SUBSCRIPTIONS: usize = 100;

/// Maximum total size of a session's queries, which are replicated to the peer with each of its updates.
const MAX_TOTAL_QUERY_BYTES: usize = 16 << 10;
/// Minimum interval between two snapshot requests for one subscription.
const MIN_SNAPSHOT_REQUEST_INTERVAL: Duration = Duration::from_secs(5);

impl Hub {
    /// Checks that `role` permits the `requests`, and that they fit within the session's subscription limits.
    fn check_subscriptions(
        &mut self,
        id: ConnectionId,
        requests: &[SubscriptionRequest],
        role: Role,
    ) -> Result<(), RequestError> {
        if let Some(index) = requests
            .iter()
            .position(|it| it.topic.min_required_role() > role)
        {
            return Err(RequestError::Forbidden(index));
        }
        let touched = self.session_marked_for_flush(id);
        let old = touched.map(|(session, _)| session.record.subscriptions.as_slice());
        let old = old.unwrap_or_default();
        let topics = requests.iter().map(|request| &request.topic);
        let new = topics.filter(|topic| old.iter().all(|it| it.topic != **topic));
        let old_sizes = old.iter().map(|it| it.weight);
        let sizes: Vec<_> = new.map(Topic::json_len).chain(old_sizes).collect();
        if requests.len().max(sizes.len()) > MAX_SUBSCRIPTIONS
            || sizes.iter().sum::<usize>() > MAX_TOTAL_QUERY_BYTES
        {
            return Err(RequestError::TooManySubscriptions);
        }
        Ok(())
    }

    pub(super) fn subscribe(
        &mut self,
        id: ConnectionId,
        requests: Vec<SubscriptionRequest>,
        role: Role,
    ) -> RequestOutcome {
        self.check_subscriptions(id, &requests, role)?;
        self.ensure_session(id);
        let mut results = Vec::new();
        for request in requests {
            let (topic, skips_snapshot) = (request.topic, request.skips_snapshot);
            let (cursor, is_found) = match &request.resume_from {
                Some(bookmark) => self.feeds.resume_cursor(bookmark),
                None if topic.channel.carries_event_log() => (
                    self.feeds.initial_cursor(topic.channel, skips_snapshot),
                    false,
                ),
                None => (Cursor::default(), false),
            };
            let (session, _) = self
                .session_marked_for_flush(id)
                .ok_or(RequestError::NotAuthorized)?;
            let (all, channel) = (&mut session.record.subscriptions, topic.channel);
            results.push(if let Some(old) = all.iter().find(|it| it.topic == topic) {
                json!({ "channel": channel, "subscription_id": old.id, "already": true })
            } else {
                let name = format!("{}-{}", session.cache.last_seq() + 1, results.len());
                let found = request
                    .resume_from
                    .map(|_| json!({ "recovered": is_found }));
                let skips_snapshot = skips_snapshot || is_found;
                let result = json!({ "channel": channel, "subscription_id": name });
                all.push(Subscription::new(name, topic, cursor, skips_snapshot));
                merge_objects(result, found.unwrap_or_default())
            });
        }
        if let Some(session) = self.connections.get(&id).and_then(|it| it.session.as_ref()) {
            self.backfills.enqueue(session);
        }
        Ok(Some(json!({ "subscribed": results })))
    }

    pub(super) fn unsubscribe(
        &mut self,
        id: ConnectionId,
        requests: Option<&[SubscriptionRequest]>,
    ) -> Value {
        let is_selected = |it: &mut Subscription| {
            requests.is_none_or(|requests| requests.iter().any(|request| request.topic == it.topic))
        };
        let ended = self.session_marked_for_flush(id).map(|(session, _)| {
            let all = &mut session.record.subscriptions;
            all.extract_if(.., is_selected).collect::<Vec<_>>()
        });
        json!({ "unsubscribed": subscriptions_json(&ended.unwrap_or_default()) })
    }

    pub(super) fn request_snapshot(&mut self, id: ConnectionId, topic: &Topic) -> RequestOutcome {
        let (session, encoder) = self
            .session_marked_for_flush(id)
            .ok_or(RequestError::NotAuthorized)?;
        let mut all = session.record.subscriptions.iter_mut();
        let found = all.find(|it| it.topic == *topic && topic.channel.has_snapshot());
        let why = "there is no such subscription with a snapshot";
        let subscription = found.ok_or_else(|| RequestError::BadSubscription(0, why.to_owned()))?;
        if let Some(next) = subscription
            .asked_at
            .map(|at| at + MIN_SNAPSHOT_REQUEST_INTERVAL)
            && next > encoder.now.at
        {
            return Err(RequestError::RateLimited(next - encoder.now.at));
        }
        (subscription.asked_at, subscription.is_owed) = (Some(encoder.now.at), true);
        Ok(Some(json!({})))
    }
}

pub(super) fn subscriptions_json(subscriptions: &[Subscription]) -> Vec<Value> {
    let entry =
        |it: &Subscription| merge_objects(json!(it.topic), json!({ "subscription_id": it.id }));
    subscriptions.iter().map(entry).collect()
}
