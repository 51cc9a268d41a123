//! The resend cache: a session's most recent sequenced messages, without gaps.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::encoder::seq_prefix;
use crate::{BufferLimits, Role};

#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) text: Arc<str>,
    /// The lowest role that may read the message.
    pub(crate) role: Role,
}

impl Message {
    /// Whether this is the message with sequence number `seq`. Checks only its first and last bytes.
    pub(crate) fn has_seq(&self, seq: u64) -> bool {
        self.text.starts_with(&seq_prefix(seq)) && self.text.ends_with('}')
    }

    /// A placeholder for this message with the same sequence number, ID and timestamp, but without the content.
    pub(crate) fn redacted(&self) -> Arc<str> {
        let stamp: String = self.text.split_inclusive(',').take(3).collect();
        format!(r#"{stamp}"kind":"event","type":"redacted"}}"#).into()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ResendCache {
    messages: VecDeque<Message>,
    /// The last assigned sequence number. It is kept when messages are evicted.
    last_seq: u64,
    bytes: usize,
}

impl ResendCache {
    /// Creates an empty cache whose next sequence number is `last_seq + 1`.
    pub(crate) fn starting_after(last_seq: u64) -> Self {
        Self {
            last_seq,
            ..Self::default()
        }
    }

    pub(crate) const fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// The highest sequence number that has been evicted.
    pub(crate) fn last_evicted_seq(&self) -> u64 {
        self.last_seq - self.messages.len() as u64
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, message: Message) {
        self.last_seq += 1;
        self.bytes += message.text.len();
        self.messages.push_back(message);
    }

    pub(crate) fn messages_after(&self, seq: u64) -> impl Iterator<Item = &Message> {
        let skipped =
            usize::try_from(seq.saturating_sub(self.last_evicted_seq())).unwrap_or(usize::MAX);
        self.messages.range(skipped.min(self.messages.len())..)
    }

    pub(crate) fn evict_up_to_seq(&mut self, seq: u64) {
        while self.last_evicted_seq() < seq.min(self.last_seq) {
            self.evict_oldest();
        }
    }

    /// Evicts the oldest messages while the cache exceeds `limits`, but none with a sequence number above `seq`.
    pub(crate) fn evict_over_limit_up_to_seq(&mut self, limits: BufferLimits, seq: u64) {
        while (self.messages.len() > limits.max_messages || self.bytes > limits.max_bytes)
            && self.last_evicted_seq() < seq
        {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let oldest = self.messages.pop_front();
        self.bytes -= oldest.map_or(0, |it| it.text.len());
    }
}
