//! Authenticates, authorizes and routes each call before its body is decoded, and writes the audit record.

use http_body_util::Full;
use proto::badge::CallMetadata;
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
use super::operator::{Api, LARGEST_REQUEST};
use super::relay::{self, LARGEST_REPLY, whole};
use crate::auth::audit::AuditDetails;
use crate::auth::authorize::Requirement;
use crate::backend::management::{ManagementPort, Relayed, RelayedReply};
use crate::backend::ports::ApiError;
use crate::backend::slot::NodeSlot;

/// Answers a call that has come by the socket.
pub(crate) async fn pass(place: NodeSlot, request: Request<Body>) -> Response<Body> {
    admit(&place, request)
        .await
        .unwrap_or_else(Status::into_http)
}

async fn admit(place: &NodeSlot, request: Request<Body>) -> Result<Response<Body>, Status> {
    let connection = request.extensions().get::<UdsConnectInfo>();
    let account = connection.and_then(|connection| connection.peer_cred);
    let uid = account
        .ok_or_else(|| Status::permission_denied("cannot read the peer credentials of the socket"))?
        .uid();
    let node = place.node()?;
    let Some(port) = node.management_port() else {
        return Ok(serve(place, Caller::administrator(format!("uid {uid}")), request).await);
    };
    let badge = CallMetadata::of(&MetadataMap::from_headers(request.headers().clone()));
    let caller = port.admit(uid, badge.credentials).await;
    let caller = caller.map_err(|error| error::status(&error))?;
    let span = command_span(&request);
    let response = follow(place, caller, badge.node, request)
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
    // The caller chooses the name.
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

/// Answers the call of somebody who was let in, if they may make it: here, or at `node`.
pub(crate) async fn follow(
    place: &NodeSlot,
    caller: Caller,
    node: Option<String>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (port, here) = (place.management()?, place.node()?.header().node);
    Requirement::of(&method(&request))
        .check(&caller)
        .map_err(|error| denied(port, &caller.name, &request, &error))?;
    match node.filter(|node| *node != here) {
        None => Ok(serve(place, caller, request).await),
        Some(other) => {
            relay::forward(
                port,
                other,
                Caller {
                    via: Some(here),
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
    port.audit_stray(by, &method(request), Some(&error.to_string()));
    error::status(error)
}

/// Answers a call of somebody who may make it.
pub(crate) async fn serve(
    place: &NodeSlot,
    caller: Caller,
    mut request: Request<Body>,
) -> Response<Body> {
    let mut record = Record {
        port: place.node().ok().and_then(|node| node.management_port()),
        by: caller.to_string(),
        method: method(&request),
        trail: AuditDetails::default(),
        is_denied: false,
        failure: Some("the caller disconnected before the request completed".to_owned()),
    };
    request.extensions_mut().insert(caller);
    request.extensions_mut().insert(record.trail.clone());
    let Ok(response) = routes(place).oneshot(request).await;
    let status = Status::from_header_map(response.headers());
    if status
        .as_ref()
        .is_some_and(|status| status.code() == Code::PermissionDenied)
    {
        record.trail.tell(record.trail.take().unwrap_or_default());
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
struct Record<'a> {
    port: Option<&'a dyn ManagementPort>,
    by: String,
    method: String,
    trail: AuditDetails,
    is_denied: bool,
    failure: Option<String>,
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        if let (Some(port), Some(particulars)) = (self.port, self.trail.take()) {
            let what = format!("{} {particulars}", self.method);
            let audit = if self.is_denied {
                ManagementPort::audit_stray
            } else {
                ManagementPort::audit
            };
            audit(port, &self.by, what.trim_end(), self.failure.as_deref());
        }
    }
}

/// All services, for calls that are authorized.
fn routes(place: &NodeSlot) -> Routes {
    let api = || Api {
        place: place.clone(),
    };
    Routes::new(OperatorServer::new(api()).max_decoding_message_size(LARGEST_REQUEST))
        .add_service(FlowsServer::new(api()).max_decoding_message_size(LARGEST_REQUEST))
        .add_service(ManagementServer::new(api()).max_decoding_message_size(LARGEST_REQUEST))
        .add_service(DiagnosticsServer::new(api()))
        .add_service(MembersServer::new(MembersApi {
            place: place.clone(),
        }))
}

impl Relayed {
    /// Executes the call locally. The relaying node has already authorized the caller.
    pub async fn answer(self, place: &NodeSlot) -> RelayedReply {
        let answered = async {
            let request = Request::post(self.path).header("content-type", "application/grpc");
            let request = request.body(Body::new(Full::new(Bytes::from(self.body))));
            let request = request.map_err(|error| error::invalid(&error))?;
            let response = serve(place, self.caller, request).await;
            match Status::from_header_map(response.headers()) {
                Some(status) => Err(status),
                None => whole(response.into_body(), LARGEST_REPLY).await,
            }
        };
        RelayedReply(
            answered
                .await
                .map_err(|status| (status.code().into(), status.message().to_owned())),
        )
    }
}
