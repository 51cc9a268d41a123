//! The cluster's event journal, ordered identically on both nodes.
//!
//! Entries carry Lamport timestamps (Lamport, 1978): each is numbered above the highest that its author
//! knows. One node uses odd numbers, the other even ones, and the author ID breaks any remaining tie. The
//! order is therefore causal and independent of wall clocks, and two journals are equal once they have
//! exchanged their entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::alarm::Severity;

use crate::Change;

/// One incarnation of a node. A node that lost its disk counts from 1 again, so it needs a new identity.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Author {
    /// Its name.
    pub node: String,
    /// Any number that no other life of it has.
    pub life: u64,
}

/// Whether a node uses odd or even sequence numbers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SequenceParity {
    /// 1, 3, 5 …
    Odd,
    /// 2, 4, 6 …
    Even,
}

impl SequenceParity {
    /// That of `node` beside its `peer`: never the same for both.
    pub fn of(node: &str, peer: Option<&str>) -> Self {
        if peer.is_some_and(|peer| peer < node) {
            Self::Even
        } else {
            Self::Odd
        }
    }

    const fn after(self, last: u64) -> u64 {
        match self {
            Self::Odd => last.saturating_add(1) | 1,
            Self::Even => (last | 1).saturating_add(1),
        }
    }
}

/// One journal entry.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Its place in the order.
    pub sequence: u64,
    /// Who saw it.
    pub author: Author,
    /// When, by that node's clock, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// What.
    pub fact: Fact,
}

impl Entry {
    /// The same for a node that knows no [`Change`].
    #[must_use]
    pub fn in_words(mut self) -> Self {
        if let Fact::Changed(note, _) = self.fact {
            self.fact = Fact::Noted(note);
        }
        self
    }
}

/// Identifies an alarm. Reports with equal keys are merged.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Key {
    /// Its name in the [catalog](crate::CATALOG).
    pub kind: String,
    /// The node that it is about; `None` for the router as a whole.
    pub node: Option<String>,
    /// What of that, such as an interface; may be empty.
    pub subject: String,
}

/// The payload of an entry.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Fact {
    /// The author holds this alarm from now on.
    Holds {
        /// Which.
        key: Key,
        /// What it has found.
        message: String,
    },
    /// A node holds it no more: the author itself, or one that the author does not hear.
    Released {
        /// Which.
        key: Key,
        /// That node.
        holder: String,
    },
    /// An operator has seen it.
    Acknowledged {
        /// Which.
        key: Key,
        /// Who.
        by: String,
        /// What the operator says; may be empty.
        comment: String,
    },
    /// Anything else.
    Noted(Note),
    /// The same, and what programs can read of it.
    Changed(Note, Change),
}

/// An event other than an alarm.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Note {
    /// What it is about.
    pub topic: Topic,
    /// How much it matters.
    pub severity: Severity,
    /// Who did it, if anybody did.
    pub by: Option<String>,
    /// One line.
    pub message: String,
}

impl Note {
    /// One that only informs. The message is made one line of bounded length.
    pub fn new(topic: Topic, message: &str) -> Self {
        Self {
            topic,
            severity: Severity::Info,
            by: None,
            message: line(message),
        }
    }
}

impl From<Note> for Fact {
    fn from(note: Note) -> Self {
        Self::Noted(note)
    }
}

/// `text` without control characters, and 600 characters of it at most.
pub(crate) fn line(text: &str) -> String {
    text.chars()
        .take(600)
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}

/// The category of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Topic {
    /// Alarms that are added, acknowledged and cleared.
    Alarm,
    /// What operators did, or were refused.
    Audit,
    /// Configurations that came into force.
    Config,
    /// Roles and the verdict.
    Ha,
    /// Protocols' neighbours, and paths to peers.
    Routing,
    /// Starts and links.
    System,
}

impl Topic {
    /// The word that operators type and read.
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

/// The latest entry that a journal holds from each author.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct VersionVector {
    newest: BTreeMap<Author, u64>,
    /// It is full, and would forget at once what comes before this.
    floor: u64,
}

/// The last entries of all nodes. Clones share them.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Journal {
    entries: Vec<Arc<Entry>>,
}

impl Journal {
    /// Most entries; the oldest go first.
    pub const CAPACITY: usize = 10_000;

    /// In their order.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter().map(AsRef::as_ref)
    }

    /// Adds what `author` has seen just now.
    pub fn write(&mut self, author: &Author, lane: SequenceParity, unix_ms: u64, fact: Fact) {
        let sequence = lane.after(self.entries.last().map_or(0, |last| last.sequence));
        self.entries.push(Arc::new(Entry {
            sequence,
            author: author.clone(),
            unix_ms,
            fact,
        }));
        self.trim();
    }

    /// Adds entries of another journal; whether any was new.
    pub fn merge(&mut self, entries: impl IntoIterator<Item = Entry>) -> bool {
        let before = self.entries.len();
        self.entries.extend(entries.into_iter().map(Arc::new));
        if self.entries.len() > before {
            self.entries.sort_by(|one, other| {
                (one.sequence, &one.author).cmp(&(other.sequence, &other.author))
            });
            self.entries.dedup_by(|one, other| {
                (one.sequence, &one.author) == (other.sequence, &other.author)
            });
        }
        let is_more = self.entries.len() > before;
        self.trim();
        is_more
    }

    /// What to tell another journal, to be sent the rest.
    pub fn knowledge(&self) -> VersionVector {
        let newest: BTreeMap<_, _> = self.entries().map(|it| (&it.author, it.sequence)).collect();
        let oldest = self
            .entries
            .first()
            .filter(|_| self.entries.len() >= Self::CAPACITY);
        VersionVector {
            newest: newest
                .into_iter()
                .map(|(author, at)| (author.clone(), at))
                .collect(),
            floor: oldest.map_or(0, |oldest| oldest.sequence),
        }
    }

    /// The first `most` entries that a journal with that knowledge lacks.
    pub fn beyond(&self, known: &VersionVector, most: usize) -> Vec<Entry> {
        let is_new = |it: &&Entry| {
            it.sequence
                > known
                    .newest
                    .get(&it.author)
                    .copied()
                    .unwrap_or(0)
                    .max(known.floor)
        };
        self.entries().filter(is_new).take(most).cloned().collect()
    }

    fn trim(&mut self) {
        let too_many = self.entries.len().saturating_sub(Self::CAPACITY);
        self.entries.drain(..too_many);
    }
}
