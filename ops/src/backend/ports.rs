//! The [`Node`] trait and the API's error type.

use std::fmt::Display;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use proto::ReplyHeader;
use proto::ops::{Report, Stat};
use serde::{Deserialize, Serialize};
use types::access::{Caller, Credentials};
use types::stat::MetricFamily;

use super::handler::Handlers;

/// A pending reply. Boxed, so that [`Node`] is dyn compatible.
pub type ReplyFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// The fields common to all replies.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ReplyMetadata {
    /// The node's name.
    pub node_name: String,
    /// The router's name.
    pub router: String,
    /// The time of the reply, in Unix milliseconds.
    pub unix_ms: u64,
}

impl ReplyMetadata {
    pub(crate) fn to_reply_header(&self) -> ReplyHeader<'_> {
        ReplyHeader {
            node: &self.node_name,
            router: &self.router,
            unix_ms: self.unix_ms,
        }
    }
}

/// The services of a running node that all calls share.
pub trait Node: Send + Sync + 'static {
    /// The handlers of the API calls that the node implements. The server reports other calls as unimplemented.
    fn handlers(node: &Arc<Self>) -> Handlers
    where
        Self: Sized;
    /// The node name, router name and current time to put in a reply.
    fn reply_metadata(&self) -> ReplyMetadata;
    /// Authenticates the Unix account `uid` with `credentials`. A failure is written to the audit log.
    fn authenticate(&self, uid: u32, credentials: Credentials) -> ReplyFuture<'_, Caller>;
    /// Writes to the audit log that the user `by` requested the action `what`, with the reason if it failed. Never
    /// blocks.
    fn write_audit_log(&self, by: &str, what: &str, failure: Option<&str>);
    /// Writes a rate-limited audit log entry, for events that need no privilege to cause, such as a denied request.
    fn audit_rate_limited(&self, by: &str, what: &str, failure: Option<&str>) {
        self.write_audit_log(by, what, failure);
    }
    /// Waits until the audit entries that were written so far survive a failure of the node. The wait is bounded.
    fn flush_audit_log(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
    /// Forwards `call` to the peer `node` and returns its reply.
    fn relay_call_to_peer(&self, node: String, call: RelayedCall) -> ReplyFuture<'_, RelayedReply>;
    /// The current values of all metrics of `family`. The server filters them.
    fn stats(&self, family: MetricFamily) -> Vec<Stat>;
    /// The custom reports that are configured.
    fn custom_metric_reports(&self) -> Vec<Report>;
}

/// An API call that one node forwards to its peer, with the authenticated caller.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RelayedCall {
    pub(crate) caller: Caller,
    pub(crate) path: String,
    pub(crate) body: Vec<u8>,
}

/// The peer's reply to a relayed API call: the reply body, or a gRPC status code and message.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RelayedReply(pub(crate) Result<Vec<u8>, (i32, String)>);

/// Why the node failed or refused a request.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ApiError {
    /// The request is malformed.
    #[error("{reason}")]
    Invalid {
        /// The faulty field, and what it must be.
        reason: String,
    },
    /// The subsystem that handles the request has stopped or was never started.
    #[error("the {subsystem} is not running")]
    NotRunning {
        /// The name of the subsystem, such as `control group`.
        subsystem: &'static str,
    },
    /// The subsystem that handles the request did not reply in time.
    #[error("the {subsystem} did not answer within {waited:?}")]
    TimedOut {
        /// The name of the subsystem.
        subsystem: &'static str,
        /// The timeout that expired.
        waited: Duration,
    },
    /// The requested data does not exist on this node yet.
    #[error("there is no {missing} on this node yet")]
    NotYetAvailable {
        /// The name of the missing data, such as `committed configuration`.
        missing: &'static str,
    },
    /// The node rejected the request.
    #[error("{reason}")]
    Refused {
        /// The reason for the rejection, and what the operator can do instead.
        reason: String,
    },
    /// Authentication or authorization failed.
    #[error("{reason}")]
    Denied {
        /// The reason for the denial.
        reason: String,
    },
    /// The request was attempted, and may have taken effect or may still do so.
    #[error("{reason}")]
    OutcomeUnknown {
        /// A description of the attempt, and of how to check its outcome.
        reason: String,
    },
    /// The request may disrupt traffic or lose changes, so it requires `force`.
    #[error("{reason}")]
    NeedsForce {
        /// The explanation of why the request may disrupt traffic or lose changes.
        reason: String,
    },
}

impl ApiError {
    /// An [`ApiError::Invalid`] for this `reason`.
    pub fn invalid(reason: impl Display) -> Self {
        let reason = reason.to_string();
        Self::Invalid { reason }
    }

    /// An [`ApiError::Refused`] for this `reason`.
    pub fn refused(reason: impl Display) -> Self {
        let reason = reason.to_string();
        Self::Refused { reason }
    }
}
