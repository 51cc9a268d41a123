//! The resend cache: a session's most recent sequenced messages, without gaps.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::encoder::opening;
use crate::{BufferLimits, Role};

#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) text: Arc<str>,
    /// Who may read it.
    pub(crate) role: Role,
}

impl Message {
    /// Whether it is the one with this number, as far as its first and last bytes tell.
    pub(crate) fn is(&self, seq: u64) -> bool {
        self.text.starts_with(&opening(seq)) && self.text.ends_with('}')
    }

    /// The same number, id and time, and nothing of the content.
    pub(crate) fn redacted(&self) -> Arc<str> {
        let stamp: String = self.text.split_inclusive(',').take(3).collect();
        format!(r#"{stamp}"kind":"event","type":"redacted"}}"#).into()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Cache {
    messages: VecDeque<Message>,
    /// The last number that was given; it outlives the content.
    last: u64,
    bytes: usize,
}

impl Cache {
    /// An empty one that goes on behind `last`.
    pub(crate) fn behind(last: u64) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    pub(crate) const fn last(&self) -> u64 {
        self.last
    }

    /// The last number that is not here any more.
    pub(crate) fn floor(&self) -> u64 {
        self.last - self.messages.len() as u64
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, message: Message) {
        self.last += 1;
        self.bytes += message.text.len();
        self.messages.push_back(message);
    }

    /// Those behind `seq` that are here.
    pub(crate) fn after(&self, seq: u64) -> impl Iterator<Item = &Message> {
        let skipped = usize::try_from(seq.saturating_sub(self.floor())).unwrap_or(usize::MAX);
        self.messages.range(skipped.min(self.messages.len())..)
    }

    /// Forgets all up to `seq`.
    pub(crate) fn forget(&mut self, seq: u64) {
        while self.floor() < seq.min(self.last) {
            self.pop();
        }
    }

    /// Forgets the oldest while there is too much, but none behind `seq`.
    pub(crate) fn trim(&mut self, room: BufferLimits, seq: u64) {
        while (self.messages.len() > room.messages || self.bytes > room.bytes) && self.floor() < seq
        {
            self.pop();
        }
    }

    fn pop(&mut self) {
        self.bytes -= self
            .messages
            .pop_front()
            .map_or(0, |oldest| oldest.text.len());
    }
}
