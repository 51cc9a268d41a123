//! The definition of an alarm, and its lookup in the catalog.

use crate::catalog::{AlarmKind, CATALOG};
use core::time::Duration;

use types::alarm::{Category, Severity};

/// The definition of one kind of alarm in the catalog.
#[derive(Debug, Eq, PartialEq)]
pub struct AlarmDefinition {
    /// The name of the alarm kind, such as `interface-down`.
    pub kind: &'static str,
    /// What the alarm applies to.
    pub scope: AlarmScope,
    /// The subsystem or resource that the alarm concerns.
    pub category: Category,
    /// How urgently the alarm needs attention.
    pub severity: Severity,
    /// How long the condition must be present to raise the alarm, and absent to clear it, in seconds.
    pub raise_and_clear_delays_s: (u64, u64),
    /// The alarms that can cause this one, most likely first. The relation has no cycle.
    pub possible_causes: &'static [AlarmKind],
    /// The condition that raises the alarm, for operators.
    pub cause: &'static str,
    /// The condition's effect on service, for operators.
    pub impact: &'static str,
    /// The recommended action, for operators.
    pub next_step: &'static str,
}

/// What an alarm applies to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AlarmScope {
    /// The node that reports it. Each node has its own alarm.
    Node,
    /// The whole router. Both nodes report the same alarm.
    Router,
}

impl AlarmKind {
    /// The alarm's entry in the catalog.
    pub fn definition(self) -> &'static AlarmDefinition {
        CATALOG.get(self as usize).unwrap_or(&UNKNOWN_ALARM)
    }

    /// The alarm's name, such as `interface-down`.
    pub fn as_str(self) -> &'static str {
        self.definition().kind
    }
}

impl AlarmDefinition {
    /// Finds the definition of `kind`, or a generic one for a kind that only the peer's software version defines.
    pub fn for_kind(kind: &str) -> &'static Self {
        let found = CATALOG.iter().find(|it| it.kind == kind);
        found.unwrap_or(&UNKNOWN_ALARM)
    }

    /// The length of the longest chain of alarms that can cause this one.
    pub fn cause_depth(&self) -> usize {
        let depths = self
            .possible_causes
            .iter()
            .map(|it| it.definition().cause_depth() + 1);
        depths.max().unwrap_or(0)
    }

    pub(crate) const fn raise_and_clear_delays(&self) -> (Duration, Duration) {
        let (raise, clear) = self.raise_and_clear_delays_s;
        (Duration::from_secs(raise), Duration::from_secs(clear))
    }
}

static UNKNOWN_ALARM: AlarmDefinition = AlarmDefinition {
    kind: "unknown",
    scope: AlarmScope::Node,
    possible_causes: &[],
    category: Category::System,
    severity: Severity::Major,
    raise_and_clear_delays_s: (0, 0),
    cause: "The other node raised an alarm that this version does not define.",
    impact: "See the alarm's message.",
    next_step: "Inspect the alarm on that node.",
};
