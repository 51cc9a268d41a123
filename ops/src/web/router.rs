//! The HTTP router: origin and rate checks for every request, and the login, logout, ticket and Prometheus endpoints.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, get, on, post};
use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

use super::assets;
use super::context::ServerContext;
use super::problem::ProblemDetails;
use super::rest::handler::{self, json_response};
use super::rest::openapi::openapi_document;
use super::rest::routes::{API_BASE_PATH, ROUTES};
use super::state::{HttpState, client_address, header_text};
use super::ws::{driver, socket};

const WEBSOCKET_TICKET_TTL: Duration = Duration::from_secs(30);
const MAX_UNUSED_WEBSOCKET_TICKETS: usize = 4_096;
/// Rate limit on logins per address. Checking a password takes tens of milliseconds of CPU time.
const MAX_LOGINS_PER_SECOND_PER_IP: u32 = 2;

pub(super) fn build_router(context: &Arc<ServerContext>) -> Router {
    let state = Arc::new(HttpState::new(context));
    let mut router = Router::new();
    for route in &*ROUTES {
        if let Ok(method) = MethodFilter::try_from(route.method.clone()) {
            let answer =
                move |State(state), request| handler::handle_rest_call(state, route, request);
            router = router.route(&[API_BASE_PATH, route.path].concat(), on(method, answer));
        }
    }
    let openapi = async || json_response(openapi_document());
    let checks = from_fn_with_state(Arc::clone(&state), check_origin_and_rate);
    router
        .route("/api/v1/openapi.json", get(openapi))
        .route("/api/v1/login", post(handle_login))
        .route("/api/v1/logout", post(handle_logout))
        .route("/api/v1/ws/ticket", post(issue_ws_ticket))
        .route("/api/v1/ws", get(socket::upgrade_to_websocket))
        .route("/tandem.crt", get(serve_trust_anchors))
        .route("/metrics", get(serve_prometheus))
        .method_not_allowed_fallback(async || {
            let detail = "method not allowed for this path: see the Allow header";
            ProblemDetails::new(StatusCode::METHOD_NOT_ALLOWED, "method", detail)
        })
        .fallback(assets::serve_asset)
        .layer(checks)
        .with_state(state)
}

/// Middleware that enforces the allowed origins and the rate limit, and adds the CORS and security headers.
async fn check_origin_and_rate(
    State(state): State<Arc<HttpState>>,
    request: Request,
    next: Next,
) -> Response {
    let settings = state.context.settings();
    let host = header_text(request.headers(), "host").unwrap_or_default();
    let own = format!("https://{host}");
    let origin = header_text(request.headers(), "origin")
        .map(|origin| origin == own || settings.allowed_origins.iter().any(|it| it == origin));
    let allowed = request.headers().get(header::ORIGIN);
    let allowed = allowed.filter(|_| origin == Some(true)).cloned();
    let factor = if assets::is_ui_file(request.uri().path()) {
        assets::ASSET_RATE_LIMIT_MULTIPLIER
    } else {
        1
    };
    let per_second = settings.max_requests_per_second * factor;
    let admitted = state.check_rate_limit(client_address(&request), false, per_second);
    let mut response = match (origin, admitted) {
        (Some(false), _) => {
            let detail = "origin not allowed: see 'system api allowed-origin'";
            ProblemDetails::new(StatusCode::FORBIDDEN, "origin", detail).into_response()
        }
        (_, Err(problem)) => problem.into_response(),
        (Some(true), Ok(())) if request.method() == Method::OPTIONS => {
            CORS_PREFLIGHT_RESPONSE.into_response()
        }
        (Some(true) | None, Ok(())) => next.run(request).await,
    };
    let headers = response.headers_mut();
    headers.extend(allowed.map(|origin| (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
    let exposed = "etag, link, retry-after";
    for (name, value) in [
        (header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

const CORS_PREFLIGHT_RESPONSE: (StatusCode, [(&str, &str); 3]) = (
    StatusCode::NO_CONTENT,
    [
        ("access-control-allow-methods", "GET, POST, PUT, PATCH"),
        (
            "access-control-allow-headers",
            "authorization, content-type, idempotency-key, if-match, if-none-match, traceparent",
        ),
        ("access-control-max-age", "600"),
    ],
);

async fn handle_login(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let (address, port) = (client_address(&request), &state.context.node_services);
    state.check_rate_limit(address, true, MAX_LOGINS_PER_SECOND_PER_IP)?;
    let fields = handler::read_json_object(request.into_body(), 4 << 10).await?;
    let [Some(user), Some(password)] = ["user", "password"]
        .map(|name| fields.get(name).and_then(Value::as_str).map(str::to_owned))
    else {
        return Err(ProblemDetails::invalid("user and password must be strings"));
    };
    let token = port.login(user, password, address).await;
    let token = token.map_err(|why| {
        ProblemDetails::new(StatusCode::UNAUTHORIZED, "unauthenticated", why.to_string())
    })?;
    let holder = port.authenticate_bearer(&token).ok_or_else(|| {
        let detail = "the password has just been changed";
        ProblemDetails::new(StatusCode::CONFLICT, "refused", detail)
    })?;
    let expires = holder.expires_unix_s.map(|seconds| seconds * 1_000);
    let reply = json!({ "token": token, "expires_unix_ms": expires });
    Ok(json_response(&reply))
}

async fn handle_logout(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let (client, address) = (
        state.authenticate_client(&request)?,
        client_address(&request),
    );
    let ended = state.context.node_services.logout(client, address).await;
    ended.map_err(|why| crate::rpc::error::to_grpc_status(&why))?;
    Ok(json_response(&json!({})))
}

async fn issue_ws_ticket(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let holder = state.authenticate_client(&request)?;
    let now = state.context.clock.now();
    let mut tickets = state.unused_websocket_tickets.lock();
    tickets.retain(|_, (_, end)| now < *end);
    let ticket = driver::random_secret()
        .filter(|_| tickets.len() < MAX_UNUSED_WEBSOCKET_TICKETS)
        .map(|random| BASE64URL_NOPAD.encode(&random));
    let ticket = ticket
        .ok_or_else(|| ProblemDetails::rate_limited("too many unused tickets: try again later"))?;
    tickets.insert(ticket.clone(), (holder.id, now + WEBSOCKET_TICKET_TTL));
    let reply = json!({ "ticket": ticket, "ttl_seconds": WEBSOCKET_TICKET_TTL.as_secs() });
    Ok(json_response(&reply))
}

/// Needs no login, because a client must trust the server before it sends a password.
async fn serve_trust_anchors(
    State(state): State<Arc<HttpState>>,
) -> Result<Response, ProblemDetails> {
    let status = state.context.certificates.status.get();
    let pem = Option::as_ref(&status)
        .map(super::CertificateStatus::trust_pem)
        .filter(|it| !it.is_empty());
    let pem = pem.ok_or_else(|| {
        ProblemDetails::not_found("this node serves the operator's certificate: trust its issuer")
    })?;
    Ok(([(header::CONTENT_TYPE, "application/x-x509-ca-cert")], pem).into_response())
}

async fn serve_prometheus(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    state.authenticate_client(&request)?;
    if !state.context.settings().prometheus_enabled {
        let detail = "the Prometheus endpoint is disabled: set 'system api prometheus true'";
        return Err(ProblemDetails::not_found(detail));
    }
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    let headers = [(header::CONTENT_TYPE, content_type)];
    Ok((headers, state.context.node_services.prometheus_text()).into_response())
}
