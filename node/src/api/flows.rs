//! `trace` and `show firewall`, which evaluate policy on a blocking thread.

use std::sync::Arc;

use config::Valid;
use features::routing::with_recomputed_static_routes;
use forwarding::Routing;
use forwarding::model::plan::Topology;
use ops::{ApiError, CallContext, Handler, Node as _, ServiceOrTenantFilter, TracedFlow};
use plan::forwarding::{DataPlaneProcessSettings, PlanInputs};
use plan::redundancy::GroupAssignment;
use plan::routes::ConfiguredRouting;
use proto::call::Requirement;
use proto::ops::{FirewallReply, ShowFirewallRequest, TraceReply, TraceRequest};
use review::child::ReviewRequest;
use review::problem_lines;
use routing::TrackedOrRecursiveRoute;
use types::MacAddr;

use super::Api;
use super::configure::proposal::apply_edits;
use super::configure::queue::{QUERIES, run_blocking};
use crate::status::NodeView;
use crate::status::firewall::answer_firewall;
use crate::status::trace::trace_flow;

impl Handler<TraceRequest> for Api {
    async fn handle(
        &self,
        request: TraceRequest,
        call: &CallContext,
    ) -> Result<TraceReply, ApiError> {
        let has_candidate = request.candidate.is_some() || !request.edits.is_empty();
        if has_candidate {
            call.require_capability(Requirement::ConfigWrite)?;
        }
        let flow = TracedFlow::try_from(&request).map_err(ApiError::invalid)?;
        // Rate limited, so that a script of traces cannot displace the record of a change.
        let what = format!("Trace {}", flow.key);
        self.audit_rate_limited(&call.caller.to_string(), &what, None);
        self.flush_audit_log().await;
        if !has_candidate {
            return trace_flow(&self.view, flow, None).await;
        }
        let (turn, view) = (QUERIES.take_turn().await, self.view.clone());
        let validated = turn
            .run(move || validate_candidate(&view, request.candidate.as_deref(), &request.edits));
        let (text, valid) = validated.await?;
        // The review fails if the candidate is too large to compile.
        let (new, router, view) = (&text, &self.view.identity.router, self.view.clone());
        turn.review(ReviewRequest {
            old: None,
            new,
            router,
        })
        .await?;
        let valid = Arc::new(valid);
        let candidate = Arc::clone(&valid);
        let compiled = turn
            .run(move || compile_forwarding_state(&view, valid))
            .await?;
        drop(turn);
        trace_flow(&self.view, flow, Some((candidate, compiled))).await
    }
}

impl Handler<ShowFirewallRequest> for Api {
    async fn handle(
        &self,
        request: ShowFirewallRequest,
        _: &CallContext,
    ) -> Result<FirewallReply, ApiError> {
        let filter = ServiceOrTenantFilter::new(request.limit.unwrap_or_default(), None);
        let view = self.view.clone();
        run_blocking(move || answer_firewall(&view, filter.limit, &request.rules)).await
    }
}

/// Validates the configuration that results from `candidate` or the running one plus `edits`. Also returns its text.
fn validate_candidate(
    ctx: &NodeView,
    candidate: Option<&str>,
    edits: &[String],
) -> Result<(String, Valid), ApiError> {
    let running = ctx.running_config.cloned();
    let base = &running.commit_record.text;
    let mut text = candidate.map_or_else(
        || base.clone(),
        |it| config::secrets::unmask_secrets(it, base),
    );
    let invalid = |problems: Vec<config::Problem>| {
        let list = problem_lines(&problems);
        ApiError::refused(format!("the candidate is not valid:\n{list}"))
    };
    if !edits.is_empty() {
        text = apply_edits(config::parse(&text).map_err(invalid)?, edits)?;
    }
    let valid = config::check(&text).map_err(invalid)?;
    Ok((text, valid))
}

/// Compiles the configuration `valid` into a topology and routing table, using the current leases, learned routes and
/// next-hop state.
pub(crate) fn compile_forwarding_state(
    ctx: &NodeView,
    valid: Arc<Valid>,
) -> Result<(Arc<Topology>, Arc<Routing>), ApiError> {
    let running = ctx.running_config.get();
    let config = plan::Operational::new(valid, &ctx.identity.router, &running.leases);
    let (router, node) = ctx
        .identity
        .find_router_and_node(&config)
        .map_err(ApiError::refused)?;
    let (committed, fetched) = (config.committed(), (*running.fetched_addresses).clone());
    let fetched =
        plan::fetched::with_new_sources_empty(fetched, committed, running.valid.committed());
    let fetched = plan::schedules::at_time(
        &fetched,
        &committed.authority().firewall,
        ctx.clock.unix_millis(),
    );
    let process = DataPlaneProcessSettings {
        node: ctx.identity.id,
        ..DataPlaneProcessSettings::FOR_OFFLINE_ANALYSIS
    };
    let inputs = PlanInputs {
        process,
        grouping: &GroupAssignment::of(router, node),
        committed,
        router,
        node,
        fetched: &fetched,
    };
    let (plan, _) = inputs.compile();
    let macs = vec![MacAddr::PUNT_INTERFACE; plan.interfaces.len()];
    let (now, intent) = (
        ctx.features.routing.get(),
        ConfiguredRouting::of(router, node),
    );
    let is_lost = |route: &TrackedOrRecursiveRoute| {
        let mut running = now.tracked_and_recursive_routes.iter();
        running.any(|it| it.is_gateway_down && it.gateway == route.gateway)
    };
    let dependent = intent.recursive_and_tracked_routes.iter();
    let dependent = dependent.map(|&(route, is_tracked)| TrackedOrRecursiveRoute {
        is_gateway_down: is_tracked && is_lost(&route),
        ..route
    });
    let routing = Routing {
        fib: routing::add_tracked_and_recursive_routes(
            &plan.fib,
            &now.learned_routes,
            &dependent.collect::<Vec<_>>(),
        )
        .fib,
        next_hops: Arc::new(with_recomputed_static_routes(
            &intent,
            &now.routing.next_hops,
        )),
        ..now.routing.clone()
    };
    Ok((Arc::new(Topology::new(plan, &macs)), Arc::new(routing)))
}
