//! Runs ping and service-ping.

use std::net::IpAddr;
use std::time::Duration;

use context::format::refused;
use forwarding::{EchoInjectionPoint, EchoOutcome, EchoPath, PingHandle};
use futures::future::try_join_all;
use ops::ApiError;
use proto::ops::{
    EchoResult, PingReply, PingRequest, ServicePingRequest, TraceReply, TraceRequest,
};
use session::PolicyIngress;
use types::{Hop, InterfaceAddress, Name};
use wire::build::PingOptions;
use wire::icmp::ReceivedErrorKind;

use super::arguments::{find_interface, number_in_range, parse_in_family_of};
use super::host_name::resolve_destination;
use crate::status::NodeView;

/// The maximum time from the first echo request of a ping to the last, so that the call ends within the API's time
/// limit.
const MAX_PING_SERIES_DURATION: Duration = Duration::from_secs(12);
/// How many addresses per subnet are tried when choosing a tenant's source address for service-ping.
const MAX_SOURCE_ADDRESSES_TRIED: usize = 256;

/// The number, timing and options of the echo requests that one ping sends.
struct PingSeries {
    count: u32,
    interval: Duration,
    timeout: Duration,
    options: PingOptions,
}

impl PingSeries {
    fn new(
        count: Option<u32>,
        size: Option<u32>,
        [timeout_ms, interval_ms]: [Option<u32>; 2],
        dont_fragment: bool,
    ) -> Result<Self, ApiError> {
        let count: u32 = number_in_range("the count", count, 4, 1..=100)?;
        let what = "the interval in milliseconds";
        let interval =
            Duration::from_millis(number_in_range(what, interval_ms, 1000, 10..=10_000)?);
        if interval * (count - 1) > MAX_PING_SERIES_DURATION {
            return Err(ApiError::refused(format!(
                "all requests must start within {MAX_PING_SERIES_DURATION:?}: lower the count or the interval"
            )));
        }
        let options = PingOptions {
            ttl: 64,
            payload_len: number_in_range("the size", size, 56, 0..=9000)?,
            dont_fragment,
        };
        Ok(Self {
            count,
            interval,
            timeout: echo_timeout(timeout_ms, 1000)?,
            options,
        })
    }

    async fn run(&self, view: &NodeView, path: EchoPath) -> Result<Vec<EchoResult>, ApiError> {
        let probe = |position: u32| async move {
            tokio::time::sleep(self.interval * position).await;
            send_echo_request(view, path, self.options, self.timeout).await
        };
        try_join_all((0..self.count).map(probe)).await
    }
}

pub(super) fn echo_timeout(timeout_ms: Option<u32>, default_ms: u64) -> Result<Duration, ApiError> {
    let what = "the timeout in milliseconds";
    number_in_range(what, timeout_ms, default_ms, 1..=10_000).map(Duration::from_millis)
}

pub(super) async fn ping_from_router(
    view: &NodeView,
    request: PingRequest,
) -> Result<PingReply, ApiError> {
    let timing = [request.timeout_ms, request.interval_ms];
    let series = PingSeries::new(request.count, request.size, timing, request.dont_fragment)?;
    let destination =
        resolve_destination(view, &request.destination, request.source.as_deref()).await?;
    let overrides = [request.source, request.interface, request.gateway];
    let (path, hop) = route_echo_request(view, destination, overrides)?;
    let probes = series.run(view, path).await?;
    Ok(PingReply {
        interface: view.interface_name(hop.interface),
        next_hop: hop.neighbor.to_string(),
        ..ping_reply(path.source, path.destination, probes)
    })
}

pub(super) async fn ping_as_tenant_host(
    view: &NodeView,
    request: ServicePingRequest,
) -> Result<PingReply, ApiError> {
    let timing = [request.timeout_ms, request.interval_ms];
    let series = PingSeries::new(request.count, request.size, timing, request.dont_fragment)?;
    let destination =
        resolve_destination(view, &request.destination, request.source.as_deref()).await?;
    let source = parse_in_family_of(request.source.as_deref(), destination)?;
    let source = match (source, &request.tenant) {
        (Some(source), _) => source,
        (None, Some(tenant)) => tenant_source_address(view, tenant, destination)?,
        (None, None) => return Err(refused("service-ping needs a source address or a tenant")),
    };
    let flow = TraceRequest {
        source: source.to_string(),
        destination: destination.to_string(),
        source_port: Some(PingHandle::ICMP_ID.into()),
        ..TraceRequest::default()
    };
    let flow = ops::TracedFlow::try_from(&flow).map_err(ApiError::refused)?;
    let decision = crate::status::trace::trace_flow(view, flow, None).await?;
    if decision.verdict == "local" {
        let error = forwarding::PingError::NotAHost(destination);
        return Err(ApiError::refused(error));
    }
    let actual = decision.tenant.as_ref();
    if let Some(tenant) = request.tenant.filter(|it| Some(it) != actual) {
        return Err(ApiError::refused(format!(
            "{source} does not belong to tenant {tenant}; see 'tandem trace'"
        )));
    }
    let mut probes = Vec::new();
    if decision.verdict == "forward" {
        check_interfaces_active(view, &decision)?;
        let origin = EchoInjectionPoint::Host(find_interface(view, &decision.ingress)?);
        let path = EchoPath {
            source,
            destination,
            origin,
        };
        probes = series.run(view, path).await?;
    }
    Ok(PingReply {
        interface: decision.egress.clone().unwrap_or_default(),
        next_hop: decision.next_hop.clone().unwrap_or_default(),
        decision: Some(decision),
        ..ping_reply(source, destination, probes)
    })
}

/// Fails unless this node is active on the flow's ingress and egress interfaces, because the peer would otherwise
/// forward the replies.
fn check_interfaces_active(view: &NodeView, decision: &TraceReply) -> Result<(), ApiError> {
    for name in decision.egress.iter().chain([&decision.ingress]) {
        if find_interface(view, name).is_ok_and(|it| !view.data_plane.punt().is_active(it)) {
            return Err(ApiError::refused(format!(
                "this node is not active on {name}: run service-ping on the active node"
            )));
        }
    }
    Ok(())
}

/// Picks a source address that belongs to `tenant` in a connected subnet. No host needs to have it, because the router
/// intercepts the replies.
fn tenant_source_address(
    view: &NodeView,
    tenant: &str,
    destination: IpAddr,
) -> Result<IpAddr, ApiError> {
    let topology = view.data_plane.punt().topology();
    let policy = &topology.plan.policy;
    for plan in topology.interfaces.iter().map(|it| &it.plan) {
        let ingress = PolicyIngress {
            interface: plan.giid,
            tenant: plan.tenant.as_ref(),
        };
        let fits = |address: &IpAddr| {
            address.is_ipv4() == destination.is_ipv4()
                && *address != destination
                && !matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
                && topology.own_address(*address).is_none()
                && policy.tenant(&ingress, *address).map(Name::as_str) == Some(tenant)
        };
        let subnets = plan.addresses.iter().filter_map(InterfaceAddress::subnet);
        let mut hosts = subnets.flat_map(|it| it.hosts().rev().take(MAX_SOURCE_ADDRESSES_TRIED));
        if let Some(source) = hosts.find(fits) {
            return Ok(source);
        }
    }
    Err(ApiError::refused(format!(
        "found no connected subnet of tenant '{tenant}' in that address family: name a source address"
    )))
}

/// Finds the source address and next hop for echo requests from the router to `destination`, with optional overrides.
pub(super) fn route_echo_request(
    view: &NodeView,
    destination: IpAddr,
    [source, egress, gateway]: [Option<String>; 3],
) -> Result<(EchoPath, Hop), ApiError> {
    let egress = egress.map(|it| find_interface(view, &it)).transpose()?;
    let via = (egress, parse_in_family_of(gateway.as_deref(), destination)?);
    let source = parse_in_family_of(source.as_deref(), destination)?;
    let ping = view.data_plane.ping();
    let route = ping.select_route(destination, source, via);
    let (source, hop) = route.map_err(ApiError::refused)?;
    let path = EchoPath {
        source,
        destination,
        origin: EchoInjectionPoint::Router(hop),
    };
    Ok((path, hop))
}

fn ping_reply(source: IpAddr, destination: IpAddr, probes: Vec<EchoResult>) -> PingReply {
    let replies = probes.iter().map(|it| u32::from(it.outcome == "reply"));
    PingReply {
        source: source.to_string(),
        destination: destination.to_string(),
        received: replies.sum(),
        probes,
        ..PingReply::default()
    }
}

pub(super) async fn send_echo_request(
    view: &NodeView,
    path: EchoPath,
    options: PingOptions,
    timeout: Duration,
) -> Result<EchoResult, ApiError> {
    let unanswered = |outcome: &str| EchoResult {
        outcome: outcome.to_owned(),
        ..EchoResult::default()
    };
    let outcome = view
        .data_plane
        .ping()
        .send_echo_and_wait(path, options, timeout)
        .await;
    let (response, rtt) = match outcome.map_err(ApiError::refused)? {
        EchoOutcome::Response(response, rtt) => (response, rtt),
        EchoOutcome::Timeout => return Ok(unanswered("timeout")),
        EchoOutcome::NeighborUnreachable => return Ok(unanswered("neighbor-unreachable")),
    };
    let (outcome, mtu) = match (response.error, response.from.is_ipv4()) {
        (None, _) => ("reply", None),
        // RFC 1812 §5.2.7.1 and RFC 4443 §3.1.
        (Some(ReceivedErrorKind::Unreachable { code: 9 | 10 | 13 }), true)
        | (Some(ReceivedErrorKind::Unreachable { code: 1 | 5 | 6 }), false) => ("prohibited", None),
        (Some(ReceivedErrorKind::Unreachable { .. }), _) => ("unreachable", None),
        (Some(ReceivedErrorKind::TooBig { mtu }), _) => ("too-big", Some(mtu)),
        (Some(ReceivedErrorKind::TimeExceeded { .. }), _) => ("time-exceeded", None),
        (Some(ReceivedErrorKind::ParameterProblem { .. }), _) => ("parameter-problem", None),
    };
    Ok(EchoResult {
        outcome: outcome.to_owned(),
        from: Some(response.from.to_string()),
        rtt_us: rtt.as_micros().try_into().ok(),
        ttl: Some(response.ttl.into()),
        mtu,
    })
}
