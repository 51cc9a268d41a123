//! Runs traceroute. Hops are probed concurrently, so that routers that do not reply cost one timeout in total.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::FuturesOrdered;
use ops::ApiError;
use proto::ops::{EchoResult, TracerouteHop, TracerouteReply, TracerouteRequest};
use wire::build::PingOptions;

use super::arguments::number_in_range;
use super::host_name::resolve_destination;
use super::ping::{echo_timeout, route_echo_request, send_echo_request};
use crate::status::NodeView;

const PROBES_PER_HOP: usize = 3;
const DELAY_BETWEEN_HOPS: Duration = Duration::from_millis(100);

pub(super) async fn run_traceroute(
    view: &NodeView,
    request: TracerouteRequest,
) -> Result<TracerouteReply, ApiError> {
    let max_hops: u8 = number_in_range("the hop limit", request.max_hops, 30, 1..=64)?;
    let timeout = echo_timeout(request.timeout_ms, 3000)?;
    let destination =
        resolve_destination(view, &request.destination, request.source.as_deref()).await?;
    let overrides = [request.source, request.interface, request.gateway];
    let (path, next) = route_echo_request(view, destination, overrides)?;
    let has_ended = &AtomicBool::new(false);
    let probe = |ttl: u8| async move {
        tokio::time::sleep(DELAY_BETWEEN_HOPS * u32::from(ttl - 1)).await;
        let options = PingOptions {
            ttl,
            payload_len: 32,
            dont_fragment: false,
        };
        let count = PROBES_PER_HOP * usize::from(!has_ended.load(Relaxed));
        let requests = (0..count).map(|_| send_echo_request(view, path, options, timeout));
        let probes = try_join_all(requests).await?;
        has_ended.fetch_or(probes.iter().any(is_final_hop), Relaxed);
        Ok::<_, ApiError>(TracerouteHop {
            ttl: ttl.into(),
            probes,
        })
    };
    let mut pending: FuturesOrdered<_> = (1..=max_hops).map(probe).collect();
    let mut hops: Vec<TracerouteHop> = Vec::new();
    while let Some(hop) = pending.next().await.transpose()? {
        let is_last = hop.probes.iter().any(is_final_hop);
        hops.push(hop);
        if is_last {
            break;
        }
    }
    let mut probes = hops.iter().flat_map(|it| &it.probes);
    let reached = probes.any(|it| it.outcome == "reply");
    Ok(TracerouteReply {
        source: path.source.to_string(),
        destination: path.destination.to_string(),
        interface: view.interface_name(next.interface),
        next_hop: next.neighbor.to_string(),
        reached,
        hops,
        ..TracerouteReply::default()
    })
}

fn is_final_hop(probe: &EchoResult) -> bool {
    !matches!(probe.outcome.as_str(), "timeout" | "time-exceeded")
}
