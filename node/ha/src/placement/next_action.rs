//! The next placement action and its description.

use core::fmt;
use core::time::Duration;

use super::BUDGET;

/// The next placement action.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum NextAction {
    /// Nothing: the role is where it belongs, or not this node's.
    #[default]
    AtHome,
    /// Nothing: the policy leaves it here.
    Stays,
    /// Nothing: an operator wants it here.
    IsWantedHere,
    /// Neighbours or links are missing here, and the other node is not fit.
    IsCutOff,
    /// The other node may still notice the same loss, or say that an operator wanted the role here.
    Doubts,
    /// The other node lacks something.
    AwaitsReadiness,
    /// It has to lack nothing for so much longer.
    Holds(Duration),
    /// The other node lacks nothing, and the policy leaves the way back to an operator.
    AwaitsOrder,
    /// It is the wrong time of the day.
    AwaitsWindow,
    /// The role has gone back too often; for so much longer it does not.
    IsHeld(Duration),
    /// The role goes to the other node now, because that reaches more.
    Leaves,
    /// The other node is not heard, and may have the role now if it wants it.
    IsOffered,
    /// The role goes to the other node now, because that has the first group and the fabric is lost.
    Joins,
    /// It should, and the other node does not take it.
    IsStranded,
    /// The role goes back to the other node now, because that has the higher priority.
    GoesBack,
}

impl fmt::Display for NextAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtHome => f.write_str("nothing to do"),
            Self::Stays => {
                f.write_str("the peer has the higher priority; this node stays active")
            }
            Self::IsWantedHere => f.write_str("this node is active by operator request"),
            Self::IsCutOff => f.write_str(
                "this node is partly isolated or in maintenance, but the peer is not ready to take over",
            ),
            Self::Doubts => f.write_str("the peer may have better reachability"),
            Self::Leaves => f.write_str("the peer has better reachability, or this node is in maintenance"),
            Self::IsOffered => f.write_str(
                "this node has lost reachability and offers the active role to the silent peer",
            ),
            Self::AwaitsReadiness => {
                f.write_str("the peer has the higher priority but is not ready")
            }
            Self::Holds(rest) => write!(
                f,
                "the peer has the higher priority and becomes active in {} s",
                rest.as_secs() + 1
            ),
            Self::AwaitsOrder => f.write_str(
                "the peer has the higher priority and is ready: run 'tandem request ha switchover' to make it active",
            ),
            Self::AwaitsWindow => {
                f.write_str("the peer becomes active when the revert window opens")
            }
            Self::IsHeld(rest) => write!(
                f,
                "switched over to the peer {BUDGET} times within an hour; this node stays active for {} min",
                rest.as_secs() / 60 + 1
            ),
            Self::Joins => f.write_str("the fabric is down: switching over to the node that is active for the first group"),
            Self::IsStranded => f.write_str(
                "the fabric is down and the first group's active node cannot take over this group: no traffic passes between the groups",
            ),
            Self::GoesBack => f.write_str("reverting now"),
        }
    }
}
