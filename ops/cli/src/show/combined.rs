//! The `show` commands that combine two API calls.

use std::net::IpAddr;

use proto::ops::{
    ShowFaultsRequest, ShowFibRequest, ShowHaRequest, ShowServicePathsRequest, ShowSessionsRequest,
};

use super::{CliOutput, ShowQuery};
use crate::client::Client;
use crate::failure::Failure;
use crate::view::{self, ReplyWithFormatter, View as _, ViewOptions};

/// Shows the FIB and the service-routes, because the route to the Internet is often only among the latter.
pub(super) async fn ip_routes(
    query: &ShowQuery<'_>,
    address: Option<IpAddr>,
) -> Result<CliOutput, Failure> {
    let rows = query.command.options().rows;
    let request = ShowFibRequest {
        limit: rows.row_count_for_api(),
        address: address.map(|it| it.to_string()),
    };
    let fib = query.client.call(request).await?;
    let mut services = query.client.call(ShowServicePathsRequest {}).await?;
    services
        .paths
        .retain(|it| ["next-hop", "peer"].contains(&it.delivery.as_str()));
    if services.paths.is_empty() {
        return query.format(&fib);
    }
    let table = services.render_body(ViewOptions {
        rows,
        detailed: false,
    });
    query.format_with_appendix(
        &fib,
        &format!(
            "\nThese services have their own routes; 'trace' shows the route of a flow:\n{table}"
        ),
    )
}

/// Ranks the busiest sessions of both nodes, unless `--node` is given. Each node measures only what it forwards.
pub(super) async fn top_sessions(
    query: &ShowQuery<'_>,
    request: ShowSessionsRequest,
) -> Result<CliOutput, Failure> {
    let (options, limit) = (query.command.options(), request.limit as usize);
    let (mut reply, mut note) = (query.client.call(request.clone()).await?, String::new());
    if options.node.is_none()
        && let Some(peer) = query.client.call(ShowHaRequest {}).await?.peer
    {
        let client = Client::connect(&options.socket, Some(&peer.name)).await?;
        // A peer without a role is unreachable, and the call would only time out.
        let other = if peer.role.is_some() {
            client.call(request).await.ok()
        } else {
            None
        };
        match other {
            Some(other) => {
                reply.total = reply.total.max(other.total);
                reply.matched += other.matched;
                for session in other.sessions {
                    // Both nodes have forwarded a session that has just moved.
                    if let Some(known) = reply.sessions.iter_mut().find(|it| it.id == session.id) {
                        known.bits_per_second += session.bits_per_second;
                        reply.matched -= 1;
                    } else {
                        reply.sessions.push(session);
                    }
                }
                reply
                    .sessions
                    .sort_by_key(|it| std::cmp::Reverse(it.bits_per_second));
                reply.sessions.truncate(limit);
            }
            None => {
                note = format!(
                    "Node {} does not answer, so the traffic that it forwards is missing.\n",
                    peer.name
                );
            }
        }
    }
    query.format_with_appendix(&ReplyWithFormatter(reply, view::top_sessions), &note)
}

/// Shows this node's faults and, unless `--node` is given, those that its active peer finds.
pub(super) async fn faults(query: &ShowQuery<'_>) -> Result<CliOutput, Failure> {
    let options = query.command.options();
    let mut reply = query.client.call(ShowFaultsRequest {}).await?;
    match (reply.active_peer.clone(), &options.node) {
        (None, _) => {}
        (Some(peer), Some(_)) => reply.notes.push(format!(
            "Only node {peer} can test the interfaces on which it is active."
        )),
        (Some(peer), None) => {
            let client = Client::connect(&options.socket, Some(&peer)).await?;
            match client.call(ShowFaultsRequest {}).await {
                Ok(mut other) => {
                    other.faults.retain(|it| !reply.faults.contains(it));
                    reply.faults.extend(other.faults);
                    reply.notes.extend(other.notes);
                }
                Err(failure) => reply.notes.push(format!(
                    "The interfaces on which node {peer} is active were not tested: {failure}"
                )),
            }
        }
    }
    query.format(&reply)
}
