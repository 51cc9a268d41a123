//! Raises and clears this node's alarms by comparing current conditions with the journal.
//!
//! The evaluator writes the difference and does not remember its writes. The next evaluation therefore
//! restores an entry that the peer released during a partition, that the journal trimmed, or that a restart
//! lost.

use std::collections::BTreeMap;

use types::Instant;

use crate::definition::AlarmDefinition;
use crate::journal::{AlarmKey, EntryPayload, single_line};
use crate::view::JournalView;
use crate::window::{Hysteresis, HysteresisState, ThresholdLevel};

/// A fault condition that is currently present.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FaultCondition {
    /// Identifies the alarm that this condition raises.
    pub key: AlarmKey,
    /// A description of the fault.
    pub message: String,
    /// A recommended action that is more specific than the catalog's.
    pub next_step: Option<String>,
    /// The measured value relative to its thresholds. [`ThresholdLevel::Between`] keeps an active alarm, but raises no
    /// new one.
    pub threshold_level: ThresholdLevel,
}

/// Evaluates the alarm conditions of one node.
#[derive(Debug)]
pub struct AlarmEvaluator {
    node: String,
    /// The hysteresis state and latest message of each alarm.
    alarm_states: BTreeMap<AlarmKey, (Hysteresis, String)>,
}

impl AlarmEvaluator {
    /// Creates the alarm evaluator of `node`, and restores the alarms that the node reported before a restart.
    pub fn new(node: &str, view: &JournalView, now: Instant) -> Self {
        let raised = Hysteresis::already_raised(now);
        let alarms = view.alarms.iter();
        let held = alarms.filter(|(_, it)| it.reporting_nodes.contains(node));
        let held = held.map(|(key, alarm)| (key.clone(), (raised, alarm.message.clone())));
        Self {
            node: node.to_owned(),
            alarm_states: held.collect(),
        }
    }

    /// Returns the journal entries that raise and clear alarms, given all current `conditions`. The entries also
    /// withdraw the alarm reports of every other node except `reachable_peer`.
    pub fn evaluate(
        &mut self,
        conditions: &[FaultCondition],
        view: &JournalView,
        reachable_peer: Option<&str>,
        now: Instant,
    ) -> Vec<EntryPayload> {
        let present: BTreeMap<_, _> = conditions.iter().map(|it| (&it.key, it)).collect();
        for (key, condition) in &present {
            self.alarm_states.entry((*key).clone()).or_default().1 =
                single_line(&condition.message);
        }
        self.alarm_states.retain(|key, (window, _)| {
            let reading = present.get(key).map(|it| it.threshold_level);
            let hold_times = AlarmDefinition::for_kind(&key.kind).raise_and_clear_delays();
            window.update(reading.unwrap_or(ThresholdLevel::Low), hold_times, now);
            window.state() != HysteresisState::Normal
        });
        let is_raised = |window: &Hysteresis| window.raised_duration().is_some();
        let mut facts = Vec::new();
        for (key, (window, message)) in &self.alarm_states {
            let alarm = view.alarms.get(key);
            let is_held = alarm.is_some_and(|it| it.reporting_nodes.contains(&self.node));
            if is_raised(window) && !is_held {
                let (key, message) = (key.clone(), message.clone());
                facts.push(EntryPayload::Holds { key, message });
            }
        }
        for (key, alarm) in &view.alarms {
            let is_over = |holder: &&String| {
                if **holder == self.node {
                    let state = self.alarm_states.get(key);
                    !state.is_some_and(|it| is_raised(&it.0))
                } else {
                    Some(holder.as_str()) != reachable_peer
                }
            };
            let over = alarm.reporting_nodes.iter().filter(is_over);
            facts.extend(over.map(|holder| EntryPayload::Released {
                key: key.clone(),
                holder: holder.clone(),
            }));
        }
        facts
    }
}
