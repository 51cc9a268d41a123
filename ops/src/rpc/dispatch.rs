//! Authenticates, authorizes and routes each call before its body is decoded.

use proto::call_metadata::CallMetadata;
use runtime::trace::{EXPORTED_SPAN_TARGET, TraceContext};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataMap;
use tonic::transport::server::UdsConnectInfo;
use tonic::{Code, Status};
use tracing::Instrument as _;
use tracing::field::Empty;
use types::access::Caller;

use super::execute::execute_call;
use super::{error, relay};
use crate::backend::authorize;
use crate::backend::slot::BackendSlot;

pub(crate) async fn handle_socket_call(
    slot: BackendSlot,
    request: Request<Body>,
) -> Response<Body> {
    let response = authenticate_and_dispatch(&slot, request).await;
    response.unwrap_or_else(Status::into_http)
}

async fn authenticate_and_dispatch(
    slot: &BackendSlot,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let connection = request.extensions().get::<UdsConnectInfo>();
    let account = connection.and_then(|connection| connection.peer_cred);
    let uid = account
        .ok_or_else(|| Status::permission_denied("cannot read the peer credentials of the socket"))?
        .uid();
    let node = &slot.backend()?.node;
    let metadata = CallMetadata::from_grpc(&MetadataMap::from_headers(request.headers().clone()));
    let caller = node.authenticate(uid, metadata.credentials).await;
    let caller = caller.map_err(|error| error::to_grpc_status(&error))?;
    let span = tracing_span_for_call(&request);
    let response = authorize_and_route(slot, caller, metadata.target_node, request)
        .instrument(span.clone())
        .await
        .unwrap_or_else(Status::into_http);
    let outcome = Status::from_header_map(response.headers()).map_or(Code::Ok, |it| it.code());
    span.record("rpc.grpc.status_code", i32::from(outcome));
    if outcome != Code::Ok {
        span.record("otel.status_code", "error");
    }
    Ok(response)
}

fn tracing_span_for_call(request: &Request<Body>) -> tracing::Span {
    // Truncate the method name, which the caller controls.
    let method: String = grpc_method_name(request).chars().take(64).collect();
    let header = request.headers().get("traceparent");
    let traceparent = header.and_then(|it| it.to_str().ok());
    TraceContext::from_header(traceparent).create_child_span(|| {
        tracing::info_span!(
            target: EXPORTED_SPAN_TARGET,
            "cli.command",
            otel.kind = "server",
            otel.status_code = Empty,
            rpc.method = method,
            rpc.grpc.status_code = Empty,
        )
    })
}

/// Authorizes the call of an authenticated `caller`, then executes it locally or relays it to `node`.
pub(crate) async fn authorize_and_route(
    slot: &BackendSlot,
    caller: Caller,
    node: Option<String>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (local, method) = (&slot.backend()?.node, grpc_method_name(&request));
    if let Err(denial) = authorize::check_requirement(authorize::requirement_of(method), &caller) {
        local.audit_rate_limited(&caller.name, method, Some(&denial.to_string()));
        local.flush_audit_log().await;
        return Err(error::to_grpc_status(&denial));
    }
    let local_name = local.reply_metadata().node_name;
    let Some(peer) = node.filter(|node| *node != local_name) else {
        return execute_call(slot, caller, request).await;
    };
    let via = Some(local_name);
    relay::forward_to_peer(local.as_ref(), peer, Caller { via, ..caller }, request).await
}

fn grpc_method_name(request: &Request<Body>) -> &str {
    request.uri().path().rsplit('/').next().unwrap_or_default()
}
