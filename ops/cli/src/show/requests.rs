//! Converts `show` arguments to API requests.

use proto::ops::{
    QueryStatsRequest, ShowConfigRequest, ShowEventsRequest, ShowFibRequest, ShowRibRequest,
    ShowSessionsRequest, ShowVersionRequest,
};

use super::ALL_NODES;
use crate::args::{
    ConfigArgs, EventsArgs, FibArgs, FibView, RibArgs, RibPart, SessionsArgs, Since, StatsArgs,
};
use crate::client::Client;
use crate::failure::Failure;

const MAX_TOP_SESSIONS: u32 = 10;

pub(super) fn fib_request(args: &FibArgs) -> ShowFibRequest {
    let address = |FibView::Lookup { address, .. }: &FibView| address.to_string();
    ShowFibRequest {
        limit: args.options.rows.row_count_for_api(),
        address: args.view.as_ref().map(address),
    }
}

pub(super) fn rib_request(args: &RibArgs) -> ShowRibRequest {
    let origin = args.part.and_then(|part| match part {
        RibPart::Connected => Some("connected"),
        RibPart::Static => Some("static"),
        RibPart::Bgp => Some("bgp"),
        RibPart::Ospf => Some("ospf"),
        RibPart::Summary => None,
    });
    ShowRibRequest {
        limit: args.options.rows.row_count_for_api(),
        origin: origin.map(str::to_owned),
    }
}

pub(super) fn config_request(args: &ConfigArgs) -> ShowConfigRequest {
    let candidate = args.candidate.clone();
    ShowConfigRequest { candidate }
}

pub(super) fn sessions_request(args: &SessionsArgs) -> ShowSessionsRequest {
    let top_bandwidth = args.part.as_deref() == Some("top");
    let limit = args.options.rows.row_count_for_api();
    ShowSessionsRequest {
        limit: if top_bandwidth && !(1..MAX_TOP_SESSIONS).contains(&limit) {
            MAX_TOP_SESSIONS
        } else {
            limit
        },
        top_bandwidth,
        service: args.service.clone(),
        tenant: args.tenant.clone(),
        protocol: args.protocol.map(|protocol| u32::from(protocol.0)),
        address: args.address.clone(),
        port: args.port.map(u32::from),
        by_peer: args.part.as_deref() == Some("recovery"),
        id: args.by_id.clone(),
    }
}

pub(super) fn history_request(args: &StatsArgs, since_ms: Option<u64>) -> QueryStatsRequest {
    QueryStatsRequest {
        words: args.words.clone(),
        since_ms: since_ms.unwrap_or(0),
        function: args.function.clone(),
        points: args.points,
        of_node: args.options.node.clone().filter(|node| node != ALL_NODES),
    }
}

pub(super) fn events_request(args: &EventsArgs, since_ms: Option<u64>) -> ShowEventsRequest {
    ShowEventsRequest {
        search: None,
        topic: args.topic.clone(),
        since_ms,
        limit: args.options.rows.row_count_for_api(),
    }
}

/// Converts `since` to an age in milliseconds, using the clock of the node to be queried.
pub(super) async fn since_as_age_ms(
    since: Option<Since>,
    client: &Client<'_>,
) -> Result<Option<u64>, Failure> {
    let Some(since) = since else {
        return Ok(None);
    };
    let clock = client.call(ShowVersionRequest {}).await?;
    Ok(Some(since.ago_ms(clock.unix_ms, clock.uptime_ms)))
}
