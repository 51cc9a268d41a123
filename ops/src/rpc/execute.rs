//! Runs an authorized call's handler with a timeout, and writes the audit record.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use proto::call::{CallSpec, RawCodec};
use tonic::body::Body;
use tonic::codegen::Bytes;
use tonic::codegen::http::{Request, Response};
use tonic::server::{Grpc, UnaryService};
use tonic::{Code, Status};
use types::access::Caller;

use super::{MAX_REQUEST_BYTES, error};
use crate::backend::context::CallContext;
use crate::backend::handler::ErasedHandler;
use crate::backend::ports::ApiError;
use crate::backend::slot::BackendSlot;

/// Timeout in seconds for an API call that declares none. It is short, so that calls do not pile up behind a stuck
/// subsystem.
const DEFAULT_CALL_TIMEOUT_S: u32 = 5;

pub(super) async fn execute_call(
    slot: &BackendSlot,
    caller: Caller,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let installed = slot.backend()?;
    let endpoint = installed.handlers.find(request.uri().path());
    let endpoint = endpoint.ok_or_else(|| Status::unimplemented(""))?;
    let call = CallContext {
        caller,
        node: Arc::clone(&installed.node),
        backend_slot: slot.clone(),
        audit_details: Arc::default(),
    };
    let disconnected = "the caller disconnected before the request completed";
    let mut record = AuditRecord {
        call: call.clone(),
        method: endpoint.spec().name,
        failure: Some(Status::cancelled(disconnected)),
    };
    let mut server = Grpc::new(RawCodec).max_decoding_message_size(MAX_REQUEST_BYTES);
    let service = UnaryCallService { endpoint, call };
    let response = server.unary(service, request).await;
    record.failure = Status::from_header_map(response.headers());
    if record.write() {
        installed.node.flush_audit_log().await;
    }
    Ok(response)
}

struct UnaryCallService {
    endpoint: Arc<dyn ErasedHandler>,
    call: CallContext,
}

impl UnaryService<Bytes> for UnaryCallService {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<tonic::Response<Bytes>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (endpoint, call) = (Arc::clone(&self.endpoint), self.call.clone());
        Box::pin(async move {
            let pending = endpoint.start_call(request.into_inner(), &call);
            let pending = pending.map_err(|error| Status::internal(error.to_string()))?;
            let spec = endpoint.spec();
            let seconds = spec.outcome_timeout_s.or(spec.timeout_s);
            let timeout = Duration::from_secs(seconds.unwrap_or(DEFAULT_CALL_TIMEOUT_S).into());
            let reply = tokio::time::timeout(timeout, pending).await;
            let reply = reply.unwrap_or_else(|_| Err(timeout_error(spec, timeout)));
            let reply = reply.map_err(|error| error::to_grpc_status(&error))?;
            Ok(tonic::Response::new(reply.into()))
        })
    }
}

fn timeout_error(spec: &CallSpec, waited: Duration) -> ApiError {
    let (subsystem, missing) = match spec.service {
        "Members" => ("cluster", "answer"),
        _ => ("node", "report the outcome"),
    };
    if spec.outcome_timeout_s.is_none() {
        return ApiError::TimedOut { subsystem, waited };
    }
    let reason = format!("the {subsystem} did not {missing} within {waited:?}");
    ApiError::OutcomeUnknown { reason }
}

/// An audit record. It is also written on drop, because a request may take effect after its caller disconnects.
struct AuditRecord {
    call: CallContext,
    method: &'static str,
    failure: Option<Status>,
}

impl AuditRecord {
    /// Writes the record if the call is audited or was denied, and returns whether it is. A second call does nothing.
    fn write(&mut self) -> bool {
        let (details, failure) = (self.call.audit_details.lock().take(), self.failure.take());
        let failure = failure.as_ref();
        let is_denied = failure.is_some_and(|it| it.code() == Code::PermissionDenied);
        let Some(details) = details.or_else(|| is_denied.then(String::new)) else {
            return false;
        };
        let (node, by) = (&self.call.node, self.call.caller.to_string());
        let what = format!("{} {details}", self.method);
        let failure = failure.map(Status::message);
        if is_denied {
            node.audit_rate_limited(&by, what.trim_end(), failure);
        } else {
            node.write_audit_log(&by, what.trim_end(), failure);
        }
        true
    }
}

impl Drop for AuditRecord {
    fn drop(&mut self) {
        self.write();
    }
}
