//! Replays a journal to derive the active alarms and the event log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::alarm::Severity;

use crate::definition::AlarmDefinition;
use crate::journal::{AlarmKey, Entry, EntryPayload, Journal, Topic};
use crate::{FaultCondition, ObservedAlarm, StateChange};

/// A currently active alarm, derived from the journal.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Alarm {
    /// The sequence number of the journal entry that raised the alarm.
    pub raising_entry_sequence: u64,
    /// The node that raised the alarm first.
    pub raised_by_node: String,
    /// When the alarm was raised, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// The description of the fault when the alarm was raised.
    pub message: String,
    /// The nodes that currently report the alarm; at least one.
    pub reporting_nodes: BTreeSet<String>,
    /// The operator who acknowledged the alarm, and their comment.
    pub ack_operator_and_comment: Option<(String, String)>,
}

/// One event in the cluster's event log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Event {
    /// The sequence number of the event's journal entry.
    pub sequence: u64,
    /// The node that recorded the event.
    pub node: String,
    /// Identifies the run of the node's process that recorded the event: its start time, in Unix nanoseconds.
    pub process_start_unix_ns: u64,
    /// When the event was recorded, in milliseconds of Unix time.
    pub unix_ms: u64,
    /// The event's category.
    pub topic: Topic,
    /// The action (`add`, `acknowledge` or `clear`) and key of the alarm, if this is an alarm event.
    pub alarm: Option<(&'static str, AlarmKey)>,
    /// The node that raised the alarm and the alarm's number, if this is an alarm event.
    pub alarm_node_and_number: Option<(String, u64)>,
    /// The event's severity.
    pub severity: Severity,
    /// The operator who caused the event, if any.
    pub operator: Option<String>,
    /// A one-line description of the event.
    pub message: String,
    /// The event's machine-readable state change, if it has one.
    pub state_change: Option<Box<StateChange>>,
}

impl Event {
    fn is_from(&self, entry: &Entry) -> bool {
        self.sequence == entry.sequence
            && self.process_start_unix_ns == entry.author.life
            && self.node == entry.author.node
    }

    fn from_entry(entry: &Entry, topic: Topic, severity: Severity, message: &str) -> Self {
        Self {
            sequence: entry.sequence,
            node: entry.author.node.clone(),
            process_start_unix_ns: entry.author.life,
            unix_ms: entry.unix_ms,
            topic,
            alarm: None,
            alarm_node_and_number: None,
            severity,
            operator: None,
            message: message.to_owned(),
            state_change: None,
        }
    }
}

/// The active alarms and the event log, derived by replaying a journal. Equal journals give equal views.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct JournalView {
    /// The currently active alarms.
    pub alarms: BTreeMap<AlarmKey, Alarm>,
    /// The events, oldest first. A second node that starts or stops reporting an active alarm causes no event.
    pub events: Vec<Arc<Event>>,
}

impl JournalView {
    /// Builds the view by replaying `journal`.
    pub fn replay(journal: &Journal) -> Self {
        Self::replay_reusing_events(journal, &Self::default())
    }

    /// Builds the view by replaying `journal`, and shares the events that `previous` has too. Readers keep older views,
    /// which then cost only a pointer per event.
    pub fn replay_reusing_events(journal: &Journal, previous: &Self) -> Self {
        let mut view = Self::default();
        let mut known = previous.events.iter().peekable();
        for entry in journal.entries() {
            while known.next_if(|it| it.sequence < entry.sequence).is_some() {}
            // Only the events of alarms depend on earlier entries.
            if let Some(same) = known.next_if(|it| it.alarm.is_none() && it.is_from(entry)) {
                view.events.push(Arc::clone(same));
                continue;
            }
            let Some(event) = view.apply_entry(entry) else {
                continue;
            };
            let same = known.next_if(|it| ***it == event).cloned();
            view.events.push(same.unwrap_or_else(|| Arc::new(event)));
        }
        view
    }

    /// The present `conditions` of `node`, and the alarms that only its peer reports. An alarm that merely waits for its
    /// delay to clear is left out.
    pub fn observed_by(&self, node: &str, conditions: &[FaultCondition]) -> Vec<ObservedAlarm> {
        let own = conditions.iter().map(|it| (&it.key, &it.message));
        let of_peer = self
            .alarms
            .iter()
            .filter(|it| !it.1.reporting_nodes.contains(node));
        let all: BTreeMap<_, _> = of_peer
            .map(|(key, it)| (key, &it.message))
            .chain(own)
            .collect();
        let observed = all.into_iter().map(|(key, message)| ObservedAlarm {
            key: key.clone(),
            message: message.clone(),
            is_reportable: self.alarms.contains_key(key),
        });
        observed.collect()
    }

    fn apply_entry(&mut self, entry: &Entry) -> Option<Event> {
        let node = &entry.author.node;
        let event =
            |topic, severity, message: &str| Event::from_entry(entry, topic, severity, message);
        let severity = |key: &AlarmKey| AlarmDefinition::for_kind(&key.kind).severity;
        let of_alarm = |change, key: &AlarmKey, alarm: &Alarm, message: &str| Event {
            alarm_node_and_number: Some((
                alarm.raised_by_node.clone(),
                alarm.raising_entry_sequence,
            )),
            alarm: Some((change, key.clone())),
            ..event(Topic::Alarm, severity(key), message)
        };
        match &entry.fact {
            EntryPayload::Noted(it) => Some(Event {
                operator: it.by.clone(),
                ..event(it.topic, it.severity, &it.message)
            }),
            EntryPayload::Changed(it, change) => Some(Event {
                state_change: Some(Box::new(change.clone())),
                ..event(it.topic, it.severity, &it.message)
            }),
            EntryPayload::Holds { key, message } => {
                let is_new = !self.alarms.contains_key(key);
                let alarm = self.alarms.entry(key.clone()).or_insert_with(|| Alarm {
                    raising_entry_sequence: entry.sequence,
                    raised_by_node: node.clone(),
                    unix_ms: entry.unix_ms,
                    message: message.clone(),
                    reporting_nodes: BTreeSet::new(),
                    ack_operator_and_comment: None,
                });
                alarm.reporting_nodes.insert(node.clone());
                is_new.then(|| of_alarm("add", key, alarm, message))
            }
            EntryPayload::Released { key, holder } => {
                let others = &mut self.alarms.get_mut(key)?.reporting_nodes;
                others.remove(holder);
                let alarm = others.is_empty().then(|| self.alarms.remove(key))??;
                let why = if holder == node {
                    String::new()
                } else {
                    format!(" (node {holder} is unreachable)")
                };
                let message = format!("{}{why}", alarm.message);
                Some(of_alarm("clear", key, &alarm, &message))
            }
            EntryPayload::Acknowledged { key, by, comment } => {
                let alarm = self.alarms.get_mut(key)?;
                alarm.ack_operator_and_comment = Some((by.clone(), comment.clone()));
                Some(Event {
                    operator: Some(by.clone()),
                    ..of_alarm("acknowledge", key, alarm, &alarm.message)
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Author, EventNote, SequenceParity};

    #[test]
    fn views_share_their_events_after_a_write_to_a_full_journal() {
        let author = Author {
            node: "a".to_owned(),
            life: 1,
        };
        let write = |journal: &mut Journal| {
            let note = EventNote::new(Topic::System, "started");
            journal.write(&author, SequenceParity::Odd, 0, note.into());
        };
        let mut journal = Journal::default();
        for _ in 0..Journal::CAPACITY {
            write(&mut journal);
        }
        let old = JournalView::replay(&journal);
        write(&mut journal);
        let new = JournalView::replay_reusing_events(&journal, &old);
        assert_eq!(new, JournalView::replay(&journal));
        let copies = new.events.iter().filter(|it| Arc::strong_count(it) == 1);
        assert_eq!(copies.count(), 1);
    }
}
