//! The HTTP router: origin and rate checks for every request, and the endpoints of the certificate and of Prometheus.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, get, on, post};
use ops::web::API_BASE_PATH;
use ops::web::link::Step;

use crate::problem::ProblemDetails;
use crate::rest::handler::{self, json_response};
use crate::rest::openapi::openapi_document;
use crate::rest::routes::ROUTES;
use crate::state::{HttpState, client_address, header_text};
use crate::{assets, login, socket};

pub(crate) fn build_router(state: &Arc<HttpState>) -> Router {
    let mut router = Router::new();
    for route in &*ROUTES {
        if let Ok(method) = MethodFilter::try_from(route.method.clone()) {
            let answer =
                move |State(state), request| handler::handle_rest_call(state, route, request);
            router = router.route(&[API_BASE_PATH, route.path].concat(), on(method, answer));
        }
    }
    let openapi = async || json_response(openapi_document());
    let checks = from_fn_with_state(Arc::clone(state), check_origin_and_rate);
    router
        .route("/api/v1/openapi.json", get(openapi))
        .route("/api/v1/login", post(login::log_in))
        .route("/api/v1/login/methods", get(login::list_methods))
        .route("/api/v1/login/openid/start", post(login::start_openid))
        .route("/api/v1/login/openid", post(login::finish_openid))
        .route("/api/v1/logout", post(login::log_out))
        .route("/api/v1/ws/ticket", post(login::issue_websocket_ticket))
        .route("/api/v1/ws", get(socket::upgrade_to_websocket))
        .route("/tandem.crt", get(serve_trust_anchors))
        .route("/metrics", get(serve_prometheus))
        .method_not_allowed_fallback(async || {
            let detail = "method not allowed for this path: see the Allow header";
            ProblemDetails::new(StatusCode::METHOD_NOT_ALLOWED, "method", detail)
        })
        .fallback(assets::serve_asset)
        .layer(checks)
        .with_state(Arc::clone(state))
}

/// Middleware that enforces the allowed origins and the rate limit, and adds the CORS and security headers.
async fn check_origin_and_rate(
    State(state): State<Arc<HttpState>>,
    request: Request,
    next: Next,
) -> Response {
    let settings = state.settings.get();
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
    let admitted = state.check_rate_limit(client_address(request.extensions()), false, per_second);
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

/// Needs no login, because a client must trust the server before it sends a password.
async fn serve_trust_anchors(
    State(state): State<Arc<HttpState>>,
) -> Result<Response, ProblemDetails> {
    let pem = Some(state.settings.get().trust_pem.clone()).filter(|it| !it.is_empty());
    let pem = pem.ok_or_else(|| {
        ProblemDetails::not_found("this node serves the operator's certificate: trust its issuer")
    })?;
    Ok(([(header::CONTENT_TYPE, "application/x-x509-ca-cert")], pem).into_response())
}

async fn serve_prometheus(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let mut exchange = state.authenticate(&request.into_parts().0, None).await?;
    let headers = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    Ok((headers, exchange.step(Step::Metrics).await?).into_response())
}
