//! The cluster's event journal, ordered identically on both nodes.
//!
//! Entries carry Lamport timestamps (Lamport, 1978): each is numbered above the highest that its author has seen. One
//! node uses odd numbers, the other even ones, and the author ID breaks any remaining tie. The order is therefore
//! causal and independent of wall clocks, and two journals are equal once they have exchanged their entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::alarm::Severity;

use crate::StateChange;

/// The writer of journal entries: one run of a node's process. A node that lost its disk restarts its sequence
/// numbers at 1, so it needs a new identity.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Author {
    /// The node's name.
    pub node: String,
    /// Identifies this run of the node's process: its start time, in Unix nanoseconds.
    pub life: u64,
}

/// Whether a node uses odd or even sequence numbers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SequenceParity {
    /// Odd sequence numbers: 1, 3, 5 and so on.
    Odd,
    /// Even sequence numbers: 2, 4, 6 and so on.
    Even,
}

impl SequenceParity {
    /// Chooses the parity of `node` by comparing names, so that it always differs from that of its `peer`.
    pub fn for_node(node: &str, peer: Option<&str>) -> Self {
        if peer.is_some_and(|peer| peer < node) {
            Self::Even
        } else {
            Self::Odd
        }
    }

    const fn next_after(self, last: u64) -> u64 {
        match self {
            Self::Odd => last.saturating_add(1) | 1,
            Self::Even => (last | 1).saturating_add(1),
        }
    }
}

/// One journal entry.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The entry's Lamport timestamp, which orders the journal.
    pub sequence: u64,
    /// The node that wrote the entry.
    pub author: Author,
    /// When the entry was written, by its author's clock, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// The alarm change or event that the entry records.
    pub fact: EntryPayload,
}

impl Entry {
    const fn sort_key(&self) -> (u64, &Author) {
        (self.sequence, &self.author)
    }
}

/// Identifies an alarm. Reports with equal keys are merged.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct AlarmKey {
    /// The name of the alarm kind in the [catalog](crate::CATALOG).
    pub kind: String,
    /// The affected node; `None` for the router as a whole.
    pub node: Option<String>,
    /// The affected object, such as an interface; may be empty.
    pub subject: String,
}

/// The payload of a journal entry.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum EntryPayload {
    /// The entry's author raises an alarm, or reports one that the other node has raised too.
    Holds {
        /// The alarm that is raised.
        key: AlarmKey,
        /// A description of the fault.
        message: String,
    },
    /// A node no longer reports an alarm: either the entry's author, or its unreachable peer.
    Released {
        /// The alarm that is released.
        key: AlarmKey,
        /// The node that no longer reports the alarm.
        holder: String,
    },
    /// An operator has acknowledged the alarm.
    Acknowledged {
        /// The alarm that is acknowledged.
        key: AlarmKey,
        /// The operator's name.
        by: String,
        /// The operator's comment; may be empty.
        comment: String,
    },
    /// An event other than an alarm.
    Noted(EventNote),
    /// An event other than an alarm, with its machine-readable state change.
    Changed(EventNote, StateChange),
}

/// An event other than an alarm.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct EventNote {
    /// The event's category.
    pub topic: Topic,
    /// The event's severity.
    pub severity: Severity,
    /// The operator who caused the event, if any.
    pub by: Option<String>,
    /// A one-line description of the event.
    pub message: String,
}

impl EventNote {
    /// Creates an informational event. The message is reduced to one line of bounded length.
    pub fn new(topic: Topic, message: &str) -> Self {
        Self {
            topic,
            severity: Severity::Info,
            by: None,
            message: single_line(message),
        }
    }
}

impl From<EventNote> for EntryPayload {
    fn from(note: EventNote) -> Self {
        Self::Noted(note)
    }
}

/// Replaces control characters in `text` with spaces, and truncates it to 600 characters.
pub(crate) fn single_line(text: &str) -> String {
    let printable = |it: char| if it.is_control() { ' ' } else { it };
    text.chars().take(600).map(printable).collect()
}

/// The category of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Topic {
    /// Alarms that are added, acknowledged and cleared.
    Alarm,
    /// Operator actions, including denied ones.
    Audit,
    /// Configurations that were applied.
    Config,
    /// Changes of the active role and of the HA verdict.
    Ha,
    /// Changes of routing protocol neighbours and peer paths.
    Routing,
    /// Node starts and link changes.
    System,
}

impl Topic {
    /// The topic's keyword in commands and output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alarm => "alarm",
            Self::Audit => "audit",
            Self::Config => "config",
            Self::Ha => "ha",
            Self::Routing => "routing",
            Self::System => "system",
        }
    }
}

/// The sequence number of the latest entry that a journal holds from each author.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct VersionVector {
    newest: BTreeMap<Author, u64>,
    /// If the journal is full, the sequence number of its oldest entry; otherwise 0. Older entries need not be sent,
    /// because the journal would discard them at once.
    floor: u64,
}

/// The most recent journal entries of all nodes. Clones share the entries.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Journal {
    entries: Vec<Arc<Entry>>,
    /// The highest sequence number of each author in `entries`.
    newest: BTreeMap<Author, u64>,
}

impl Journal {
    /// The maximum number of journal entries; the oldest are dropped first.
    pub const CAPACITY: usize = 10_000;

    /// Iterates over the entries in sequence order.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter().map(AsRef::as_ref)
    }

    /// Appends a new entry by `author`, with the next sequence number of the given parity.
    pub fn write(
        &mut self,
        author: &Author,
        parity: SequenceParity,
        unix_ms: u64,
        fact: EntryPayload,
    ) {
        let sequence = parity.next_after(self.entries.last().map_or(0, |last| last.sequence));
        self.push(Entry {
            sequence,
            author: author.clone(),
            unix_ms,
            fact,
        });
        self.drop_oldest_over_capacity();
    }

    /// Merges entries from another journal, and returns whether any was new.
    pub fn merge(&mut self, entries: impl IntoIterator<Item = Entry>) -> bool {
        let before = self.entries.len();
        for entry in entries {
            self.push(entry);
        }
        if self.entries.len() > before {
            self.entries.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
            self.entries.dedup_by(|a, b| a.sort_key() == b.sort_key());
        }
        let has_grown = self.entries.len() > before;
        self.drop_oldest_over_capacity();
        has_grown
    }

    /// The version vector to send to another journal, which replies with the missing entries.
    pub fn version_vector(&self) -> VersionVector {
        let is_full = self.entries.len() >= Self::CAPACITY;
        let oldest = self.entries.first().filter(|_| is_full);
        VersionVector {
            newest: self.newest.clone(),
            floor: oldest.map_or(0, |oldest| oldest.sequence),
        }
    }

    /// The first `limit` entries that a journal with the version vector `known` lacks.
    pub fn entries_missing_from(&self, known: &VersionVector, limit: usize) -> Vec<Entry> {
        let known_of = |author| {
            known
                .newest
                .get(author)
                .copied()
                .unwrap_or(0)
                .max(known.floor)
        };
        let behind = self
            .newest
            .iter()
            .filter(|(author, newest)| **newest > known_of(*author));
        let complete_until = behind
            .map(|(author, _)| known_of(author))
            .min()
            .unwrap_or(u64::MAX);
        let first = self
            .entries
            .partition_point(|it| it.sequence <= complete_until);
        let later = self.entries.iter().skip(first).map(AsRef::as_ref);
        later
            .filter(|it: &&Entry| it.sequence > known_of(&it.author))
            .take(limit)
            .cloned()
            .collect()
    }

    fn push(&mut self, entry: Entry) {
        let newest = self.newest.entry(entry.author.clone()).or_default();
        *newest = entry.sequence.max(*newest);
        self.entries.push(Arc::new(entry));
    }

    fn drop_oldest_over_capacity(&mut self) {
        let too_many = self.entries.len().saturating_sub(Self::CAPACITY);
        for dropped in self.entries.drain(..too_many) {
            if self.newest.get(&dropped.author) == Some(&dropped.sequence) {
                self.newest.remove(&dropped.author);
            }
        }
    }
}
