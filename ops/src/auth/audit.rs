//! Caller identity and audit details of a request.
//!
//! The dispatcher attaches the caller and an [`AuditDetails`] to each request. A mutating handler records the
//! parameters; the dispatcher adds the outcome.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use tonic::{Request, Status};
use types::access::Caller;

/// A handler's description of its request, for the audit log.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditDetails(Arc<Mutex<Option<String>>>);

impl AuditDetails {
    pub(crate) fn of<T>(request: &Request<T>) -> Option<Self> {
        request.extensions().get().cloned()
    }

    /// Marks the call as mutating and records its `parameters` for the audit log.
    pub(crate) fn set(&self, parameters: String) {
        *self.0.lock() = Some(parameters);
    }

    pub(crate) fn take(&self) -> Option<String> {
        self.0.lock().take()
    }
}

/// The authenticated caller that the dispatcher attached to `request`.
pub(crate) fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let caller = request.extensions().get().cloned();
    caller.ok_or_else(|| Status::internal("the request has no authenticated caller"))
}

/// Records the parameters of a mutating request for the audit log, and returns the caller's name. The request must
/// contain no secrets.
pub(crate) fn audit_request<T: Serialize>(request: &Request<T>) -> Result<String, Status> {
    if let Some(details) = AuditDetails::of(request) {
        let fields = serde_json::to_value(request.get_ref()).unwrap_or_default();
        let fields = fields.as_object().into_iter().flatten();
        let set = fields.filter(|(_, value)| !value.is_null() && **value != false && **value != "");
        details.set(
            set.map(|(name, value)| format!("{name}={value}"))
                .collect::<Vec<_>>()
                .join(" "),
        );
    }
    caller(request).map(|caller| caller.to_string())
}
