//! The decisions of firewall rules with `log true`, until the node writes them to its log.

use types::{DropReason, FlowKey, Giid, Name};

/// The events that one worker holds between two reads.
const CAPACITY: usize = 200;

/// The events of one rule among them, so that a flood on one rule does not hide the others.
const PER_RULE: usize = 50;

/// One decision of a rule.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RuleEvent {
    /// When it was made.
    pub unix_ms: u64,
    /// The number of the rule.
    pub rule: u32,
    /// Why the packet was dropped; `None` if the flow was allowed.
    pub refusal: Option<DropReason>,
    /// Where the flow arrived.
    pub ingress: Giid,
    /// `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The flow before translation.
    pub key: FlowKey,
}

/// The events since the last read.
#[derive(Debug, Default)]
pub struct RuleLog {
    /// In order of arrival for each worker.
    pub events: Vec<RuleEvent>,
    /// Decisions that exceeded the limits.
    pub suppressed: u64,
    counts: ahash::HashMap<u32, usize>,
}

impl RuleLog {
    pub(crate) fn push(&mut self, rule: u32, event: impl FnOnce() -> RuleEvent) {
        if self.events.len() < CAPACITY
            && let count = self.counts.entry(rule).or_default()
            && *count < PER_RULE
        {
            *count += 1;
            self.events.push(event());
        } else {
            self.suppressed += 1;
        }
    }

    /// Moves the content of a worker's log into this one.
    pub(crate) fn take_from(&mut self, other: &mut Self) {
        self.events.append(&mut other.events);
        self.suppressed += std::mem::take(&mut other.suppressed);
        other.counts.clear();
    }
}
