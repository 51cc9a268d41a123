//! Builds API errors.

use ops::ApiError;
use raft::ProposeError;

/// Converts a failed proposal to an API error that states whether anything was changed.
pub(crate) fn proposal_error_to_api_error(error: &ProposeError) -> ApiError {
    match error {
        ProposeError::NoLeader { .. } | ProposeError::Frozen { .. } => ApiError::refused(format!(
            "{error}; nothing was changed. See 'tandem show cluster'"
        )),
        ProposeError::Stopped { .. } => ApiError::refused(format!(
            "{error}; nothing was changed. Run the command on the other node"
        )),
        ProposeError::Unknown { .. } => ApiError::OutcomeUnknown {
            reason: error.to_string(),
        },
    }
}

pub(super) fn needs_force_error(reason: &str) -> ApiError {
    let reason = reason.to_owned();
    ApiError::NeedsForce { reason }
}
