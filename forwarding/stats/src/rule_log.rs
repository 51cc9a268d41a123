//! The decisions of firewall rules with `log true`, until the node writes them to its log.

use types::{DropReason, FlowKey, Giid, Name};

/// The maximum number of firewall rule events that one worker buffers between two reads.
const MAX_BUFFERED_EVENTS: usize = 200;

/// The maximum number of buffered events of one firewall rule, so that a flood on one rule does not hide the others.
const MAX_EVENTS_PER_RULE: usize = 50;

/// A logged decision of a firewall rule on one flow.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RuleEvent {
    /// When the rule matched, in Unix milliseconds.
    pub unix_ms: u64,
    /// The number of the firewall rule that matched.
    pub rule_number: u32,
    /// Why the packet was dropped; `None` if the flow was allowed.
    pub drop_reason: Option<DropReason>,
    /// The flow's ingress interface.
    pub ingress: Giid,
    /// The flow's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The flow before translation.
    pub key: FlowKey,
}

/// The logged firewall rule decisions that have accumulated since the last read.
#[derive(Debug, Default)]
pub struct RuleLog {
    /// The logged decisions, in order of arrival for each worker.
    pub events: Vec<RuleEvent>,
    /// The number of decisions that were not logged because a buffer limit was reached.
    pub suppressed_events: u64,
    events_per_rule: ahash::HashMap<u32, usize>,
}

impl RuleLog {
    /// Logs a decision of `rule`, or counts it as suppressed if a limit is reached.
    pub fn push(&mut self, rule: u32, event: impl FnOnce() -> RuleEvent) {
        if self.events.len() < MAX_BUFFERED_EVENTS
            && let count = self.events_per_rule.entry(rule).or_default()
            && *count < MAX_EVENTS_PER_RULE
        {
            *count += 1;
            self.events.push(event());
        } else {
            self.suppressed_events += 1;
        }
    }

    /// Takes the events of `other`, and resets its limits.
    pub fn move_events_from(&mut self, other: &mut Self) {
        self.events.append(&mut other.events);
        self.suppressed_events += std::mem::take(&mut other.suppressed_events);
        other.events_per_rule.clear();
    }
}
