//! Validates failover drill requests.

use proto::ops::DrillRequest;

/// A request for a drill: a failover test that makes the peer active for a short time.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FailoverDrillParams {
    /// The event to simulate.
    pub kind: DrillKind,
    /// The redundancy group to test; `None` for the only group for which this node is active.
    pub group: Option<String>,
    /// The drill is aborted if packet loss on an interface exceeds this percentage; 100 disables the check.
    pub loss_limit_percent: u8,
}

impl FailoverDrillParams {
    /// The default loss limit. It is above normal traffic variation, and far below the loss at a node that cannot
    /// forward.
    const DEFAULT_LOSS_LIMIT_PERCENT: u8 = 50;
}

/// The event that a drill (a failover test) simulates.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DrillKind {
    /// A planned switchover.
    Switchover,
    /// A failure of this node.
    NodeFailure,
    /// The loss of this interface's link; `None` for the group's first interface.
    LinkFailure(Option<String>),
}

impl TryFrom<DrillRequest> for FailoverDrillParams {
    type Error = &'static str;

    fn try_from(request: DrillRequest) -> Result<Self, Self::Error> {
        let kind = match (request.plays_dead, request.loses_link, request.interface) {
            (false, false, None) => DrillKind::Switchover,
            (true, false, None) => DrillKind::NodeFailure,
            (false, true, interface) => DrillKind::LinkFailure(interface),
            (true, true, _) => {
                return Err("a drill simulates a node failure or a link failure, not both");
            }
            (_, false, Some(_)) => return Err("only a drill of kind 'link' takes an interface"),
        };
        let limit = request.loss_limit_percent;
        let limit = limit.map_or(Ok(Self::DEFAULT_LOSS_LIMIT_PERCENT), u8::try_from);
        let limit = limit.ok().filter(|limit| (1..=100).contains(limit));
        Ok(Self {
            kind,
            group: request.group,
            loss_limit_percent: limit.ok_or("the drill loss limit must be 1 to 100 percent")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drill_with_conflicting_options_or_invalid_loss_limit_is_rejected() {
        let usual = DrillRequest::default;
        assert_eq!(
            FailoverDrillParams::try_from(usual()).map(|it| it.loss_limit_percent),
            Ok(50)
        );
        for request in [
            DrillRequest {
                plays_dead: true,
                loses_link: true,
                ..usual()
            },
            DrillRequest {
                interface: Some("wan".to_owned()),
                ..usual()
            },
            DrillRequest {
                loss_limit_percent: Some(0),
                ..usual()
            },
            DrillRequest {
                loss_limit_percent: Some(356),
                ..usual()
            },
        ] {
            assert!(
                FailoverDrillParams::try_from(request.clone()).is_err(),
                "{request:?}"
            );
        }
    }
}
