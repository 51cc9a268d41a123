//! Errors as problem details (RFC 9457).

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tonic::{Code, Status};

#[derive(Debug)]
pub(crate) struct ProblemDetails {
    status: StatusCode,
    /// The stable error name at the end of the problem's `type` URN.
    kind: &'static str,
    detail: String,
    /// The node's full reply, if it has details beyond the message.
    pub(crate) node_reply: Option<Box<Value>>,
    pub(crate) retry_after_s: Option<u64>,
}

impl ProblemDetails {
    pub(crate) fn new(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Self {
        Self {
            status,
            kind,
            detail: detail.into(),
            node_reply: None,
            retry_after_s: None,
        }
    }

    pub(crate) fn invalid(detail: &str) -> Self {
        ops::invalid_argument(&detail).into()
    }

    pub(crate) fn rate_limited(detail: &str) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "rate", detail)
    }

    pub(crate) fn not_found(detail: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", detail)
    }
}

impl From<Status> for ProblemDetails {
    fn from(grpc_status: Status) -> Self {
        let (status, kind) = match grpc_status.code() {
            Code::InvalidArgument => (StatusCode::BAD_REQUEST, "invalid"),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            Code::PermissionDenied => (StatusCode::FORBIDDEN, "forbidden"),
            Code::NotFound | Code::Unimplemented => (StatusCode::NOT_FOUND, "not-found"),
            Code::FailedPrecondition | Code::AlreadyExists => (StatusCode::CONFLICT, "refused"),
            Code::Aborted => (StatusCode::CONFLICT, "needs-force"),
            Code::OutOfRange | Code::ResourceExhausted => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too-large")
            }
            Code::Unavailable | Code::Cancelled => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Code::DeadlineExceeded => (StatusCode::GATEWAY_TIMEOUT, "late"),
            Code::Unknown => (StatusCode::GATEWAY_TIMEOUT, "outcome-unknown"),
            Code::Ok | Code::Internal | Code::DataLoss => {
                (StatusCode::INTERNAL_SERVER_ERROR, "internal")
            }
        };
        Self::new(status, kind, grpc_status.message())
    }
}

impl IntoResponse for ProblemDetails {
    fn into_response(self) -> Response {
        let body = json!({
            "type": format!("urn:tandem:problem:{}", self.kind), "title": self.status.canonical_reason(),
            "status": self.status.as_u16(), "detail": self.detail, "reply": self.node_reply,
        });
        let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
        let mut response = (self.status, content_type, body.to_string()).into_response();
        let headers = response.headers_mut();
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(seconds) = self.retry_after_s {
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}
