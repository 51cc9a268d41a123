//! Replays a journal to derive the active alarms and the event log.

use std::collections::{BTreeMap, BTreeSet};

use types::alarm::Severity;

use crate::Change;
use crate::catalog::Definition;
use crate::journal::{Entry, Fact, Journal, Key, Topic};

/// An alarm that is active.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Alarm {
    /// The sequence of the entry that added it.
    pub number: u64,
    /// The node that saw it first.
    pub raised_by: String,
    /// When, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// What was found then.
    pub message: String,
    /// The nodes that see it; at least one.
    pub holders: BTreeSet<String>,
    /// Who has seen it, and what they said.
    pub acknowledged: Option<(String, String)>,
}

/// One line of the cluster's log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Event {
    /// Its place in the order.
    pub sequence: u64,
    /// Who saw it.
    pub node: String,
    /// In which of its lives.
    pub life: u64,
    /// When, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// What it is about.
    pub topic: Topic,
    /// Of an alarm: `add`, `acknowledge` or `clear`, and which.
    pub alarm: Option<(&'static str, Key)>,
    /// Of an alarm too: who has raised it, and its number.
    pub raised: Option<(String, u64)>,
    /// How much it matters.
    pub severity: Severity,
    /// Who did it, if anybody did.
    pub by: Option<String>,
    /// What.
    pub message: String,
    /// The same for programs, if it is a change of state.
    pub change: Option<Change>,
}

impl Event {
    fn of(entry: &Entry, topic: Topic, severity: Severity, message: &str) -> Self {
        Self {
            sequence: entry.sequence,
            node: entry.author.node.clone(),
            life: entry.author.life,
            unix_ms: entry.unix_ms,
            topic,
            alarm: None,
            raised: None,
            severity,
            by: None,
            message: message.to_owned(),
            change: None,
        }
    }
}

/// The active alarms and the event log. Equal journals give equal views.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct JournalView {
    /// Active now.
    pub alarms: BTreeMap<Key, Alarm>,
    /// Oldest first. That a second node sees an alarm too, or one of two no more, is no event.
    pub events: Vec<Event>,
}

impl JournalView {
    /// Goes through `journal`.
    pub fn of(journal: &Journal) -> Self {
        let mut picture = Self::default();
        for entry in journal.entries() {
            let event = picture.follow(entry);
            picture.events.extend(event);
        }
        picture
    }

    fn follow(&mut self, entry: &Entry) -> Option<Event> {
        let node = &entry.author.node;
        let event = |topic, severity, message: &str| Event::of(entry, topic, severity, message);
        let of_alarm = |change, key: &Key, alarm: &Alarm, message: &str| Event {
            raised: Some((alarm.raised_by.clone(), alarm.number)),
            alarm: Some((change, key.clone())),
            ..event(Topic::Alarm, Definition::of(&key.kind).severity, message)
        };
        match &entry.fact {
            Fact::Noted(it) => Some(Event {
                by: it.by.clone(),
                ..event(it.topic, it.severity, &it.message)
            }),
            Fact::Changed(it, change) => Some(Event {
                change: Some(change.clone()),
                ..event(it.topic, it.severity, &it.message)
            }),
            Fact::Holds { key, message } => {
                let is_new = !self.alarms.contains_key(key);
                let alarm = self.alarms.entry(key.clone()).or_insert_with(|| Alarm {
                    number: entry.sequence,
                    raised_by: node.clone(),
                    unix_ms: entry.unix_ms,
                    message: message.clone(),
                    holders: BTreeSet::new(),
                    acknowledged: None,
                });
                alarm.holders.insert(node.clone());
                is_new.then(|| of_alarm("add", key, alarm, message))
            }
            Fact::Released { key, holder } => {
                let others = &mut self.alarms.get_mut(key)?.holders;
                others.remove(holder);
                let alarm = others.is_empty().then(|| self.alarms.remove(key))??;
                let why = if holder == node {
                    String::new()
                } else {
                    format!(" (node {holder} is unreachable)")
                };
                Some(of_alarm(
                    "clear",
                    key,
                    &alarm,
                    &format!("{}{why}", alarm.message),
                ))
            }
            Fact::Acknowledged { key, by, comment } => {
                let alarm = self.alarms.get_mut(key)?;
                alarm.acknowledged = Some((by.clone(), comment.clone()));
                Some(Event {
                    by: Some(by.clone()),
                    ..of_alarm("acknowledge", key, alarm, &alarm.message)
                })
            }
        }
    }
}
