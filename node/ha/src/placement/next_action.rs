//! The next placement action and its description.

use core::fmt;
use core::time::Duration;

use types::SwitchoverReason;

use super::MAX_SWITCHOVERS_PER_WINDOW;

/// What the active node does next about the active role: keep it, wait, or switch over.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum ActiveRoleAction {
    /// No action: the role is on the right node, or this node is not active.
    #[default]
    NoAction,
    /// No action: the revert policy keeps the role on this node.
    StayByPolicy,
    /// No action: an operator has requested the role on this node.
    StayByRequest,
    /// No action: this node has lost neighbours or links, but the peer is not ready to take over.
    StayIsolated,
    /// Wait: the peer may still detect the same loss, or report that an operator requested the switchover.
    AwaitConfirmation,
    /// Wait until the higher-priority peer is ready.
    AwaitReadiness,
    /// The peer is ready, and must stay so for this remaining hold time.
    AwaitHoldTime(Duration),
    /// The peer is ready, but the manual revert policy requires an operator's request.
    AwaitOperator,
    /// Wait until the revert window opens.
    AwaitWindow,
    /// The role has moved too often, and stays on this node for this remaining time.
    RateLimited(Duration),
    /// Switch over now, because the peer has better reachability.
    SwitchOver,
    /// Release the active role so that the peer, whose heartbeats are missing, can take it.
    OfferToSilentPeer,
    /// Switch over now, because the peer is active for the first redundancy group and the fabric is down.
    JoinFirstGroup,
    /// This redundancy group should move to the node that is active for the first group, but that node refuses it.
    CannotJoinFirstGroup,
    /// Return the role to the peer now, because it has the higher priority or a drill has ended.
    Revert,
}

impl ActiveRoleAction {
    /// The reason with which to release the role now; `None` if the role stays.
    pub fn switchover_reason(self, is_node_in_maintenance: bool) -> Option<SwitchoverReason> {
        match self {
            Self::SwitchOver if is_node_in_maintenance => Some(SwitchoverReason::Maintenance),
            Self::SwitchOver | Self::OfferToSilentPeer => Some(SwitchoverReason::OutOfReach),
            Self::Revert => Some(SwitchoverReason::Revert),
            Self::JoinFirstGroup => Some(SwitchoverReason::Apart),
            Self::NoAction
            | Self::CannotJoinFirstGroup
            | Self::StayByPolicy
            | Self::StayByRequest
            | Self::StayIsolated
            | Self::AwaitConfirmation
            | Self::AwaitReadiness
            | Self::AwaitHoldTime(_)
            | Self::AwaitOperator
            | Self::AwaitWindow
            | Self::RateLimited(_) => None,
        }
    }

    /// Whether a switchover has just been started, or an internal timer may soon start one.
    pub fn is_switchover_imminent(self) -> bool {
        matches!(
            self,
            Self::AwaitConfirmation | Self::StayIsolated | Self::CannotJoinFirstGroup
        ) || self.switchover_reason(false).is_some()
    }

    /// The time after which a hold time or a rate limit ends.
    pub const fn remaining_hold_or_rate_limit_time(self) -> Option<Duration> {
        let (Self::AwaitHoldTime(left) | Self::RateLimited(left)) = self else {
            return None;
        };
        Some(left)
    }
}

impl fmt::Display for ActiveRoleAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAction => f.write_str("nothing to do"),
            Self::StayByPolicy => {
                f.write_str("the peer has the higher priority; this node stays active")
            }
            Self::StayByRequest => f.write_str("this node is active by operator request"),
            Self::StayIsolated => f.write_str(
                "this node is partly isolated or in maintenance, but the peer is not ready to take over",
            ),
            Self::AwaitConfirmation => f.write_str("the peer may have better reachability"),
            Self::SwitchOver => f.write_str("the peer has better reachability, or this node is in maintenance"),
            Self::OfferToSilentPeer => f.write_str(
                "this node has lost reachability and offers the active role to the silent peer",
            ),
            Self::AwaitReadiness => {
                f.write_str("the peer has the higher priority but is not ready")
            }
            Self::AwaitHoldTime(rest) => write!(
                f,
                "the peer has the higher priority and becomes active in {} s",
                rest.as_secs() + 1
            ),
            Self::AwaitOperator => f.write_str(
                "the peer has the higher priority and is ready: run 'tandem request ha switchover' to make it active",
            ),
            Self::AwaitWindow => {
                f.write_str("the peer becomes active when the revert window opens")
            }
            Self::RateLimited(rest) => write!(
                f,
                "switched over to the peer {MAX_SWITCHOVERS_PER_WINDOW} times within an hour; this node stays active for {} min",
                rest.as_secs() / 60 + 1
            ),
            Self::JoinFirstGroup => f.write_str("the fabric is down: switching over to the node that is active for the first group"),
            Self::CannotJoinFirstGroup => f.write_str(
                "the fabric is down and the first group's active node cannot take over this group: no traffic passes between the groups",
            ),
            Self::Revert => f.write_str("reverting now"),
        }
    }
}
