//! Events of configuration commits.
//!
//! The revision is stored in the message, so that every release can read the journal.

use crate::journal::{Entry, EntryPayload, EventNote, Topic, single_line};
use crate::view::Event;

const PREFIX: &str = "configuration revision ";

fn revision_in(topic: Topic, message: &str) -> Option<u64> {
    let rest = message.strip_prefix(PREFIX);
    let rest = rest.filter(|_| topic == Topic::Config)?;
    rest.split(' ').next()?.parse().ok()
}

impl EventNote {
    /// The event of a commit. Its entry must have the time of the commit.
    pub fn commit(revision: u64, author: &str) -> Self {
        let message = format!("{PREFIX}{revision} by {author} is committed");
        Self {
            by: Some(single_line(author)),
            ..Self::new(Topic::Config, &message)
        }
    }
}

impl Entry {
    /// Whether this records the commit of `revision` at `unix_ms`. A forced quorum can repeat a revision number.
    pub fn is_commit(&self, revision: u64, unix_ms: u64) -> bool {
        let EntryPayload::Noted(note) = &self.fact else {
            return false;
        };
        // Older builds recorded the time of a later poll, and no author.
        revision_in(note.topic, &note.message) == Some(revision)
            && (self.unix_ms == unix_ms || note.by.is_none())
    }
}

impl Event {
    /// The revision, if the event is a commit.
    pub fn revision(&self) -> Option<u64> {
        revision_in(self.topic, &self.message)
    }
}
