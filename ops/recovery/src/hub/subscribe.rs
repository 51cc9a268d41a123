//! Handles subscribe, unsubscribe and snapshot requests.

use std::time::Duration;

use serde_json::{Value, json};

use super::Hub;
use super::requests::Outcome;
use crate::channel::Topic;
use crate::encoder::join;
use crate::error::RequestError;
use crate::request::SubscriptionRequest;
use crate::subscription::Subscription;
use crate::{ConnectionId, Cursor, Role};

/// Of one session.
pub(super) const SUBSCRIPTIONS: usize = 100;

/// Bytes of all its queries: they go to the other node with each of its messages.
const WEIGHT: usize = 16 << 10;
/// Between two snapshots that a client asks for.
const SNAPSHOTS: Duration = Duration::from_secs(5);

impl Hub {
    /// Whether a session may have `wishes` beside what it has.
    fn check_subscriptions(
        &mut self,
        id: ConnectionId,
        wishes: &[SubscriptionRequest],
        role: Role,
    ) -> Result<(), RequestError> {
        if let Some(index) = wishes
            .iter()
            .position(|wish| wish.topic.least_role() > role)
        {
            return Err(RequestError::Forbidden(index));
        }
        let had = self
            .session_of(id)
            .map(|(session, _)| session.record.subscriptions.as_slice())
            .unwrap_or_default();
        let new = wishes
            .iter()
            .filter(|wish| had.iter().all(|it| it.topic != wish.topic));
        let weights: Vec<_> = new
            .map(|wish| wish.topic.weight())
            .chain(had.iter().map(|it| it.weight))
            .collect();
        if wishes.len().max(weights.len()) > SUBSCRIPTIONS || weights.iter().sum::<usize>() > WEIGHT
        {
            return Err(RequestError::TooManySubscriptions);
        }
        Ok(())
    }

    /// All of them or none.
    pub(super) fn subscribe(
        &mut self,
        id: ConnectionId,
        wishes: Vec<SubscriptionRequest>,
        role: Role,
    ) -> Outcome {
        self.check_subscriptions(id, &wishes, role)?;
        self.begin(id);
        let mut told = Vec::new();
        for SubscriptionRequest {
            topic,
            skips_snapshot,
            since,
        } in wishes
        {
            let (cursor, is_found) = match &since {
                Some(bookmark) => self.feeds.resume(bookmark),
                None if topic.channel.has_log() => {
                    (self.feeds.start(topic.channel, skips_snapshot), false)
                }
                None => (Cursor::default(), false),
            };
            let (session, _) = self.session_of(id).ok_or(RequestError::NotAuthorized)?;
            let (all, channel) = (&mut session.record.subscriptions, topic.channel);
            told.push(if let Some(old) = all.iter().find(|it| it.topic == topic) {
                json!({ "channel": channel, "subscription_id": old.id, "already": true })
            } else {
                let name = format!("{}-{}", session.cache.last() + 1, told.len());
                let found = if since.is_none() {
                    Value::Null
                } else {
                    json!({ "recovered": is_found })
                };
                all.push(Subscription::new(
                    name.clone(),
                    topic,
                    cursor,
                    skips_snapshot || is_found,
                ));
                join(
                    json!({ "channel": channel, "subscription_id": name }),
                    found,
                )
            });
        }
        if let Some(session) = self.connections.get(&id).and_then(|it| it.session.as_ref()) {
            self.backfills.enlist(session);
        }
        Ok(Some(json!({ "subscribed": told })))
    }

    pub(super) fn unsubscribe(
        &mut self,
        id: ConnectionId,
        wishes: Option<&[SubscriptionRequest]>,
    ) -> Value {
        let is_meant = |it: &mut Subscription| {
            wishes.is_none_or(|wishes| wishes.iter().any(|wish| wish.topic == it.topic))
        };
        let ended = self.session_of(id).map(|(session, _)| {
            session
                .record
                .subscriptions
                .extract_if(.., is_meant)
                .collect::<Vec<_>>()
        });
        json!({ "unsubscribed": listed(&ended.unwrap_or_default()) })
    }

    pub(super) fn snapshot(&mut self, id: ConnectionId, topic: &Topic) -> Outcome {
        let (session, press) = self.session_of(id).ok_or(RequestError::NotAuthorized)?;
        let found = session
            .record
            .subscriptions
            .iter_mut()
            .find(|it| it.topic == *topic && topic.channel.has_snapshot());
        let subscription = found.ok_or_else(|| {
            RequestError::BadSubscription(
                0,
                "there is no such subscription with a snapshot".to_owned(),
            )
        })?;
        if let Some(next) = subscription
            .asked_at
            .map(|at| at + SNAPSHOTS)
            .filter(|next| *next > press.now.at)
        {
            return Err(RequestError::RateLimited(next - press.now.at));
        }
        (subscription.asked_at, subscription.is_owed) = (Some(press.now.at), true);
        Ok(Some(json!({})))
    }
}

pub(super) fn listed(subscriptions: &[Subscription]) -> Vec<Value> {
    subscriptions
        .iter()
        .map(|it| join(json!(it.topic), json!({ "subscription_id": it.id })))
        .collect()
}
