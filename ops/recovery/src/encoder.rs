//! Builds outgoing messages: envelopes, timestamps, unpredictable IDs and size limits.

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::request::Head;
use crate::{BufferLimits, Channel, Moment};

/// Counters since startup.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counts {
    /// Were numbered.
    pub messages: u64,
    /// Requests of clients.
    pub requests: u64,
    /// In the order of [`Channel::ALL`].
    channels: [ChannelCounts; Channel::ALL.len()],
    /// Connections that were closed with 4408.
    pub slow: u64,
    /// Recoveries of this node's sessions.
    pub recovered_here: u64,
    /// Recoveries of the other node's.
    pub recovered_moved: u64,
    /// Recoveries that failed.
    pub refused: u64,
    /// Those of them that came too often to be looked at.
    pub limited: u64,
}

/// Counters of one channel.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ChannelCounts {
    /// Were numbered.
    pub messages: u64,
    /// Were replaced by newer ones.
    pub conflated: u64,
}

impl Counts {
    /// Of each.
    pub fn channels(&self) -> impl Iterator<Item = (Channel, ChannelCounts)> {
        Channel::ALL.into_iter().zip(self.channels)
    }

    pub(crate) fn add(&mut self, channel: Channel, messages: u64, is_conflated: bool) {
        if let Some(counts) = self.channels.get_mut(channel as usize) {
            counts.messages += messages;
            counts.conflated += u64::from(is_conflated);
        }
    }
}

/// What is kept of a token. The time of comparing two tells nothing of the tokens.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Digest(String);

impl Digest {
    pub(crate) fn of(token: &str) -> Self {
        Self(HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref()))
    }
}

#[derive(Debug)]
pub(crate) struct Encoder {
    pub(crate) now: Moment,
    pub(crate) room: BufferLimits,
    pub(crate) counts: Counts,
    key: hmac::Key,
    drawn: u64,
}

impl Encoder {
    pub(crate) fn new(seed: &[u8; 32], room: BufferLimits, now: Moment) -> Self {
        Self {
            now,
            room,
            counts: Counts::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, seed),
            drawn: 0,
        }
    }

    /// HMAC over a counter: who sees some, as clients see message ids, learns nothing of the others.
    pub(crate) fn draw(&mut self) -> u128 {
        self.drawn += 1;
        let tag = hmac::sign(&self.key, &self.drawn.to_be_bytes());
        u128::from_be_bytes(tag.as_ref().first_chunk().copied().unwrap_or_default())
    }

    /// Version 4 (RFC 9562 §5.4).
    pub(crate) fn uuid(&mut self) -> String {
        let bits = self.draw();
        let part = |from: u32, length: u32| bits >> from & ((1 << length) - 1);
        format!(
            "{:08x}-{:04x}-4{:03x}-{:04x}-{:012x}",
            part(96, 32),
            part(80, 16),
            part(64, 12),
            part(48, 14) | 0x8000,
            part(0, 48)
        )
    }

    /// What every message begins with, up to the comma behind it.
    pub(crate) fn stamp(&mut self, seq: Option<u64>) -> String {
        let seq = seq.map_or_else(|| "{".to_owned(), opening);
        format!(
            r#"{seq}"message_id":"{}","timestamp_ms":{},"#,
            self.uuid(),
            self.now.unix_ms
        )
    }
}

/// The first bytes of the message with this number.
pub(crate) fn opening(seq: u64) -> String {
    format!(r#"{{"seq_id":{seq},"#)
}

/// The message with that `stamp` and the fields of the object `body`.
pub(crate) fn message(stamp: &str, body: &Value) -> String {
    let body = body.to_string();
    [stamp, body.get(1..).unwrap_or_default()].concat()
}

/// The body of the response to `head`; it is a success unless `fields` say otherwise.
pub(crate) fn response(head: &Head, fields: Value) -> Value {
    let id = head
        .id
        .as_ref()
        .map(|id| json!({ "id": id }))
        .unwrap_or_default();
    join(
        join(
            json!({ "kind": "response", "type": head.kind, "success": true }),
            id,
        ),
        fields,
    )
}

/// One object with the fields of both; the second's count.
pub(crate) fn join(mut first: Value, second: Value) -> Value {
    if let (Some(first), Value::Object(second)) = (first.as_object_mut(), second) {
        first.extend(second);
    }
    first
}
