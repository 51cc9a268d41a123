//! Handles a REST call: parameters, pagination and entity tags around an RPC.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse as _, Response};
use ops::MAX_REQUEST_BYTES;
use ops::web::API_BASE_PATH;
use ops::web::link::TracedRoute;
use proto::call::RouteKind;
use serde_json::{Map, Value};
use tonic::Code;

use super::routes::Route;
use crate::node::Exchange;
use crate::problem::ProblemDetails;
use crate::state::{HttpState, header_text};

/// Number of rows per page if a REST request has no `limit`.
pub(crate) const DEFAULT_PAGE_ROWS: u64 = 100;
pub(crate) const MAX_PAGE_ROWS: u64 = 1_000;
pub(crate) const MAX_OFFSET: u64 = 10_000;
const BODY_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before serving a page at a large offset. Such a page reads all preceding rows on the node's server thread, so
/// other clients need time in between.
const LARGE_OFFSET_PAGE_DELAY: Duration = Duration::from_millis(10);

pub(crate) async fn handle_rest_call(
    state: Arc<HttpState>,
    route: &'static Route,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let (head, body) = request.into_parts();
    let traced = TracedRoute {
        method: route.method.to_string(),
        call: route.call.name.to_owned(),
        traceparent: header_text(&head.headers, "traceparent").map(str::to_owned),
    };
    let exchange = state.authenticate(&head, Some(traced)).await?;
    let key = header_text(&head.headers, "idempotency-key");
    let Some(key) = key.filter(|_| route.takes_idempotency_key()) else {
        return Ok(
            execute_and_report(&state, route, exchange, Request::from_parts(head, body)).await,
        );
    };
    // The key is per user and the digest per login, so the user's other logins can neither repeat the request nor read
    // its reply.
    let key = (exchange.holder.name.clone(), key.to_owned());
    let body = read_body(body, MAX_REQUEST_BYTES).await?;
    let base = header_text(&head.headers, "if-match");
    let summary = format!(
        "{} {} {} {base:?}\n",
        exchange.holder.id, head.method, head.uri
    );
    let all = [summary.as_bytes(), &body].concat();
    if let Some(reply) = state
        .idempotency_cache
        .lookup_or_reserve(&key, &all, state.clock.now())
    {
        exchange.finish(reply.status().as_u16()).await;
        return Ok(reply);
    }
    let (own, request) = (Arc::clone(&state), Request::from_parts(head, body.into()));
    let execution = async move {
        let reply = execute_and_report(&own, route, exchange, request).await;
        own.idempotency_cache.store_reply(&key, reply).await
    };
    let reply = state
        .idempotency_cache
        .spawn_detached_request(execution)
        .await;
    reply.map_err(|_| tonic::Status::internal("the request failed").into())
}

async fn execute_and_report(
    state: &HttpState,
    route: &Route,
    mut exchange: Exchange,
    request: Request,
) -> Response {
    let response = execute_route(state, route, &mut exchange, request)
        .await
        .into_response();
    exchange.finish(response.status().as_u16()).await;
    response
}

async fn execute_route(
    state: &HttpState,
    route: &Route,
    exchange: &mut Exchange,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let (head, body) = request.into_parts();
    let query = head.uri.query().unwrap_or_default();
    let params = QueryParams::parse(route, query).map_err(|why| ProblemDetails::invalid(&why))?;
    let (mut fields, mut node, offset) = (params.fields, params.node, params.offset);
    if route.method != Method::GET {
        fields = read_json_object(body, MAX_REQUEST_BYTES).await?;
    }
    let mut limit = DEFAULT_PAGE_ROWS;
    match route.call.kind {
        RouteKind::Pages | RouteKind::PagesBack => {
            limit = extend_limit_to_page_end(state, offset, &mut fields).await?;
        }
        RouteKind::Conditional => require_base_revision(&head.headers, &mut fields)?,
        RouteKind::ToActive if node.is_none() => {
            node = peer_name_if_active_for_group(exchange, fields.get("group")).await;
        }
        RouteKind::Plain | RouteKind::Tagged | RouteKind::ToActive => {}
    }
    let mut reply = call_route_rpc(exchange, route, node, &fields).await?;
    let tag = reply.get("revision").map(|it| format!("\"{it}\""));
    let tag = tag.unwrap_or_default();
    let more: Option<(HeaderName, String)> = match route.call.kind {
        RouteKind::Plain | RouteKind::ToActive => None,
        RouteKind::Pages | RouteKind::PagesBack => {
            let is_from_end = route.call.kind == RouteKind::PagesBack;
            let has_more =
                truncate_to_page(&mut reply, route.call.list, is_from_end, (offset, limit));
            (has_more && offset + limit <= MAX_OFFSET)
                .then(|| (header::LINK, next_page_link(route, query, offset + limit)))
        }
        RouteKind::Tagged if matches_if_none_match(&head.headers, &tag) => {
            return Ok((StatusCode::NOT_MODIFIED, [(header::ETAG, tag)]).into_response());
        }
        RouteKind::Conditional if reply.get("outcome").is_some_and(|it| it == "stale") => {
            return Err(stale_base_revision_problem(&tag, reply));
        }
        RouteKind::Tagged | RouteKind::Conditional => Some((header::ETAG, tag)),
    };
    Ok((AppendHeaders(more), json_response(&reply)).into_response())
}

/// Returns the page size, and raises the `limit` in `fields` to cover all rows up to the end of the page.
async fn extend_limit_to_page_end(
    state: &HttpState,
    offset: u64,
    fields: &mut Map<String, Value>,
) -> Result<u64, ProblemDetails> {
    let requested = fields
        .get("limit")
        .map_or(Some(DEFAULT_PAGE_ROWS), Value::as_u64)
        .filter(|it| (1..=MAX_PAGE_ROWS).contains(it));
    let limit = requested.ok_or_else(|| {
        ProblemDetails::invalid(&format!("limit must be a number from 1 to {MAX_PAGE_ROWS}"))
    })?;
    if offset + limit > MAX_PAGE_ROWS {
        let _next = state.large_offset_page_throttle.lock().await;
        tokio::time::sleep(LARGE_OFFSET_PAGE_DELAY).await;
    }
    // One extra row shows whether there is another page.
    fields.insert("limit".to_owned(), (offset + limit + 1).into());
    Ok(limit)
}

/// The peer's name if only the peer is active for `group`. Otherwise `None`, and this node handles the request.
async fn peer_name_if_active_for_group(
    exchange: &mut Exchange,
    group: Option<&Value>,
) -> Option<String> {
    let ha = exchange.call("ShowHa", None, &Map::new()).await.ok()?;
    let peer = ha.pointer("/peer/name")?;
    let mut groups = ha.get("groups")?.as_array()?.iter();
    let is_there = match groups.find(|it| it.get("name") == group) {
        Some(group) => group.get("active_on")?.as_array()? == std::slice::from_ref(peer),
        None => ha.get("role")? != "active" && ha.pointer("/peer/role")? == "active",
    };
    peer.as_str().filter(|_| is_there).map(str::to_owned)
}

/// Calls the gRPC method of `route`. A commit whose base revision is unknown or no longer retained fails like a stale
/// one (RFC 9110 §13.1.1).
async fn call_route_rpc(
    exchange: &mut Exchange,
    route: &Route,
    node: Option<String>,
    fields: &Map<String, Value>,
) -> Result<Value, ProblemDetails> {
    let is_commit = route.call.kind == RouteKind::Conditional;
    let reply = exchange.call(route.call.name, node.clone(), fields).await;
    let refusal = match reply {
        Err(it) if is_commit && it.code() == Code::FailedPrecondition => it,
        reply => return Ok(reply?),
    };
    // Checked after the call, so that an authorization error takes precedence.
    require_nonempty_commit(fields)?;
    if let Ok(now) = exchange
        .call("ShowConfigCommitted", node, &Map::new())
        .await
        && let Some(revision) = now.get("revision")
        && Some(revision) != fields.get("base")
    {
        let detail = format!("the configuration is \"{revision}\"; {}", refusal.message());
        let problem = ProblemDetails::new(StatusCode::PRECONDITION_FAILED, "stale", detail);
        return Err(problem);
    }
    Err(refusal.into())
}

fn stale_base_revision_problem(tag: &str, reply: Value) -> ProblemDetails {
    let detail = format!(
        "the configuration is now {tag}: 'reply' lists the newer changes and their conflicts with yours"
    );
    let mut problem = ProblemDetails::new(StatusCode::PRECONDITION_FAILED, "stale", detail);
    problem.node_reply = Some(Box::new(reply));
    problem
}

#[derive(Default)]
struct QueryParams {
    fields: Map<String, Value>,
    node: Option<String>,
    offset: u64,
}

impl QueryParams {
    fn parse(route: &Route, query: &str) -> Result<Self, String> {
        let shape = ops::method_descriptor(route.call.name)
            .map_err(|error| error.message().to_owned())?
            .input();
        let mut requested = Self::default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*name {
                "node" => requested.node = Some(value.into_owned()),
                "offset" if matches!(route.call.kind, RouteKind::Pages | RouteKind::PagesBack) => {
                    let offset = value.parse().ok().filter(|offset| *offset <= MAX_OFFSET);
                    requested.offset = offset.ok_or_else(|| {
                        format!("offset must be a number up to {MAX_OFFSET}: use a narrower filter")
                    })?;
                }
                _ if route.method == Method::GET => {
                    ops::add_query_parameter(&shape, (&name, &value), &mut requested.fields)?;
                }
                _ => {
                    return Err(format!(
                        "'{name}' is not allowed in the URL: send all parameters except 'node' in the body"
                    ));
                }
            }
        }
        Ok(requested)
    }
}

/// Whether `If-None-Match` matches `tag`: in a list, as a weak tag, or by `*` (RFC 9110 §13.1.2).
fn matches_if_none_match(headers: &HeaderMap, tag: &str) -> bool {
    let held = header_text(headers, "if-none-match").into_iter();
    held.flat_map(|list| list.split(','))
        .map(|it| it.trim().trim_start_matches("W/"))
        .any(|it| it == tag || it == "*")
}

fn require_nonempty_commit(fields: &Map<String, Value>) -> Result<(), ProblemDetails> {
    let is_empty = |it: &Value| it.is_null() || it.as_array().is_some_and(Vec::is_empty);
    let is_there = |name: &&str| !fields.get(*name).is_none_or(is_empty);
    let found = ["text", "edits", "rollback"].into_iter().find(is_there);
    found.map(drop).ok_or_else(|| {
        ProblemDetails::invalid("there is nothing to commit: send 'text', 'edits' or 'rollback'")
    })
}

/// Sets a commit's `base` from `If-Match`. A base is required, which prevents lost updates.
fn require_base_revision(
    headers: &HeaderMap,
    fields: &mut Map<String, Value>,
) -> Result<(), ProblemDetails> {
    let in_body = fields.get("base").filter(|base| !base.is_null());
    let Some(tag) = header_text(headers, "if-match") else {
        let detail =
            "the base revision is missing: send the ETag of GET /api/v1/config as If-Match";
        return in_body.map(drop).ok_or_else(|| {
            ProblemDetails::new(StatusCode::PRECONDITION_REQUIRED, "no-base", detail)
        });
    };
    let base = tag.trim_matches('"').parse::<u64>().ok();
    let base = base.filter(|base| in_body.is_none_or(|given| given == base));
    let detail = "If-Match must be the ETag of GET /api/v1/config, and agree with 'base'";
    let base = base.ok_or_else(|| ProblemDetails::invalid(detail))?;
    fields.insert("base".to_owned(), base.into());
    Ok(())
}

/// Reduces the array `list` in `reply` to one page. Returns whether more rows follow.
fn truncate_to_page(
    reply: &mut Value,
    list: &str,
    is_from_end: bool,
    (offset, limit): (u64, u64),
) -> bool {
    let Some(rows) = reply.get_mut(list).and_then(Value::as_array_mut) else {
        return false;
    };
    let [offset, end] = [offset, offset + limit]
        .map(|it| usize::try_from(it).unwrap_or(usize::MAX).min(rows.len()));
    let all = rows.len();
    let page = if is_from_end {
        all - end..all - offset
    } else {
        offset..end
    };
    *rows = rows.drain(page).collect();
    end < all
}

/// The `Link` header value that points to the next page (RFC 8288).
fn next_page_link(route: &Route, query: &str, offset: u64) -> String {
    let others = form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name != "offset");
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(others)
        .append_pair("offset", &offset.to_string())
        .finish();
    format!("<{API_BASE_PATH}{}?{query}>; rel=\"next\"", route.path)
}

/// Reads a body of at most `max_bytes` as a JSON object. An empty body gives an empty object.
pub(crate) async fn read_json_object(
    body: Body,
    max_bytes: usize,
) -> Result<Map<String, Value>, ProblemDetails> {
    let bytes = read_body(body, max_bytes).await?;
    if bytes.is_empty() {
        return Ok(Map::new());
    }
    // Omit the parser's message, which may quote a secret.
    serde_json::from_slice(&bytes).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        let detail = format!("the body is not a JSON object: see line {line}, column {column}");
        ProblemDetails::invalid(&detail)
    })
}

async fn read_body(body: Body, max_bytes: usize) -> Result<Bytes, ProblemDetails> {
    let too_large = || {
        let detail = format!("the request body is limited to {max_bytes} bytes");
        ProblemDetails::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", detail)
    };
    // Check Content-Length first, because reading the body sends "100 Continue".
    if usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX) > max_bytes {
        return Err(too_large());
    }
    let bytes =
        tokio::time::timeout(BODY_READ_TIMEOUT, axum::body::to_bytes(body, max_bytes)).await;
    let bytes = bytes.map_err(|_| {
        let detail = "timed out reading the request body";
        ProblemDetails::new(StatusCode::REQUEST_TIMEOUT, "late", detail)
    })?;
    bytes.map_err(|_| too_large())
}

pub(crate) fn json_response(value: &Value) -> Response {
    let content_type = [(header::CONTENT_TYPE, "application/json")];
    (content_type, value.to_string()).into_response()
}
