//! Implements the `Flows` service, and compiles the candidate of a trace.

use std::sync::Arc;

use config::Valid;
use forwarding::Routing;
use forwarding::model::plan::Topology;
use ops::{ApiError, DropFilter, NameFilter, ReplyFuture, SessionFilter, TracedFlow};
use proto::ops::{
    DeleteSessionsReply, FirewallReply, RecentDropsReply, ServicesReply, SessionRecordsReply,
    TenantsReply, TraceReply,
};
use routing::DependentRoute;
use types::MacAddr;

use super::Api;
use super::configure::commit::run_blocking;
use super::configure::proposal::apply_edits;
use super::request::sessions::delete_sessions;
use crate::plan;
use crate::plan::forwarding::ProcessParams;
use crate::plan::redundancy::GroupAssignment;
use crate::plan::routes::RoutingIntent;
use crate::status::NodeView;
use crate::status::firewall::answer_firewall;
use crate::status::flows::{
    answer_recent_drops, answer_services, answer_session_records, answer_tenants,
};
use crate::status::trace::trace;

impl ops::FlowsPort for Api {
    fn trace(
        &self,
        flow: TracedFlow,
        candidate: Option<String>,
        edits: Vec<String>,
    ) -> ReplyFuture<'_, TraceReply> {
        Box::pin(async move {
            if candidate.is_none() && edits.is_empty() {
                return trace(&self.view, flow, None).await;
            }
            let view = self.view.clone();
            let compiled = tokio::task::spawn_blocking(move || {
                compile(&view, &validate(&view, candidate.as_deref(), &edits)?)
            });
            let compiled = compiled
                .await
                .map_err(|_| ApiError::NotRunning { part: "validation" })??;
            trace(&self.view, flow, Some(compiled)).await
        })
    }

    fn recent_drops(&self, filter: DropFilter) -> ReplyFuture<'_, RecentDropsReply> {
        Box::pin(async move { Ok(answer_recent_drops(&self.view, filter)) })
    }

    fn services(&self, filter: NameFilter) -> ReplyFuture<'_, ServicesReply> {
        Box::pin(async move { answer_services(&self.view, &filter) })
    }

    fn firewall(&self, limit: usize) -> ReplyFuture<'_, FirewallReply> {
        let view = self.view.clone();
        Box::pin(run_blocking(move || answer_firewall(&view, limit)))
    }

    fn tenants(&self, filter: NameFilter) -> ReplyFuture<'_, TenantsReply> {
        Box::pin(async move { answer_tenants(&self.view, &filter) })
    }

    fn session_records(&self) -> ReplyFuture<'_, SessionRecordsReply> {
        Box::pin(async { Ok(answer_session_records(&self.view)) })
    }

    fn delete_sessions(&self, filter: SessionFilter) -> ReplyFuture<'_, DeleteSessionsReply> {
        Box::pin(delete_sessions(self, filter))
    }
}

/// The configuration that this node would run after the commit.
fn validate(ctx: &NodeView, candidate: Option<&str>, edits: &[String]) -> Result<Valid, ApiError> {
    let running = ctx.running.cloned();
    let base = &running.record.text;
    let mut text = candidate.map_or_else(|| base.clone(), |it| config::secrets::restore(it, base));
    let invalid = |problems: Vec<config::Problem>| {
        let list: Vec<_> = problems.iter().map(ToString::to_string).collect();
        ApiError::Refused {
            reason: format!("the candidate is not valid:\n{}", list.join("\n")),
        }
    };
    if !edits.is_empty() {
        text = apply_edits(config::parse(&text).map_err(invalid)?, edits)?;
    }
    Ok(config::check(&text)
        .map_err(invalid)?
        .with_leases(&ctx.site.router, &running.leases))
}

/// Combines `valid` with the learned routes and the state of next hops.
pub(crate) fn compile(
    ctx: &NodeView,
    valid: &Valid,
) -> Result<(Arc<Topology>, Arc<Routing>), ApiError> {
    let located = plan::locate(valid, &ctx.site.router, &ctx.site.node);
    let (router, node) = located.map_err(|error| ApiError::Refused {
        reason: error.to_string(),
    })?;
    let fetched = Arc::clone(&ctx.running.get().fetched);
    let process = ProcessParams {
        node: ctx.site.id,
        ..ProcessParams::OFFLINE
    };
    let (plan, _) = plan::forwarding::compile(
        (process, &GroupAssignment::of(router, node)),
        (valid.authority(), &fetched),
        router,
        node,
    );
    let macs = vec![MacAddr::PUNT_INTERFACE; plan.interfaces.len()];
    let (now, intent) = (ctx.routing.cloned(), RoutingIntent::of(router, node));
    let dependent = intent
        .dependent
        .iter()
        .map(|&(route, is_tracked)| DependentRoute {
            is_lost: is_tracked
                && now
                    .dependent
                    .iter()
                    .any(|it| it.is_lost && it.gateway == route.gateway),
            ..route
        });
    let fib = routing::overlay(&plan.fib, &now.learnt, &dependent.collect::<Vec<_>>()).fib;
    let next_hops = Arc::new(crate::routing::next_hops::with_routes_of(
        &intent,
        &now.routing.next_hops,
    ));
    Ok((
        Arc::new(Topology::new(plan, &macs)),
        Arc::new(Routing {
            fib,
            next_hops,
            ..now.routing
        }),
    ))
}
