//! `tandem trace`: queries how the data plane would handle a flow, and explains the result.

use std::net::IpAddr;
use std::sync::Arc;

use config::Valid;
use config::valid::Router;
use context::format::data_plane_stopped_error;
use forwarding::Routing;
use forwarding::model::plan::Topology;
use forwarding::model::trace::{NextHopState, Trace, TraceQuery, TraceRoute};
use ops::{ApiError, TracedFlow};
use proto::ops::TraceReply;
use types::{DropReason, FlowKey, Name};

use super::NodeView;

type CompiledConfig = (Arc<Topology>, Arc<Routing>);

/// Evaluates `flow` against the running configuration, or against a compiled `candidate` configuration.
pub(crate) async fn trace_flow(
    ctx: &NodeView,
    flow: TracedFlow,
    candidate: Option<(Arc<Valid>, CompiledConfig)>,
) -> Result<TraceReply, ApiError> {
    let (key, is_candidate) = (flow.key, candidate.is_some());
    let (candidate, uncommitted_config) = candidate.unzip();
    let query = TraceQuery {
        key,
        ingress: flow.interface,
        uncommitted_config,
    };
    let trace = ctx.data_plane.flows().trace_first_packet(&query).await;
    let trace = trace.map_err(data_plane_stopped_error)?;
    let Some(ingress) = &trace.ingress else {
        let reason = match query.ingress {
            Some(name) => format!("this node has no network-interface '{name}'"),
            None => format!(
                "no route leads to the source {}; name the ingress interface",
                key.src.ip
            ),
        };
        return Err(ApiError::Refused { reason });
    };
    let selector_miss = explain_selector_miss(ctx, candidate.as_deref(), &trace, &key)
        .filter(|_| trace.drop_reason.is_none());
    let verdict = match trace.drop_reason {
        None if selector_miss.is_some() => "drop",
        Some(_) => "drop",
        None if trace.is_for_router => "local",
        None => "forward",
    };
    Ok(TraceReply {
        verdict: verdict.to_owned(),
        reason: trace.drop_reason.map(|it| it.to_string()),
        explanation: trace.drop_reason.map_or_else(
            || selector_miss.unwrap_or_else(|| explain_delivery(&trace)),
            |it| explain_drop(ctx, &trace, &key, it),
        ),
        is_candidate,
        protocol: key.protocol.to_string(),
        source: key.src.to_string(),
        destination: key.dst.to_string(),
        ingress: ingress.to_string(),
        tenant: trace.tenant.as_ref().map(Name::to_string),
        tenant_origin: Some(tenant_selection_text(&trace)),
        service: trace.service.as_ref().map(Name::to_string),
        rule: trace.deciding_rule.as_ref().map(Name::to_string),
        route: trace.route.as_ref().and_then(route_text),
        egress: trace.egress.as_ref().map(Name::to_string),
        next_hop: trace.next_hop.map(|(ip, _)| ip.to_string()),
        next_hop_state: trace.next_hop.map(|it| next_hop_text(it.1).to_owned()),
        nat_rule: trace.nat_rule_number,
        nat_source: trace.source_after_nat.map(|it| it.to_string()),
        nat_destination: trace.destination_after_nat.map(|it| it.to_string()),
        session: trace.session.map(|it| it.to_string()),
        notes: trace_notes(&trace, is_candidate),
        ..TraceReply::default()
    })
}

/// Why the tunnel by which the flow leaves would not encrypt it.
fn explain_selector_miss(
    ctx: &NodeView,
    candidate: Option<&Valid>,
    trace: &Trace,
    key: &FlowKey,
) -> Option<String> {
    let (source, destination) = (
        trace.source_after_nat.unwrap_or(key.src.ip),
        trace.destination_after_nat.map_or(key.dst.ip, |it| it.ip),
    );
    ctx.features.tunnels.explain_missing_association(
        candidate,
        trace.egress.as_ref()?,
        source,
        destination,
    )
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map_or_default(|it| it.to_string())
}

fn tenant_selection_text(trace: &Trace) -> String {
    match trace.tenant {
        Some(_) if trace.is_tenant_from_interface => {
            let ingress = text_or_empty(trace.ingress.as_ref());
            format!("set by network-interface {ingress}")
        }
        Some(_) => "set by a member prefix".to_owned(),
        None => "neither the interface nor a member prefix sets one".to_owned(),
    }
}

fn route_text(route: &TraceRoute) -> Option<String> {
    match route {
        TraceRoute::Service(name) => Some(format!("service-route {name}")),
        TraceRoute::Fib(prefix, origin) => Some(format!("{prefix} ({})", origin.as_str())),
        TraceRoute::Peer {
            name,
            is_encrypted: true,
        } => Some(format!("peer {name}, encrypted")),
        TraceRoute::Peer { name, .. } => Some(format!("peer {name}")),
        TraceRoute::NoServiceRoute => None,
    }
}

const fn next_hop_text(state: NextHopState) -> &'static str {
    match state {
        NextHopState::Resolved => "resolved",
        NextHopState::Failing => "failing",
        NextHopState::Resolving | NextHopState::Unresolved => "unresolved",
        NextHopState::Unreachable => "unreachable",
    }
}

fn explain_missing_service(trace: &Trace, FlowKey { dst, protocol, .. }: &FlowKey) -> String {
    match (&trace.service, trace.destination_after_nat) {
        (Some(service), _) => format!(
            "Service {service} does not lead to the host behind the 1:1 mapping of {}.",
            dst.ip
        ),
        (None, Some(target)) => format!("No firewall rule allows the translated flow to {target}."),
        (None, None) => format!("No service covers {protocol} {dst}."),
    }
}

fn explain_delivery(trace: &Trace) -> String {
    let egress = text_or_empty(trace.egress.as_ref());
    match trace.next_hop {
        Some((ip, NextHopState::Failing)) => format!(
            "The path by next hop {ip} on {egress} fails its probes. It is used because no other path is live."
        ),
        Some((ip, NextHopState::Unresolved)) => {
            format!("The packet leaves by {egress} if next hop {ip} answers, which was not tested.")
        }
        Some((ip, _)) => format!("The packet leaves by {egress} to {ip}."),
        None if trace.is_for_router && trace.nat_rule_number.is_some() => format!(
            "The packet is redirected to the router, which accepts it at {}.",
            text_or_empty(trace.destination_after_nat)
        ),
        None if trace.receiving_tunnel.is_some() => format!(
            "Tunnel {} receives the packet, and checks its keys.",
            text_or_empty(trace.receiving_tunnel.as_ref())
        ),
        None if trace.is_for_router => "The router itself accepts the packet.".to_owned(),
        None => format!(
            "The packet is translated, and then evaluated again as if it had arrived on {egress}."
        ),
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the help text explains the other reasons"
)]
fn explain_drop(ctx: &NodeView, trace: &Trace, key: &FlowKey, reason: DropReason) -> String {
    let [service, rule, ingress, egress] = [
        &trace.service,
        &trace.deciding_rule,
        &trace.ingress,
        &trace.egress,
    ]
    .map(|it| text_or_empty(it.as_ref()));
    let (tenant, FlowKey { src, dst, protocol }) =
        (trace.tenant.as_ref().map_or("<global>", Name::as_str), key);
    let has_listener = protocol.is_icmp() || trace.receiving_tunnel.is_some();
    match reason {
        DropReason::AccessDenied => explain_denied_access(ctx, trace, key, tenant),
        DropReason::FirewallDropped => {
            format!("The first matching rule is '{rule}'. The sender gets no reply.")
        }
        DropReason::FirewallRejected => format!(
            "The first matching rule is '{rule}'. The sender gets a TCP reset or an ICMP error."
        ),
        DropReason::EncryptionRequired => explain_unencrypted_wan_drop(key),
        DropReason::InnerDestination => format!(
            "{} is in an inner network, to which service {service} does not deliver.{}",
            dst.ip,
            suggest_rule(ctx, trace, dst.ip)
        ),
        DropReason::UnsolicitedInbound if trace.is_for_router && has_listener => format!(
            "{} is an inner address of the router. It answers on the uplink {ingress} only if a firewall rule allows that.",
            dst.ip
        ),
        DropReason::NoService | DropReason::UnsolicitedInbound if trace.is_for_router => {
            explain_closed_port(trace, key)
        }
        DropReason::NoService => explain_missing_service(trace, key),
        DropReason::NoRoute => match &trace.route {
            Some(TraceRoute::NoServiceRoute) => format!(
                "Service {service} has no usable service-route to {} for tenant {tenant}.",
                dst.ip
            ),
            Some(TraceRoute::Fib(prefix, _)) => {
                format!("The route {prefix} is a blackhole, or has no next hop on this node.")
            }
            _ => format!(
                "The FIB has no route to {}.",
                trace.destination_after_nat.unwrap_or(*dst).ip
            ),
        },
        DropReason::NeighborUnreachable => explain_silent_next_hop(ctx, trace, &egress),
        DropReason::EgressDown => format!("The link of {egress} is down."),
        DropReason::NatExhausted => format!(
            "Source NAT address {} has no free port for {protocol} {dst}.",
            text_or_empty(trace.source_after_nat)
        ),
        DropReason::MartianSource if trace.service.is_some() => format!(
            "The reverse path check fails: no route to {} leads through {ingress}.",
            src.ip
        ),
        _ => reason.help().to_owned(),
    }
}

fn explain_denied_access(ctx: &NodeView, trace: &Trace, key: &FlowKey, tenant: &str) -> String {
    let rule = text_or_empty(trace.deciding_rule.as_ref());
    // An explicit deny entry does not yield to such a rule.
    let advice = (rule == "deny by default").then(|| suggest_rule(ctx, trace, key.dst.ip));
    format!(
        "Service {} refuses {} in tenant {tenant} by the rule '{rule}'.\nRules that admit other sources: {}.{}",
        text_or_empty(trace.service.as_ref()),
        key.src.ip,
        allowing_rule_names_text(trace),
        text_or_empty(advice)
    )
}

fn explain_silent_next_hop(ctx: &NodeView, trace: &Trace, egress: &str) -> String {
    let next_hop = trace.next_hop.map(|(ip, _)| ip);
    let mut missing = features::routing::missing_gateways(&ctx.features.routing).into_iter();
    let cause = missing.find(|it| next_hop.is_some_and(|ip| it.affects(egress, ip)));
    format!(
        "Next hop {} on {egress} does not answer ARP or neighbour solicitations.{}",
        text_or_empty(next_hop),
        text_or_empty(cause.map(|it| format!("\nInterface {}.", it.message())))
    )
}

fn explain_unencrypted_wan_drop(key: &FlowKey) -> String {
    format!(
        "The packet would leave by an uplink in the clear. It is for or from a private network, belongs to a tunnel or a peer, or may be an encrypted server's reply.\n\
         Route {} to its tunnel or peer, or into the site. To place a part of a private network on an uplink, add a static-route for it.",
        key.dst.ip
    )
}

fn explain_closed_port(trace: &Trace, FlowKey { dst, protocol, .. }: &FlowKey) -> String {
    match trace.destination_after_nat {
        Some(to) => {
            format!("The packet is redirected to {to}, where the router has no {protocol} service.")
        }
        None => format!(
            "No host-service or port forward serves {protocol} {dst}, an address of the router."
        ),
    }
}

fn allowing_rule_names_text(trace: &Trace) -> String {
    let rules: Vec<_> = trace.service_allow_rules.iter().map(Name::as_str).collect();
    if rules.is_empty() {
        "none".to_owned()
    } else {
        rules.join(", ")
    }
}

/// A new line with the firewall rule that admits the flow. The rule names the connected subnet that contains
/// `destination`, if there is one.
fn suggest_rule(ctx: &NodeView, trace: &Trace, destination: IpAddr) -> String {
    let valid = ctx.valid_config();
    let router = valid.router(&ctx.identity.router).into_iter();
    let connected = router.flat_map(Router::all_interfaces).find(|it| {
        let mut subnets = it.addresses.iter().filter_map(|it| it.interface.subnet());
        subnets.any(|it| it.contains(&destination))
    });
    format!(
        "\nTo connect the networks, add a firewall rule with 'ingress-interface {}', 'destination {}' and 'action allow'.",
        text_or_empty(trace.ingress.as_ref()),
        connected.map_or_else(
            || destination.to_string(),
            |it| format!("subnet:{}", it.name)
        )
    )
}

fn trace_notes(trace: &Trace, is_candidate: bool) -> Vec<String> {
    let unserved = [
        DropReason::HostServiceDenied,
        DropReason::NoService,
        DropReason::UnsolicitedInbound,
    ];
    let is_unserved = trace.drop_reason.is_some_and(|it| unserved.contains(&it));
    let service = trace.service.as_ref().map(Name::as_str);
    let notes = [
        (
            service == Some("<firewall>"),
            "No service delivers the flow. The rule allows it, and it follows the FIB.",
        ),
        (
            trace.limiting_rule_number.is_some() && !is_candidate && trace.drop_reason.is_none(),
            "A firewall rule has a rate-limit for the flow, which was not tested. 'show firewall' counts its drops.",
        ),
        (
            trace.is_for_router && trace.deciding_rule.is_some() && is_unserved,
            "The rule allows the flow, but only a host-service on the ingress interface opens a port, and its 'deny' entries hold.",
        ),
        (
            trace.is_standby,
            "This node is standby for the flow. Ask the active node about NAT ports and next hops.",
        ),
        (
            is_candidate && trace.is_for_router && trace.receiving_tunnel.is_none(),
            "Local services were evaluated with the running configuration.",
        ),
        (
            is_candidate && trace.drop_reason == Some(DropReason::PeerDown),
            "Only the peer paths of the running configuration are known.",
        ),
        (
            matches!(trace.route, Some(TraceRoute::Peer { .. })),
            "The peer applies its own policy and routes.",
        ),
    ];
    let notes = notes.into_iter().filter(|(applies, _)| *applies);
    notes.map(|(_, note)| note.to_owned()).collect()
}
