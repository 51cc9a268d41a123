//! What comes next, and the words for it.

use core::fmt;
use core::time::Duration;

use super::BUDGET;

/// What comes next.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Outlook {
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

impl fmt::Display for Outlook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtHome => f.write_str("nothing to do"),
            Self::Stays => {
                f.write_str("the other node has the higher priority, and the role stays here")
            }
            Self::IsWantedHere => f.write_str("an operator wants the role here"),
            Self::IsCutOff => f.write_str(
                "this node is cut off in part or in maintenance, and the other node could not take over with everything",
            ),
            Self::Doubts => f.write_str("the other node may be the better one"),
            Self::Leaves => f.write_str("the other node reaches more, or this one is in maintenance"),
            Self::IsOffered => f.write_str(
                "something is out of reach here, and the other node, which is not heard, may take the role",
            ),
            Self::AwaitsReadiness => {
                f.write_str("the other node has the higher priority, and lacks something")
            }
            Self::Holds(rest) => write!(
                f,
                "the other node has the higher priority, and gets the role in {} s",
                rest.as_secs() + 1
            ),
            Self::AwaitsOrder => f.write_str(
                "the other node has the higher priority and lacks nothing: 'tandem request ha switchover' gives it the role",
            ),
            Self::AwaitsWindow => {
                f.write_str("the other node gets the role back when the window opens")
            }
            Self::IsHeld(rest) => write!(
                f,
                "the role has gone to the other node {BUDGET} times within an hour, and stays here for {} min",
                rest.as_secs() / 60 + 1
            ),
            Self::Joins => f.write_str("the fabric is lost, and the role goes to the node that has the first group"),
            Self::IsStranded => f.write_str(
                "the fabric is lost, and the node that has the first group cannot take this one: nothing passes between them",
            ),
            Self::GoesBack => f.write_str("the role goes back now"),
        }
    }
}
