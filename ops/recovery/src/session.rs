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

use crate::budget::Budget;
use crate::cache::{Cache, Message};
use crate::encoder::{Digest, Encoder, message};
use crate::error::RequestError;
use crate::feed::Feeds;
use crate::limits::Window;
use crate::request::Resumption;
use crate::subscription::Subscription;
use crate::{Action, Close, ConnectionId, Principal, Role};

/// With so many messages unflushed a client is behind, however small they are; with fewer bytes than these it is so no more.
const BEHIND: u64 = 200;
const CAUGHT_UP: usize = 16 << 10;
/// Backlog in bytes at which an unauthenticated client is disconnected.
const UNAUTHENTICATED_BACKLOG: usize = 32 << 10;
/// Anybody is when its socket has taken nothing for so long.
const STUCK: Duration = Duration::from_secs(10);
/// Most messages that the shell has and the socket has not.
const IN_FLIGHT: u64 = 64;
/// Flushed messages that are kept while recovery is not enabled: a client may enable it before it has read its first ones.
const UNENABLED: u64 = 16;

/// Responses that can be repeated, and the bytes of each of their fields.
const REMEMBERED: (usize, usize) = (4, 512);

pub(crate) type SessionId = Arc<str>;

/// All but the messages that another node needs to go on with a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) id: SessionId,
    /// Grows with each move between the nodes. Who sees a higher one than its own serves the session no more.
    pub(crate) generation: u64,
    pub(crate) principal: Option<Principal>,
    /// While recovery is enabled.
    pub(crate) token: Option<Digest>,
    /// The one that it was recovered with, until the client has shown that it has the new one.
    pub(crate) previous: Option<Digest>,
    pub(crate) subscriptions: Vec<Subscription>,
    /// The last requests that had a `client_seq`, oldest first, each with the fields of its response.
    pub(crate) answered: Vec<(u64, Value)>,
    /// What a later release has written.
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl Record {
    /// Whether it is `principal`'s, and `token` one of its tokens.
    pub(crate) fn answers_to(&self, token: &Digest, principal: &str) -> bool {
        [&self.token, &self.previous]
            .into_iter()
            .flatten()
            .any(|own| own == token)
            && self
                .principal
                .as_ref()
                .is_some_and(|own| own.id == principal)
    }

    pub(crate) fn last_client_seq(&self) -> u64 {
        self.answered.last().map_or(0, |(number, _)| *number)
    }

    /// Keeps the fields of a response, but for a token, and for lists that would make each shipment long.
    pub(crate) fn remember(&mut self, number: u64, fields: &Value) {
        let is_kept = |(name, value): &(&String, &Value)| {
            *name != "recovery_token" && value.to_string().len() <= REMEMBERED.1
        };
        let kept = fields.as_object().into_iter().flatten().filter(is_kept);
        self.answered.push((
            number,
            kept.map(|(name, value)| (name.clone(), value.clone()))
                .collect(),
        ));
        self.answered
            .drain(..self.answered.len().saturating_sub(REMEMBERED.0));
    }

    /// About its bytes in a shipment.
    pub(crate) fn weight(&self) -> usize {
        (1 + self.answered.len()) * REMEMBERED.1
            + self
                .subscriptions
                .iter()
                .map(Subscription::shipped_weight)
                .sum::<usize>()
    }

    pub(crate) fn role(&self) -> Role {
        self.principal
            .as_ref()
            .map_or(Role::Anonymous, |it| it.role)
    }
}

/// Checks that the resend cache covers the position from which the client resumes.
pub(crate) fn check_gap(cache: &Cache, last_seq: u64) -> Result<(), RequestError> {
    if last_seq > cache.last() {
        Err(RequestError::SeqAhead)
    } else if last_seq < cache.floor() {
        Err(RequestError::Gap)
    } else {
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) enum Presence {
    Attached(Attachment),
    Detached { since: Instant, until: Instant },
}

/// A connection's cursor into the cache.
#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) connection: ConnectionId,
    written: u64,
    pub(crate) flushed: u64,
    /// Bytes behind `flushed`.
    unflushed: usize,
    /// Since when the socket has had something, and taken nothing.
    waits_since: Instant,
    is_behind: bool,
    /// The number of the response that ends the replay; 0 without one.
    pub(crate) barrier: u64,
    /// Responses with a token as this connection gets them. The cache has `superseded` in their place.
    secrets: Vec<(u64, Arc<str>)>,
    /// The connection is closed when all is flushed.
    pub(crate) is_leaving: bool,
}

impl Attachment {
    /// For a client that has all of `cache` up to `seq`.
    pub(crate) fn new(connection: ConnectionId, cache: &Cache, seq: u64, now: Instant) -> Self {
        Self {
            connection,
            written: seq,
            flushed: seq,
            unflushed: cache.after(seq).map(|it| it.text.len()).sum(),
            waits_since: now,
            is_behind: false,
            barrier: 0,
            secrets: Vec::new(),
            is_leaving: false,
        }
    }

    pub(crate) fn is_stuck(&self, now: Instant) -> bool {
        self.written > self.flushed && now.saturating_since(self.waits_since) >= STUCK
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) record: Record,
    pub(crate) cache: Cache,
    pub(crate) presence: Presence,
    /// The token itself, if it was made here.
    pub(crate) token: Option<String>,
    pub(crate) enablings: Window<1, 10>,
    /// Up to here the other node has it; `None` while it has nothing.
    pub(crate) copied: Option<u64>,
    /// Up to here it may be written.
    pub(crate) safe: u64,
    /// It is among those that have more to get than their share.
    pub(crate) awaits_turn: bool,
}

/// Where a session's messages get their numbers.
pub(crate) struct Outbox<'a> {
    pub(crate) press: &'a mut Encoder,
    pub(crate) role: Role,
    cache: &'a mut Cache,
    attachment: Option<&'a mut Attachment>,
}

impl Outbox<'_> {
    pub(crate) const fn next(&self) -> u64 {
        self.cache.last() + 1
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.attachment.as_ref().is_some_and(|it| it.is_behind)
    }

    pub(crate) const fn has_client(&self) -> bool {
        self.attachment.is_some()
    }

    /// Puts the next message into the cache, for who has `role`; gives its number.
    pub(crate) fn number(&mut self, body: &Value, role: Role) -> u64 {
        let stamp = self.press.stamp(Some(self.next()));
        self.push(message(&stamp, body), role)
    }

    /// The same for a response that holds a token, which only the connection of now is to see.
    pub(crate) fn number_secret(&mut self, body: &Value) {
        let (seq, stamp) = (self.next(), self.press.stamp(Some(self.next())));
        if let Some(attachment) = &mut self.attachment {
            attachment.secrets.push((seq, message(&stamp, body).into()));
        }
        self.push(
            message(&stamp, &json!({ "kind": "event", "type": "superseded" })),
            Role::Anonymous,
        );
    }

    fn push(&mut self, text: String, role: Role) -> u64 {
        let seq = self.next();
        if let Some(it) = &mut self.attachment {
            it.unflushed += text.len();
            it.is_behind |= seq - it.flushed >= BEHIND || it.unflushed >= self.press.room.soft;
        }
        self.cache.push(Message {
            text: text.into(),
            role,
        });
        self.cache.trim(
            self.press.room,
            self.attachment.as_ref().map_or(seq, |it| it.flushed),
        );
        self.press.counts.messages += 1;
        seq
    }
}

impl Session {
    pub(crate) fn new(record: Record, cache: Cache, presence: Presence) -> Self {
        Self {
            safe: cache.last(),
            record,
            cache,
            presence,
            token: None,
            enablings: Window::default(),
            copied: None,
            awaits_turn: false,
        }
    }

    pub(crate) const fn is_recoverable(&self) -> bool {
        self.record.token.is_some()
    }

    pub(crate) const fn attachment(&self) -> Option<&Attachment> {
        match &self.presence {
            Presence::Attached(attachment) => Some(attachment),
            Presence::Detached { .. } => None,
        }
    }

    /// Its subscriptions, and where they put their messages.
    pub(crate) fn parts<'a>(
        &'a mut self,
        press: &'a mut Encoder,
    ) -> (&'a mut Vec<Subscription>, Outbox<'a>) {
        let attachment = match &mut self.presence {
            Presence::Attached(attachment) => Some(attachment),
            Presence::Detached { .. } => None,
        };
        let role = self.record.role();
        (
            &mut self.record.subscriptions,
            Outbox {
                press,
                role,
                cache: &mut self.cache,
                attachment,
            },
        )
    }

    pub(crate) fn pump(&mut self, feeds: &Feeds, press: &mut Encoder, allowance: &mut Budget) {
        let (subscriptions, mut out) = self.parts(press);
        for subscription in subscriptions {
            subscription.pump(feeds, &mut out, allowance);
        }
    }

    /// Makes the next token, and gives it.
    pub(crate) fn new_token(&mut self, press: &mut Encoder) -> String {
        let token = press.uuid();
        self.record.token = Some(Digest::of(&token));
        self.token.insert(token).clone()
    }

    /// Ends the subscriptions that its role does not allow, and gives them.
    pub(crate) fn drop_forbidden(&mut self) -> Vec<Value> {
        let role = self.record.role();
        let dropped = self
            .record
            .subscriptions
            .extract_if(.., |it| it.topic.channel.role() > role);
        dropped.map(|it| json!(it.topic)).collect()
    }

    /// Validates a recovery request whose token belongs to this session.
    pub(crate) fn check(&self, asked: &Resumption, now: Instant) -> Result<(), RequestError> {
        match &self.presence {
            Presence::Detached { until, .. } if *until <= now => Err(RequestError::TokenUnknown),
            Presence::Attached(it) if it.flushed < it.barrier => Err(RequestError::TokenInUse),
            Presence::Attached(_) if self.record.token.as_ref() != Some(&asked.token) => {
                Err(RequestError::TokenUnknown)
            }
            Presence::Attached(_) | Presence::Detached { .. } if asked.may_resync => Ok(()),
            Presence::Attached(_) | Presence::Detached { .. } => {
                check_gap(&self.cache, asked.last_seq)
            }
        }
    }

    pub(crate) fn flushed(&mut self, seq: u64, press: &Encoder) {
        let is_recoverable = self.is_recoverable();
        let Presence::Attached(it) = &mut self.presence else {
            return;
        };
        let seq = seq.clamp(it.flushed, it.written);
        let taken = self.cache.after(it.flushed).zip(it.flushed..seq);
        it.unflushed -= taken.map(|(message, _)| message.text.len()).sum::<usize>();
        (it.flushed, it.waits_since) = (seq, press.now.at);
        it.is_behind &= it.unflushed >= CAUGHT_UP;
        self.cache.trim(press.room, seq);
        if !is_recoverable {
            self.cache.forget(seq.saturating_sub(UNENABLED));
        }
    }

    /// Hands the shell what may be written, or says why the connection is to end. With `waits_for_copy`, that is only what the
    /// other node has.
    pub(crate) fn write(
        &mut self,
        waits_for_copy: bool,
        press: &Encoder,
        actions: &mut Vec<Action>,
    ) -> Result<(), Close> {
        if !(waits_for_copy && self.is_recoverable()) {
            self.safe = self.cache.last();
        }
        let role = self.record.role();
        let Presence::Attached(it) = &mut self.presence else {
            return Ok(());
        };
        if it.unflushed
            > if role == Role::Anonymous {
                UNAUTHENTICATED_BACKLOG
            } else {
                press.room.bytes + press.room.hard
            }
        {
            return Err(Close::SLOW);
        }
        if it.written == it.flushed {
            it.waits_since = press.now.at;
        }
        let due = it.written + 1..=self.safe.min(it.flushed + IN_FLIGHT);
        for (message, seq) in self.cache.after(it.written).zip(due) {
            let text = match it.secrets.extract_if(.., |(at, _)| *at == seq).next() {
                _ if seq < it.barrier && !message.is(seq) => return Err(Close::REPLAY_FAILED),
                Some((_, text)) => text,
                None if message.role > role => message.redacted(),
                None => Arc::clone(&message.text),
            };
            actions.push(Action::Send(it.connection, Some(seq), text));
            it.written = seq;
        }
        if it.is_leaving && it.flushed == self.cache.last() {
            return Err(Close::BYE);
        }
        Ok(())
    }
}
