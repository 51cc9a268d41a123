//! The caller and the audit record of a call in progress.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::call::Requirement;
use serde_json::Value;
use types::access::Caller;

use super::authorize;
use super::ports::{ApiError, Node};
use super::slot::BackendSlot;

/// The context of an API call in progress: its caller, the node, and its audit details.
#[derive(Clone)]
pub struct CallContext {
    /// The authenticated caller.
    pub caller: Caller,
    pub(crate) node: Arc<dyn Node>,
    pub(crate) backend_slot: BackendSlot,
    /// The call's parameters for the audit log; `None` while the call is not audited.
    pub(crate) audit_details: Arc<Mutex<Option<String>>>,
}

impl CallContext {
    /// Checks that the caller meets `requirement`, in addition to the one that the call declares.
    pub fn require_capability(&self, requirement: Requirement) -> Result<(), ApiError> {
        authorize::check_requirement(requirement, &self.caller)
    }

    /// Marks the call to be written to the audit log when it ends, with these `details` instead of any earlier ones.
    pub fn set_audit_details(&self, details: String) {
        *self.audit_details.lock() = Some(details);
    }

    pub(super) fn set_audit_details_from_request(&self, request: &Value) {
        let fields = request.as_object().into_iter().flatten();
        let set = fields.filter(|(_, value)| !value.is_null() && **value != false && **value != "");
        let set: Vec<_> = set.map(|(name, value)| format!("{name}={value}")).collect();
        self.set_audit_details(set.join(" "));
    }
}
