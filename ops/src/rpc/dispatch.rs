//! Authenticates, authorizes and routes each call before its body is decoded, and writes the audit record.

use http_body_util::Full;
use proto::call_metadata::CallMetadata;
use proto::ops::diagnostics_server::DiagnosticsServer;
use proto::ops::flows_server::FlowsServer;
use proto::ops::management_server::ManagementServer;
use proto::ops::members_server::MembersServer;
use proto::ops::operator_server::OperatorServer;
use runtime::trace::{TARGET, TraceContext};
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::transport::server::UdsConnectInfo;
use tonic::{Code, Status};
use tower::ServiceExt as _;
use tracing::Instrument as _;
use tracing::field::Empty;
use types::access::Caller;

use super::error;
use super::members::MembersApi;
use super::operator::{Api, MAX_REQUEST_BYTES};
use super::relay::{self, MAX_REPLY_BYTES, collect_body};
use crate::auth::audit::AuditDetails;
use crate::auth::authorize::Requirement;
use crate::backend::management::{ManagementPort, Relayed, RelayedReply};
use crate::backend::ports::ApiError;
use crate::backend::slot::NodeSlot;

/// Handles a gRPC call received on the Unix socket.
pub(crate) async fn handle_socket_call(slot: NodeSlot, request: Request<Body>) -> Response<Body> {
    authenticate_and_dispatch(&slot, request)
        .await
        .unwrap_or_else(Status::into_http)
}

async fn authenticate_and_dispatch(
    slot: &NodeSlot,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let connection = request.extensions().get::<UdsConnectInfo>();
    let account = connection.and_then(|connection| connection.peer_cred);
    let uid = account
        .ok_or_else(|| Status::permission_denied("cannot read the peer credentials of the socket"))?
        .uid();
    let node = slot.node()?;
    let Some(port) = node.management_port() else {
        return Ok(serve(slot, Caller::administrator(format!("uid {uid}")), request).await);
    };
    let metadata = CallMetadata::of(&MetadataMap::from_headers(request.headers().clone()));
    let caller = port.authenticate(uid, metadata.credentials).await;
    let caller = caller.map_err(|error| error::status(&error))?;
    let span = command_span(&request);
    let response = authorize_and_route(slot, caller, metadata.node, request)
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

fn command_span(request: &Request<Body>) -> tracing::Span {
    // Truncate the method name, which the caller controls.
    let method: String = method(request).chars().take(64).collect();
    let traceparent = request
        .headers()
        .get("traceparent")
        .and_then(|it| it.to_str().ok());
    TraceContext::from_header(traceparent).child(|| {
        tracing::info_span!(
            target: TARGET,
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
    slot: &NodeSlot,
    caller: Caller,
    node: Option<String>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (port, local_name) = (slot.management()?, slot.node()?.header().node);
    Requirement::of(&method(&request))
        .check(&caller)
        .map_err(|error| denied(port, &caller.name, &request, &error))?;
    match node.filter(|node| *node != local_name) {
        None => Ok(serve(slot, caller, request).await),
        Some(other) => {
            relay::forward(
                port,
                other,
                Caller {
                    via: Some(local_name),
                    ..caller
                },
                request,
            )
            .await
        }
    }
}

fn denied(
    port: &dyn ManagementPort,
    by: &str,
    request: &Request<Body>,
    error: &ApiError,
) -> Status {
    port.audit_rate_limited(by, &method(request), Some(&error.to_string()));
    error::status(error)
}

/// Executes an authorized call and writes its audit record.
pub(crate) async fn serve(
    slot: &NodeSlot,
    caller: Caller,
    mut request: Request<Body>,
) -> Response<Body> {
    let mut record = AuditRecord {
        port: slot.node().ok().and_then(|node| node.management_port()),
        by: caller.to_string(),
        method: method(&request),
        details: AuditDetails::default(),
        is_denied: false,
        failure: Some("the caller disconnected before the request completed".to_owned()),
    };
    request.extensions_mut().insert(caller);
    request.extensions_mut().insert(record.details.clone());
    let Ok(response) = routes(slot).oneshot(request).await;
    let status = Status::from_header_map(response.headers());
    if status
        .as_ref()
        .is_some_and(|status| status.code() == Code::PermissionDenied)
    {
        record
            .details
            .set(record.details.take().unwrap_or_default());
        record.is_denied = true;
    }
    record.failure = status.map(|status| status.message().to_owned());
    response
}

fn method(request: &Request<Body>) -> String {
    request
        .uri()
        .path()
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// An audit record, written on drop because a request may take effect after its caller disconnects.
struct AuditRecord<'a> {
    port: Option<&'a dyn ManagementPort>,
    by: String,
    method: String,
    details: AuditDetails,
    is_denied: bool,
    failure: Option<String>,
}

impl Drop for AuditRecord<'_> {
    fn drop(&mut self) {
        if let (Some(port), Some(parameters)) = (self.port, self.details.take()) {
            let what = format!("{} {parameters}", self.method);
            let audit = if self.is_denied {
                ManagementPort::audit_rate_limited
            } else {
                ManagementPort::audit
            };
            audit(port, &self.by, what.trim_end(), self.failure.as_deref());
        }
    }
}

/// The router for all gRPC services. Calls must already be authorized.
fn routes(slot: &NodeSlot) -> Routes {
    let api = || Api { slot: slot.clone() };
    Routes::new(OperatorServer::new(api()).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(FlowsServer::new(api()).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(ManagementServer::new(api()).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(DiagnosticsServer::new(api()))
        .add_service(MembersServer::new(MembersApi { slot: slot.clone() }))
}

impl Relayed {
    /// Executes the call locally. The relaying node has already authorized the caller.
    pub async fn execute(self, slot: &NodeSlot) -> RelayedReply {
        let answered = async {
            let request = Request::post(self.path).header("content-type", "application/grpc");
            let request = request.body(Body::new(Full::new(Bytes::from(self.body))));
            let request = request.map_err(|error| error::invalid(&error))?;
            let response = serve(slot, self.caller, request).await;
            match Status::from_header_map(response.headers()) {
                Some(status) => Err(status),
                None => collect_body(response.into_body(), MAX_REPLY_BYTES).await,
            }
        };
        RelayedReply(
            answered
                .await
                .map_err(|status| (status.code().into(), status.message().to_owned())),
        )
    }
}
