//! The state of a tracked condition, as input to the HA verdict.

use types::Name;
use vrrp::NeighborPenaltyInput;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct TrackedConditionStatus {
    pub(crate) group: Name,
    /// The tracked condition's name, as shown to operators.
    pub(crate) name: String,
    pub(crate) priority_penalty_input: NeighborPenaltyInput,
}
