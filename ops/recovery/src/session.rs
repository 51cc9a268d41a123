//! Session state that outlives a connection.
//!
//! ```text
//!  cache:  floor ──── flushed ──── written ──── safe ─────── last
//!          evicted    accepted by  passed to    replicated   sequenced
//!                     the socket   the driver   to the peer
//! ```

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use types::Instant;

use crate::budget::WorkBudget;
use crate::cache::{Message, ResendCache};
use crate::encoder::{MessageEncoder, TokenDigest, build_message};
use crate::error::RequestError;
use crate::feed::ChannelStore;
use crate::limits::SlidingWindow;
use crate::request::RecoveryParams;
use crate::subscription::Subscription;
use crate::{Action, CloseReason, ConnectionId, Principal, Role};

/// The number of unflushed messages at which a client counts as lagging, until its unflushed bytes fall below
/// `CAUGHT_UP_BELOW_UNFLUSHED_BYTES`.
const LAGGING_AT_UNFLUSHED_MESSAGES: u64 = 200;
const CAUGHT_UP_BELOW_UNFLUSHED_BYTES: usize = 16 << 10;
/// Backlog in bytes at which an unauthenticated client is disconnected.
const MAX_ANONYMOUS_BACKLOG_BYTES: usize = 32 << 10;
/// A client is disconnected if its socket accepts no pending data for this long.
const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of messages passed to the I/O driver but not yet flushed to the socket.
const MAX_UNFLUSHED_MESSAGES: u64 = 64;
/// Number of flushed messages kept while recovery is not enabled, because a client may enable it before reading its
/// first messages.
const MAX_CACHED_WHILE_RECOVERY_OFF: u64 = 16;

/// The number of responses stored for duplicate requests, and the maximum size in bytes of each stored field.
const STORED_RESPONSE_COUNT_AND_FIELD_BYTES: (usize, usize) = (4, 512);

pub(crate) type SessionId = Arc<str>;

/// The state, other than the cached messages, that the peer needs to resume a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SessionRecord {
    pub(crate) id: SessionId,
    /// Incremented each time the session moves between nodes. A node that sees a higher generation stops serving the
    /// session.
    pub(crate) generation: u64,
    pub(crate) principal: Option<Principal>,
    /// The hash of the recovery token, while recovery is enabled.
    pub(crate) token: Option<TokenDigest>,
    /// The hash of the token used for the last recovery. It stays valid until the client is known to have the new
    /// token.
    pub(crate) previous: Option<TokenDigest>,
    pub(crate) subscriptions: Vec<Subscription>,
    /// The stored responses to the latest requests that had a `client_seq`, oldest first: that number and the
    /// response's fields.
    pub(crate) answered: Vec<(u64, Value)>,
    /// Unknown fields written by a later release, which are preserved.
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl SessionRecord {
    /// Whether the session belongs to `principal` and `token` is its current or previous token.
    pub(crate) fn matches_token(&self, token: &TokenDigest, principal: &str) -> bool {
        let mut tokens = [&self.token, &self.previous].into_iter().flatten();
        tokens.any(|own| own == token) && self.belongs_to(principal)
    }

    pub(crate) fn belongs_to(&self, principal: &str) -> bool {
        self.principal.as_ref().is_some_and(|it| it.id == principal)
    }

    pub(crate) fn last_client_seq(&self) -> u64 {
        self.answered.last().map_or(0, |(number, _)| *number)
    }

    /// Stores a response for duplicate detection. Omits the recovery token, and large fields that would inflate every
    /// replication batch.
    pub(crate) fn store_response(&mut self, number: u64, fields: &Value) {
        let is_kept = |(name, value): &(&String, &Value)| {
            *name != "recovery_token"
                && value.to_string().len() <= STORED_RESPONSE_COUNT_AND_FIELD_BYTES.1
        };
        let kept = fields.as_object().into_iter().flatten().filter(is_kept);
        let kept = kept.map(|(name, value)| (name.clone(), value.clone()));
        self.answered.push((number, kept.collect()));
        self.answered.drain(
            ..self
                .answered
                .len()
                .saturating_sub(STORED_RESPONSE_COUNT_AND_FIELD_BYTES.0),
        );
    }

    pub(crate) fn estimated_serialized_bytes(&self) -> usize {
        let subscriptions = self.subscriptions.iter();
        let sizes = subscriptions.map(Subscription::estimated_replication_bytes);
        (1 + self.answered.len()) * STORED_RESPONSE_COUNT_AND_FIELD_BYTES.1 + sizes.sum::<usize>()
    }

    pub(crate) fn role(&self) -> Role {
        let principal = self.principal.as_ref();
        principal.map_or(Role::Anonymous, |it| it.role)
    }
}

/// Checks that the resend cache covers the position from which the client resumes.
pub(crate) fn check_replay_possible(
    cache: &ResendCache,
    last_seq: u64,
) -> Result<(), RequestError> {
    if last_seq > cache.last_seq() {
        Err(RequestError::SeqAhead)
    } else if last_seq < cache.last_evicted_seq() {
        Err(RequestError::Gap)
    } else {
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) enum ClientConnectionState {
    Attached(Attachment),
    Detached { since: Instant, until: Instant },
}

impl ClientConnectionState {
    pub(crate) fn detached(since: Instant, ttl: Duration) -> Self {
        let until = since + ttl;
        Self::Detached { since, until }
    }
}

/// A connection's write position in the resend cache of its session.
#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) connection: ConnectionId,
    written_seq: u64,
    pub(crate) flushed_seq: u64,
    unflushed_bytes: usize,
    /// Since when the socket has had pending data without accepting any.
    stalled_since: Instant,
    is_lagging: bool,
    /// The sequence number of the response that ends the replay; 0 if there is no replay.
    pub(crate) replay_end_seq: u64,
    /// Responses that contain a token, which only this connection receives. The cache holds a `superseded` event in
    /// their place.
    token_responses: Vec<(u64, Arc<str>)>,
    /// Whether to close the connection once all messages are flushed.
    pub(crate) close_after_flush: bool,
}

impl Attachment {
    /// Creates the cursor for a client that has received the messages of `cache` up to `seq`.
    pub(crate) fn new(
        connection: ConnectionId,
        cache: &ResendCache,
        seq: u64,
        now: Instant,
    ) -> Self {
        Self {
            connection,
            written_seq: seq,
            flushed_seq: seq,
            unflushed_bytes: cache.messages_after(seq).map(|it| it.text.len()).sum(),
            stalled_since: now,
            is_lagging: false,
            replay_end_seq: 0,
            token_responses: Vec::new(),
            close_after_flush: false,
        }
    }

    pub(crate) fn is_write_stalled(&self, now: Instant) -> bool {
        self.written_seq > self.flushed_seq
            && now.saturating_since(self.stalled_since) >= WRITE_STALL_TIMEOUT
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) record: SessionRecord,
    pub(crate) cache: ResendCache,
    pub(crate) connection_state: ClientConnectionState,
    /// The plaintext recovery token, if this node generated it.
    pub(crate) token: Option<String>,
    pub(crate) enable_recovery_rate_limit: SlidingWindow<1, 10>,
    /// The last sequence number that the peer has acknowledged; `None` while it has no replica.
    pub(crate) replicated_seq: Option<u64>,
    /// The last sequence number that may be written to the client.
    pub(crate) last_writable_seq: u64,
    pub(crate) is_queued_for_more_work: bool,
}

/// Assigns sequence numbers to a session's outgoing messages and appends them to its resend cache.
pub(crate) struct Outbox<'a> {
    pub(crate) encoder: &'a mut MessageEncoder,
    pub(crate) role: Role,
    cache: &'a mut ResendCache,
    attachment: Option<&'a mut Attachment>,
}

impl Outbox<'_> {
    pub(crate) const fn next_seq(&self) -> u64 {
        self.cache.last_seq() + 1
    }

    pub(crate) fn is_client_lagging(&self) -> bool {
        self.attachment.as_ref().is_some_and(|it| it.is_lagging)
    }

    pub(crate) const fn has_client(&self) -> bool {
        self.attachment.is_some()
    }

    /// Appends `body` to the cache as the next message, readable from `role` upwards, and returns its sequence number.
    pub(crate) fn enqueue(&mut self, body: &Value, role: Role) -> u64 {
        let stamp = self.encoder.json_envelope_prefix(Some(self.next_seq()));
        self.push(build_message(&stamp, body), role)
    }

    /// Appends a response that contains a token. Only the current connection receives it; the cache gets a placeholder.
    pub(crate) fn enqueue_auth_token_response(&mut self, body: &Value) {
        let seq = self.next_seq();
        let stamp = self.encoder.json_envelope_prefix(Some(seq));
        if let Some(attachment) = &mut self.attachment {
            let text = build_message(&stamp, body).into();
            attachment.token_responses.push((seq, text));
        }
        let placeholder = json!({ "kind": "event", "type": "superseded" });
        self.push(build_message(&stamp, &placeholder), Role::Anonymous);
    }

    fn push(&mut self, text: String, role: Role) -> u64 {
        let seq = self.next_seq();
        if let Some(it) = &mut self.attachment {
            it.unflushed_bytes += text.len();
            it.is_lagging |= seq - it.flushed_seq >= LAGGING_AT_UNFLUSHED_MESSAGES
                || it.unflushed_bytes >= self.encoder.limits.lag_threshold_bytes;
        }
        let text = text.into();
        self.cache.push(Message { text, role });
        let flushed = self.attachment.as_ref().map_or(seq, |it| it.flushed_seq);
        self.cache
            .evict_over_limit_up_to_seq(self.encoder.limits, flushed);
        self.encoder.counts.sequenced_messages += 1;
        seq
    }
}

impl Session {
    pub(crate) fn new(
        record: SessionRecord,
        cache: ResendCache,
        connection_state: ClientConnectionState,
    ) -> Self {
        Self {
            last_writable_seq: cache.last_seq(),
            record,
            cache,
            connection_state,
            token: None,
            enable_recovery_rate_limit: SlidingWindow::default(),
            replicated_seq: None,
            is_queued_for_more_work: false,
        }
    }

    pub(crate) const fn is_recoverable(&self) -> bool {
        self.record.token.is_some()
    }

    pub(crate) const fn attached_connection(&self) -> Option<&Attachment> {
        match &self.connection_state {
            ClientConnectionState::Attached(attachment) => Some(attachment),
            ClientConnectionState::Detached { .. } => None,
        }
    }

    /// Borrows the session's subscriptions together with the outbox for their messages.
    pub(crate) fn subscriptions_and_outbox<'a>(
        &'a mut self,
        encoder: &'a mut MessageEncoder,
    ) -> (&'a mut Vec<Subscription>, Outbox<'a>) {
        let attachment = match &mut self.connection_state {
            ClientConnectionState::Attached(attachment) => Some(attachment),
            ClientConnectionState::Detached { .. } => None,
        };
        let outbox = Outbox {
            encoder,
            role: self.record.role(),
            cache: &mut self.cache,
            attachment,
        };
        (&mut self.record.subscriptions, outbox)
    }

    pub(crate) fn enqueue_subscription_messages(
        &mut self,
        feeds: &ChannelStore,
        encoder: &mut MessageEncoder,
        budget: &mut WorkBudget,
    ) {
        let (subscriptions, mut out) = self.subscriptions_and_outbox(encoder);
        for subscription in subscriptions {
            subscription.enqueue_pending_messages(feeds, &mut out, budget);
        }
    }

    /// Generates, stores and returns a new recovery token.
    pub(crate) fn new_token(&mut self, encoder: &mut MessageEncoder) -> String {
        let token = encoder.uuid();
        self.record.token = Some(TokenDigest::from_token(&token));
        self.token.insert(token).clone()
    }

    /// Removes the subscriptions that the session's role does not permit, and returns their topics.
    pub(crate) fn drop_forbidden_topics(&mut self) -> Vec<Value> {
        let role = self.record.role();
        let all = &mut self.record.subscriptions;
        let dropped = all.extract_if(.., |it| it.topic.channel.required_role() > role);
        dropped.map(|it| json!(it.topic)).collect()
    }

    /// Validates a recovery request whose token belongs to this session.
    pub(crate) fn validate_recovery_request(
        &self,
        resumption: &RecoveryParams,
        now: Instant,
    ) -> Result<(), RequestError> {
        match &self.connection_state {
            ClientConnectionState::Detached { until, .. } if *until <= now => {
                Err(RequestError::TokenUnknown)
            }
            ClientConnectionState::Attached(it) if it.flushed_seq < it.replay_end_seq => {
                Err(RequestError::TokenInUse)
            }
            ClientConnectionState::Attached(_)
                if self.record.token.as_ref() != Some(&resumption.token) =>
            {
                Err(RequestError::TokenUnknown)
            }
            _ if resumption.may_resync => Ok(()),
            ClientConnectionState::Attached(_) | ClientConnectionState::Detached { .. } => {
                check_replay_possible(&self.cache, resumption.last_seq)
            }
        }
    }

    pub(crate) fn mark_flushed_up_to(&mut self, seq: u64, encoder: &MessageEncoder) {
        let is_recoverable = self.is_recoverable();
        let ClientConnectionState::Attached(it) = &mut self.connection_state else {
            return;
        };
        let seq = seq.clamp(it.flushed_seq, it.written_seq);
        let unflushed = self.cache.messages_after(it.flushed_seq);
        let taken = unflushed.zip(it.flushed_seq..seq);
        it.unflushed_bytes -= taken.map(|(message, _)| message.text.len()).sum::<usize>();
        (it.flushed_seq, it.stalled_since) = (seq, encoder.now.at);
        it.is_lagging &= it.unflushed_bytes >= CAUGHT_UP_BELOW_UNFLUSHED_BYTES;
        self.cache.evict_over_limit_up_to_seq(encoder.limits, seq);
        if !is_recoverable {
            self.cache
                .evict_up_to_seq(seq.saturating_sub(MAX_CACHED_WHILE_RECOVERY_OFF));
        }
    }

    /// Passes the writable messages to the I/O driver, or returns the reason to close the connection. With
    /// `waits_for_copy`, only messages that the peer has acknowledged are writable.
    pub(crate) fn write_to_client(
        &mut self,
        waits_for_copy: bool,
        encoder: &MessageEncoder,
        actions: &mut Vec<Action>,
    ) -> Result<(), CloseReason> {
        if !(waits_for_copy && self.is_recoverable()) {
            self.last_writable_seq = self.cache.last_seq();
        }
        let role = self.record.role();
        let ClientConnectionState::Attached(it) = &mut self.connection_state else {
            return Ok(());
        };
        let limit = if role == Role::Anonymous {
            MAX_ANONYMOUS_BACKLOG_BYTES
        } else {
            encoder.limits.max_bytes + encoder.limits.disconnect_threshold_bytes
        };
        if it.unflushed_bytes > limit {
            return Err(CloseReason::SLOW_CONSUMER);
        }
        if it.written_seq == it.flushed_seq {
            it.stalled_since = encoder.now.at;
        }
        let due = it.written_seq + 1
            ..=self
                .last_writable_seq
                .min(it.flushed_seq + MAX_UNFLUSHED_MESSAGES);
        for (message, seq) in self.cache.messages_after(it.written_seq).zip(due) {
            let responses = &mut it.token_responses;
            let secret = responses.extract_if(.., |(at, _)| *at == seq).next();
            let text = match secret {
                _ if seq < it.replay_end_seq && !message.has_seq(seq) => {
                    return Err(CloseReason::REPLAY_FAILED);
                }
                Some((_, text)) => text,
                None if message.role > role => message.redacted(),
                None => Arc::clone(&message.text),
            };
            actions.push(Action::Send(it.connection, Some(seq), text));
            it.written_seq = seq;
        }
        if it.close_after_flush && it.flushed_seq == self.cache.last_seq() {
            return Err(CloseReason::NORMAL);
        }
        Ok(())
    }
}
