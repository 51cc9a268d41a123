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
use types::stat::Family;

use super::handler::Handlers;

/// A pending reply. Boxed, so that [`Node`] is dyn compatible.
pub type ReplyFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// The fields common to all replies.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Header {
    /// The node's name.
    pub node: String,
    /// The router's name.
    pub router: String,
    /// The time of the reply, in Unix milliseconds.
    pub unix_ms: u64,
}

impl Header {
    pub(crate) fn stamp(&self) -> ReplyHeader<'_> {
        ReplyHeader {
            node: &self.node,
            router: &self.router,
            unix_ms: self.unix_ms,
        }
    }
}

/// The services of a running node that all calls share.
pub trait Node: Send + Sync + 'static {
    /// The calls that the node answers. The server reports the others as unimplemented.
    fn handlers(node: &Arc<Self>) -> Handlers
    where
        Self: Sized;
    /// The node name, router name and current time to put in a reply.
    fn header(&self) -> Header;
    /// Authenticates the Unix account `uid` with `credentials`. A failure is written to the audit log.
    fn authenticate(&self, uid: u32, credentials: Credentials) -> ReplyFuture<'_, Caller>;
    /// Writes to the audit log that `by` requested `what`, with the reason if it failed. Never blocks.
    fn audit(&self, by: &str, what: &str, failure: Option<&str>);
    /// Like `audit`, for events that need no privilege to cause, such as a denied request. Only some entries of a flood
    /// are kept.
    fn audit_rate_limited(&self, by: &str, what: &str, failure: Option<&str>) {
        self.audit(by, what, failure);
    }
    /// Forwards `call` to the peer `node` and returns its reply.
    fn relay(&self, node: String, call: Relayed) -> ReplyFuture<'_, RelayedReply>;
    /// The current values of all metrics of `family`. The server filters them.
    fn stats(&self, family: Family) -> Vec<Stat>;
    /// The custom reports that are configured.
    fn reports(&self) -> Vec<Report>;
}

/// An API call that one node forwards to its peer, with the authenticated caller.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Relayed {
    pub(crate) caller: Caller,
    pub(crate) path: String,
    pub(crate) body: Vec<u8>,
}

/// The reply body, or a gRPC status code and message.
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
    #[error("the {part} is not running")]
    NotRunning {
        /// The name of the subsystem, such as `control group`.
        part: &'static str,
    },
    /// The subsystem that handles the request did not reply in time.
    #[error("the {part} did not answer within {waited:?}")]
    TimedOut {
        /// The name of the subsystem.
        part: &'static str,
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
        /// The reason, and what to do instead.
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
        /// What happened, and how to check the outcome.
        reason: String,
    },
    /// The request may disrupt traffic or lose changes, so it requires `force`.
    #[error("{reason}")]
    NeedsForce {
        /// The explanation of the risk.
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
