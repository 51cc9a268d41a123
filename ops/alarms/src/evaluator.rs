//! Raises and clears this node's alarms by comparing current conditions with the journal.
//!
//! The evaluator writes the difference and does not remember its writes. The next evaluation therefore
//! restores an entry that the peer released during a partition, that the journal trimmed, or that a restart
//! lost.

use std::collections::BTreeMap;

use types::Instant;

use crate::catalog::Definition;
use crate::journal::{Fact, Key, line};
use crate::view::JournalView;
use crate::window::{Reading, State, Window};

/// A fault condition that is currently present.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Condition {
    /// Which alarm it is.
    pub key: Key,
    /// What was found.
    pub message: String,
    /// What to do about it, where more is known than the catalog says.
    pub next_step: Option<String>,
    /// [`Reading::Between`] keeps an alarm and raises none.
    pub reading: Reading,
}

/// Evaluates the alarm conditions of one node.
#[derive(Debug)]
pub struct AlarmEvaluator {
    node: String,
    /// With the last message.
    windows: BTreeMap<Key, (Window, String)>,
}

impl AlarmEvaluator {
    /// For `node`, which goes on with what it held in its last life.
    pub fn new(node: &str, picture: &JournalView, now: Instant) -> Self {
        let held = picture
            .alarms
            .iter()
            .filter(|(_, alarm)| alarm.holders.contains(node));
        let held =
            held.map(|(key, alarm)| (key.clone(), (Window::raised(now), alarm.message.clone())));
        Self {
            node: node.to_owned(),
            windows: held.collect(),
        }
    }

    /// What to write, given all that is wrong `now`. What another node holds is released unless that one is `vouched` for.
    pub fn look(
        &mut self,
        conditions: &[Condition],
        picture: &JournalView,
        vouched: Option<&str>,
        now: Instant,
    ) -> Vec<Fact> {
        let present: BTreeMap<_, _> = conditions.iter().map(|it| (&it.key, it)).collect();
        for (key, condition) in &present {
            self.windows.entry((*key).clone()).or_default().1 = line(&condition.message);
        }
        self.windows.retain(|key, (window, _)| {
            let reading = present.get(key).map_or(Reading::Low, |it| it.reading);
            window.note(reading, Definition::of(&key.kind).windows(), now);
            window.state() != State::Normal
        });
        let is_raised = |window: &Window| window.raised_for().is_some();
        let mut facts = Vec::new();
        for (key, (window, message)) in &self.windows {
            let is_held = picture
                .alarms
                .get(key)
                .is_some_and(|it| it.holders.contains(&self.node));
            if is_raised(window) && !is_held {
                facts.push(Fact::Holds {
                    key: key.clone(),
                    message: message.clone(),
                });
            }
        }
        for (key, alarm) in &picture.alarms {
            let is_over = |holder: &&String| {
                if **holder == self.node {
                    !self
                        .windows
                        .get(key)
                        .is_some_and(|(window, _)| is_raised(window))
                } else {
                    Some(holder.as_str()) != vouched
                }
            };
            let over = alarm.holders.iter().filter(is_over);
            facts.extend(over.map(|holder| Fact::Released {
                key: key.clone(),
                holder: holder.clone(),
            }));
        }
        facts
    }
}
