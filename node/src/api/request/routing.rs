//! Restarts the routing stack and clears BGP sessions on request.

use std::net::IpAddr;

use ops::ports::ApiError;
use proto::ops::{ClearBgpReply, RestartRoutingReply};

use crate::api::Api;
use crate::routing::RoutingCommand;

pub(crate) fn restart_routing(ctx: &Api, by: &str) -> Result<RestartRoutingReply, ApiError> {
    let view = ctx.view.routing.cloned();
    let refused = |reason: &str| ApiError::Refused {
        reason: reason.to_owned(),
    };
    if view.intent.protocols.is_none() {
        return Err(refused("the configuration has no routing protocol"));
    } else if view.stack.is_none() {
        return Err(refused(
            "the routing stack runs on the active node: run the command there",
        ));
    }
    tracing::info!(by, "restarting the routing stack on request");
    let _one_waits_already = ctx.routing_requests.offer(RoutingCommand::Restart);
    Ok(RestartRoutingReply {
        held: view.learnt.len() as u64,
        ..RestartRoutingReply::default()
    })
}

/// Clears the session with `neighbor`, or all sessions.
pub(crate) async fn clear_bgp(
    ctx: &Api,
    neighbor: Option<IpAddr>,
    soft: bool,
    by: &str,
) -> Result<ClearBgpReply, ApiError> {
    let view = ctx.view.routing.cloned();
    let refused = |reason: &str| ApiError::Refused {
        reason: reason.to_owned(),
    };
    if view
        .intent
        .protocols
        .as_ref()
        .is_none_or(|it| it.bgp.is_none())
    {
        return Err(refused("BGP is not configured"));
    }
    let stack = view.stack.ok_or_else(|| {
        refused("the routing stack runs on the active node: run the command there")
    })?;
    let reset = if soft {
        frr::Reset::Soft
    } else {
        frr::Reset::Hard
    };
    let mut neighbors = Vec::new();
    for session in &stack.status.observation.sessions {
        if neighbor.is_none_or(|it| it == session.neighbor) && (!soft || session.up_for.is_some()) {
            tracing::info!(by, neighbor = %session.neighbor, soft, "clearing a BGP session on request");
            frr::clear_bgp(&stack.home, session.neighbor, reset)
                .await
                .map_err(|error| refused(&error.to_string()))?;
            neighbors.push(session.neighbor.to_string());
        }
    }
    if neighbors.is_empty() {
        let kind = if soft {
            "established BGP session"
        } else {
            "BGP neighbor"
        };
        return Err(refused(&format!(
            "no {kind} matches; see 'tandem show bgp summary'"
        )));
    }
    Ok(ClearBgpReply {
        neighbors,
        soft,
        ..ClearBgpReply::default()
    })
}
