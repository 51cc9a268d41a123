//! The state of a tracked condition, as input to the HA verdict.

use types::Name;
use vrrp::Tracked;

/// The state of one tracked condition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ConditionStatus {
    pub(crate) group: Name,
    /// As operators read it.
    pub(crate) name: String,
    pub(crate) tracked: Tracked,
}
