//! Events of configuration commits.
//!
//! The revision is stored in the message, so that every release can read the journal.

use crate::journal::{Entry, EntryPayload, EventNote, Topic, single_line};
use crate::view::Event;

const COMMIT_MESSAGE_PREFIX: &str = "configuration revision ";

fn parse_revision(topic: Topic, message: &str) -> Option<u64> {
    let rest = message.strip_prefix(COMMIT_MESSAGE_PREFIX);
    let rest = rest.filter(|_| topic == Topic::Config)?;
    rest.split(' ').next()?.parse().ok()
}

impl EventNote {
    /// Creates the event for a configuration commit. Its journal entry must have the time of the commit.
    pub fn commit(revision: u64, author: &str) -> Self {
        let message = format!("{COMMIT_MESSAGE_PREFIX}{revision} by {author} is committed");
        Self {
            by: Some(single_line(author)),
            ..Self::new(Topic::Config, &message)
        }
    }
}

impl Entry {
    /// Whether this entry records the commit of `revision` at `unix_ms`. The time is compared because a forced quorum
    /// can repeat a revision number.
    pub fn is_config_commit(&self, revision: u64, unix_ms: u64) -> bool {
        let EntryPayload::Noted(note) = &self.fact else {
            return false;
        };
        // Older builds recorded the time of a later poll, and no author.
        parse_revision(note.topic, &note.message) == Some(revision)
            && (self.unix_ms == unix_ms || note.by.is_none())
    }
}

impl Event {
    /// The committed configuration revision, if the event is a commit.
    pub fn committed_config_revision(&self) -> Option<u64> {
        parse_revision(self.topic, &self.message)
    }
}
