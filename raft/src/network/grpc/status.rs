//! Converts between transport failures and gRPC status codes.

use tonic::{Code, Status};

use crate::protocol::transport::RpcFailure;

pub(crate) fn to_status(failure: RpcFailure) -> Status {
    match failure {
        RpcFailure::Refused(reason) => Status::failed_precondition(reason),
        RpcFailure::Invalid(reason) => Status::invalid_argument(reason),
        RpcFailure::Unauthenticated(reason) => Status::unauthenticated(reason),
        RpcFailure::TimedOut(reason) => Status::deadline_exceeded(reason),
        // `Unavailable` is reserved for requests that were never sent, so a server must not return it.
        RpcFailure::NotSent(reason) | RpcFailure::Broken(reason) => Status::aborted(reason),
    }
}

pub(crate) fn from_status(status: &Status) -> RpcFailure {
    let reason = status.message().to_owned();
    match status.code() {
        Code::Unavailable => RpcFailure::NotSent(reason),
        Code::FailedPrecondition => RpcFailure::Refused(reason),
        Code::InvalidArgument => RpcFailure::Invalid(reason),
        Code::Unauthenticated => RpcFailure::Unauthenticated(reason),
        Code::DeadlineExceeded => RpcFailure::TimedOut(reason),
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss => RpcFailure::Broken(format!("{}: {reason}", status.code())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_peer_rpc_is_distinguished_from_a_broken_connection() {
        // This is the exact text that released versions send.
        let ignored = to_status(RpcFailure::Broken("it gave no answer".to_owned()));
        assert!(from_status(&ignored).was_ignored_by_peer());
        assert!(!from_status(&Status::unknown("transport error")).was_ignored_by_peer());
    }
}
