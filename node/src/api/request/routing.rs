//! Restarts the routing stack on request.

use ops::ports::ApiError;
use proto::ops::RestartRoutingReply;

use crate::api::Api;
use crate::routing::Order;

pub(crate) fn restart_routing(ctx: &Api, by: &str) -> Result<RestartRoutingReply, ApiError> {
    let view = ctx.view.routing.borrow().clone();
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
    let _one_waits_already = ctx.routing_orders.offer(Order::Restart);
    Ok(RestartRoutingReply {
        held: view.learnt.len() as u64,
        ..RestartRoutingReply::default()
    })
}
