//! Runs ping and service-ping.

use std::net::IpAddr;
use std::time::Duration;

use forwarding::{EchoOrigin, EchoOutcome, EchoPath, PingHandle};
use futures::future::try_join_all;
use ops::ApiError;
use proto::ops::{
    EchoResult, PingReply, PingRequest, ServicePingRequest, TraceReply, TraceRequest,
};
use session::Ingress;
use types::{Hop, InterfaceAddress, Name};
use wire::build::PingOptions;
use wire::icmp::ErrorKind;

use super::arguments::{interface, number, same_family, unicast};
use crate::process::format::refused;
use crate::status::NodeView;

/// The latest start of a request, so that the call ends within the API's time limit.
const MAX_SPAN: Duration = Duration::from_secs(12);
/// Addresses of each subnet that are tried as a tenant's source.
const SOURCE_CANDIDATES: usize = 256;

/// The requests of one call.
struct Series {
    count: u32,
    interval: Duration,
    timeout: Duration,
    options: PingOptions,
}

impl Series {
    fn new(
        [count, size, timeout_ms, interval_ms]: [Option<u32>; 4],
        dont_fragment: bool,
    ) -> Result<Self, ApiError> {
        let count: u32 = number("the count", count, 4, 1..=100)?;
        let what = "the interval in milliseconds";
        let interval = Duration::from_millis(number(what, interval_ms, 1000, 10..=10_000)?);
        if interval * (count - 1) > MAX_SPAN {
            return Err(ApiError::refused(format!(
                "all requests must start within {MAX_SPAN:?}: lower the count or the interval"
            )));
        }
        let options = PingOptions {
            ttl: 64,
            size: number("the size", size, 56, 0..=9000)?,
            dont_fragment,
        };
        Ok(Self {
            count,
            interval,
            timeout: timeout(timeout_ms, 1000)?,
            options,
        })
    }

    async fn run(&self, view: &NodeView, path: EchoPath) -> Result<Vec<EchoResult>, ApiError> {
        let probe = |position: u32| async move {
            tokio::time::sleep(self.interval * position).await;
            echo(view, path, self.options, self.timeout).await
        };
        try_join_all((0..self.count).map(probe)).await
    }
}

pub(super) fn timeout(timeout_ms: Option<u32>, default_ms: u64) -> Result<Duration, ApiError> {
    let what = "the timeout in milliseconds";
    number(what, timeout_ms, default_ms, 1..=10_000).map(Duration::from_millis)
}

pub(super) async fn from_router(
    view: &NodeView,
    request: PingRequest,
) -> Result<PingReply, ApiError> {
    let numbers = [
        request.count,
        request.size,
        request.timeout_ms,
        request.interval_ms,
    ];
    let series = Series::new(numbers, request.dont_fragment)?;
    let overrides = [request.source, request.interface, request.gateway];
    let (path, hop) = route(view, &request.destination, overrides)?;
    let probes = series.run(view, path).await?;
    Ok(PingReply {
        interface: view.interface_name(hop.interface),
        next_hop: hop.neighbor.to_string(),
        ..reply(path.source, path.destination, probes)
    })
}

pub(super) async fn from_host(
    view: &NodeView,
    request: ServicePingRequest,
) -> Result<PingReply, ApiError> {
    let numbers = [
        request.count,
        request.size,
        request.timeout_ms,
        request.interval_ms,
    ];
    let series = Series::new(numbers, request.dont_fragment)?;
    let destination = unicast(&request.destination)?;
    let source = same_family(request.source.as_deref(), destination)?;
    let source = match (source, &request.tenant) {
        (Some(source), _) => source,
        (None, Some(tenant)) => source_of(view, tenant, destination)?,
        (None, None) => return Err(refused("service-ping needs a source address or a tenant")),
    };
    let flow = TraceRequest {
        source: source.to_string(),
        destination: destination.to_string(),
        source_port: Some(PingHandle::ID.into()),
        ..TraceRequest::default()
    };
    let flow = ops::TracedFlow::try_from(&flow).map_err(ApiError::refused)?;
    let decision = crate::status::trace::trace(view, flow, None).await?;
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
        check_active(view, &decision)?;
        let origin = EchoOrigin::Host(interface(view, &decision.ingress)?);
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
        ..reply(source, destination, probes)
    })
}

/// Otherwise the other node would forward the replies.
fn check_active(view: &NodeView, decision: &TraceReply) -> Result<(), ApiError> {
    for name in decision.egress.iter().chain([&decision.ingress]) {
        if interface(view, name).is_ok_and(|it| !view.data_plane.punt().is_active(it)) {
            return Err(ApiError::refused(format!(
                "this node is not active on {name}: run service-ping on the active node"
            )));
        }
    }
    Ok(())
}

/// An address of `tenant` in a connected subnet. No host needs to have it, because the router takes the replies.
fn source_of(view: &NodeView, tenant: &str, destination: IpAddr) -> Result<IpAddr, ApiError> {
    let topology = view.data_plane.punt().topology();
    let policy = &topology.plan.policy;
    for plan in topology.interfaces.iter().map(|it| &it.plan) {
        let ingress = Ingress {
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
        let mut hosts = subnets.flat_map(|it| it.hosts().rev().take(SOURCE_CANDIDATES));
        if let Some(source) = hosts.find(fits) {
            return Ok(source);
        }
    }
    Err(ApiError::refused(format!(
        "found no connected subnet of tenant '{tenant}' in that address family: name a source address"
    )))
}

/// The path of the router's own requests.
pub(super) fn route(
    view: &NodeView,
    destination: &str,
    [source, egress, gateway]: [Option<String>; 3],
) -> Result<(EchoPath, Hop), ApiError> {
    let destination = unicast(destination)?;
    let via = (
        egress.map(|it| interface(view, &it)).transpose()?,
        same_family(gateway.as_deref(), destination)?,
    );
    let source = same_family(source.as_deref(), destination)?;
    let route = view.data_plane.ping().route(destination, source, via);
    let (source, hop) = route.map_err(ApiError::refused)?;
    let path = EchoPath {
        source,
        destination,
        origin: EchoOrigin::Router(hop),
    };
    Ok((path, hop))
}

fn reply(source: IpAddr, destination: IpAddr, probes: Vec<EchoResult>) -> PingReply {
    let replies = probes.iter().map(|it| u32::from(it.outcome == "reply"));
    PingReply {
        source: source.to_string(),
        destination: destination.to_string(),
        received: replies.sum(),
        probes,
        ..PingReply::default()
    }
}

pub(super) async fn echo(
    view: &NodeView,
    path: EchoPath,
    options: PingOptions,
    timeout: Duration,
) -> Result<EchoResult, ApiError> {
    let unanswered = |outcome: &str| EchoResult {
        outcome: outcome.to_owned(),
        ..EchoResult::default()
    };
    let outcome = view.data_plane.ping().echo(path, options, timeout).await;
    let (response, rtt) = match outcome.map_err(ApiError::refused)? {
        EchoOutcome::Response(response, rtt) => (response, rtt),
        EchoOutcome::Timeout => return Ok(unanswered("timeout")),
        EchoOutcome::NeighborUnreachable => return Ok(unanswered("neighbor-unreachable")),
    };
    let (outcome, mtu) = match (response.error, response.from.is_ipv4()) {
        (None, _) => ("reply", None),
        // RFC 1812 §5.2.7.1 and RFC 4443 §3.1.
        (Some(ErrorKind::Unreachable { code: 9 | 10 | 13 }), true)
        | (Some(ErrorKind::Unreachable { code: 1 | 5 | 6 }), false) => ("prohibited", None),
        (Some(ErrorKind::Unreachable { .. }), _) => ("unreachable", None),
        (Some(ErrorKind::TooBig { mtu }), _) => ("too-big", Some(mtu)),
        (Some(ErrorKind::TimeExceeded { .. }), _) => ("time-exceeded", None),
        (Some(ErrorKind::ParameterProblem { .. }), _) => ("parameter-problem", None),
    };
    Ok(EchoResult {
        outcome: outcome.to_owned(),
        from: Some(response.from.to_string()),
        rtt_us: rtt.as_micros().try_into().ok(),
        ttl: Some(response.ttl.into()),
        mtu,
    })
}
