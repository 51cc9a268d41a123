//! Restarts the routing stack, and clears BGP sessions and withdrawn tunnel routes on request.

use std::net::IpAddr;

use context::format::refused;
use frr::BgpResetMode;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    ClearBgpReply, ClearBgpRequest, ClearTunnelRoutesReply, ClearTunnelRoutesRequest,
    RestartRoutingReply, RestartRoutingRequest,
};

use super::Routing;
use super::status::withdrawn_route_rows;
use crate::routing::RoutingCommand;

const NOT_ACTIVE_MESSAGE: &str = "the routing stack runs on the active node: run the command there";

impl Handler<RestartRoutingRequest> for Routing {
    async fn handle(
        &self,
        _: RestartRoutingRequest,
        call: &CallContext,
    ) -> Result<RestartRoutingReply, ApiError> {
        let view = self.snapshot.cloned();
        if view.intent.protocols.is_none() {
            return Err(refused("the configuration has no routing protocol"));
        } else if view.frr_stack.is_none() {
            return Err(refused(NOT_ACTIVE_MESSAGE));
        }
        let by = call.caller.to_string();
        tracing::info!(by, "restarting the routing stack on request");
        let _one_waits_already = self.commands.try_send(RoutingCommand::Restart);
        Ok(RestartRoutingReply {
            held: view.learned_routes.len() as u64,
            ..RestartRoutingReply::default()
        })
    }
}

impl Handler<ClearTunnelRoutesRequest> for Routing {
    async fn handle(
        &self,
        request: ClearTunnelRoutesRequest,
        call: &CallContext,
    ) -> Result<ClearTunnelRoutesReply, ApiError> {
        let is_all = request.prefix.eq_ignore_ascii_case("all");
        let within = (!is_all).then(|| request.prefix.parse::<ipnet::IpNet>());
        let invalid =
            |_| ApiError::invalid("prefix must be an IP prefix, such as 198.18.5.0/24, or 'all'");
        let within = within.transpose().map_err(invalid)?;
        let (view, networks) = (self.snapshot.get(), &self.tunnel_networks);
        let mut routes = networks
            .get()
            .withdrawn(&view.routing.fib, &view.intent.tunnel_names);
        routes.retain(|(_, prefix)| within.is_none_or(|it| it.contains(prefix)));
        if routes.is_empty() {
            return Err(refused(
                "no withdrawn tunnel route matches; see 'tandem show routing convergence'",
            ));
        }
        tracing::info!(by = %call.caller, count = routes.len(), "forgetting withdrawn tunnel routes on request");
        networks.send_modify(|it| it.forget(&routes));
        Ok(ClearTunnelRoutesReply {
            routes: withdrawn_route_rows(&routes),
            ..ClearTunnelRoutesReply::default()
        })
    }
}

impl Handler<ClearBgpRequest> for Routing {
    async fn handle(
        &self,
        request: ClearBgpRequest,
        call: &CallContext,
    ) -> Result<ClearBgpReply, ApiError> {
        let (by, soft) = (call.caller.to_string(), request.soft);
        let is_all = request.neighbor.eq_ignore_ascii_case("all");
        let neighbor = (!is_all).then(|| request.neighbor.parse::<IpAddr>());
        let invalid = |_| ApiError::invalid("neighbor must be an IP address or 'all'");
        let neighbor = neighbor.transpose().map_err(invalid)?;
        let view = self.snapshot.cloned();
        let protocols = view.intent.protocols.as_ref();
        if protocols.is_none_or(|it| it.bgp.is_none()) {
            return Err(refused("BGP is not configured"));
        }
        let stack = view.frr_stack.ok_or_else(|| refused(NOT_ACTIVE_MESSAGE))?;
        let (reset, kind) = if soft {
            (BgpResetMode::Soft, "established BGP session")
        } else {
            (BgpResetMode::Hard, "BGP neighbor")
        };
        let mut neighbors = Vec::new();
        for session in &stack.status.protocol_snapshot.sessions {
            if neighbor.is_none_or(|it| it == session.neighbor)
                && (!soft || session.up_for.is_some())
            {
                tracing::info!(by, neighbor = %session.neighbor, soft, "clearing a BGP session on request");
                frr::reset_bgp_session(&stack.socket_directory, session.neighbor, reset)
                    .await
                    .map_err(ApiError::refused)?;
                neighbors.push(session.neighbor.to_string());
            }
        }
        if neighbors.is_empty() {
            let reason = format!("no {kind} matches; see 'tandem show bgp summary'");
            return Err(ApiError::Refused { reason });
        }
        Ok(ClearBgpReply {
            neighbors,
            soft,
            ..ClearBgpReply::default()
        })
    }
}
