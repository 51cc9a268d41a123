//! Builds outgoing messages: envelopes, timestamps, unpredictable IDs and size limits.

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::request::RequestHeader;
use crate::{BufferLimits, Channel, ClockReading};

/// The WebSocket server's message, request and recovery counters since startup.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct HubCounters {
    /// Messages that were assigned a sequence number.
    pub sequenced_messages: u64,
    /// Requests received from clients.
    pub requests: u64,
    /// The counters of each channel, in the order of [`Channel::ALL`].
    per_channel_counts: [ChannelCounts; Channel::ALL.len()],
    /// Connections closed as slow consumers (close code 4408).
    pub slow_client_disconnects: u64,
    /// Successful recoveries of sessions that this node already owned.
    pub local_recoveries: u64,
    /// Successful recoveries of sessions that moved here from the peer.
    pub recoveries_from_peer: u64,
    /// Recoveries that failed.
    pub failed_recoveries: u64,
    /// Failed recoveries that the rate limit rejected. They also count in `failed_recoveries`.
    pub rate_limited_recoveries: u64,
}

/// The message counters of one subscription channel.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ChannelCounts {
    /// Messages that were assigned a sequence number.
    pub sequenced_messages: u64,
    /// Updates that were replaced by newer ones before they were sent.
    pub superseded_updates: u64,
}

impl HubCounters {
    /// Each channel with its counters.
    pub fn per_channel_counts(&self) -> impl Iterator<Item = (Channel, ChannelCounts)> {
        Channel::ALL.into_iter().zip(self.per_channel_counts)
    }

    pub(crate) fn add(&mut self, channel: Channel, messages: u64, is_conflated: bool) {
        if let Some(counts) = self.per_channel_counts.get_mut(channel as usize) {
            counts.sequenced_messages += messages;
            counts.superseded_updates += u64::from(is_conflated);
        }
    }
}

/// The SHA-256 hash of a recovery token. Comparing hashes leaks nothing about the tokens through timing.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct TokenDigest(String);

impl TokenDigest {
    pub(crate) fn from_token(token: &str) -> Self {
        Self(HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref()))
    }
}

#[derive(Debug)]
pub(crate) struct MessageEncoder {
    pub(crate) now: ClockReading,
    pub(crate) limits: BufferLimits,
    pub(crate) counts: HubCounters,
    key: hmac::Key,
    random_counter: u64,
}

impl MessageEncoder {
    pub(crate) fn new(seed: &[u8; 32], limits: BufferLimits, now: ClockReading) -> Self {
        Self {
            now,
            limits,
            counts: HubCounters::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, seed),
            random_counter: 0,
        }
    }

    /// Returns 128 pseudorandom bits, the HMAC of a counter. Clients see some outputs as message IDs, but cannot
    /// predict others.
    pub(crate) fn next_random(&mut self) -> u128 {
        self.random_counter += 1;
        let tag = hmac::sign(&self.key, &self.random_counter.to_be_bytes());
        u128::from_be_bytes(tag.as_ref().first_chunk().copied().unwrap_or_default())
    }

    /// Generates a version 4 UUID (RFC 9562 §5.4).
    pub(crate) fn uuid(&mut self) -> String {
        let bits = self.next_random();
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

    /// Builds the start of a JSON message: the optional `seq_id`, the `message_id`, the `timestamp_ms` and a trailing
    /// comma.
    pub(crate) fn json_envelope_prefix(&mut self, seq: Option<u64>) -> String {
        let seq = seq.map_or_else(|| "{".to_owned(), seq_prefix);
        let (id, unix_ms) = (self.uuid(), self.now.unix_ms);
        format!(r#"{seq}"message_id":"{id}","timestamp_ms":{unix_ms},"#)
    }
}

pub(crate) fn seq_prefix(seq: u64) -> String {
    format!(r#"{{"seq_id":{seq},"#)
}

pub(crate) fn build_message(stamp: &str, body: &Value) -> String {
    let body = body.to_string();
    [stamp, body.get(1..).unwrap_or_default()].concat()
}

/// Builds the body of the response to the request `head`. It reports success unless `fields` override that.
pub(crate) fn build_response(head: &RequestHeader, fields: Value) -> Value {
    let id = head.id.as_ref().map(|id| json!({ "id": id }));
    let base = json!({ "kind": "response", "type": head.kind, "success": true });
    merge_objects(merge_objects(base, id.unwrap_or_default()), fields)
}

/// Merges two JSON objects. Fields of `second` take precedence.
pub(crate) fn merge_objects(mut first: Value, second: Value) -> Value {
    if let (Some(first), Value::Object(second)) = (first.as_object_mut(), second) {
        first.extend(second);
    }
    first
}
