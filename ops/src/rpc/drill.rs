//! Validates failover drill requests.

use proto::ops::DrillRequest;

use crate::backend::ports::{Drill, DrillKind};

/// Validates `request` and converts it to a `Drill`. The error is a message for the operator.
pub(crate) fn parse_drill(request: DrillRequest) -> Result<Drill, &'static str> {
    let kind = match (request.plays_dead, request.loses_link, request.interface) {
        (false, false, None) => DrillKind::Switchover,
        (true, false, None) => DrillKind::NodeFailure,
        (false, true, interface) => DrillKind::LinkFailure(interface),
        (true, true, _) => {
            return Err("a drill simulates a node failure or a link failure, not both");
        }
        (_, false, Some(_)) => return Err("only a drill of kind 'link' takes an interface"),
    };
    let limit = request
        .loss_limit_percent
        .map_or(Ok(Drill::LOSS_LIMIT_PERCENT), u8::try_from);
    let limit = limit.ok().filter(|limit| (1..=100).contains(limit));
    Ok(Drill {
        kind,
        group: request.group,
        loss_limit_percent: limit.ok_or("the drill loss limit must be 1 to 100 percent")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drill_with_conflicting_options_or_invalid_loss_limit_is_rejected() {
        let usual = DrillRequest::default;
        assert_eq!(parse_drill(usual()).map(|it| it.loss_limit_percent), Ok(50));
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
            assert!(parse_drill(request.clone()).is_err(), "{request:?}");
        }
    }
}
