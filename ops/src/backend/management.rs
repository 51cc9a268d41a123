//! The backend of the `Management` service and of calls relayed to the peer.

use std::time::Duration;

use proto::ops::{
    AcknowledgeAlarmsReply, AlarmsReply, CompareConfigReply, ConfigHistoryReply, ConfigReply,
    ConfigSchemaReply, ConfirmConfigReply, EventsReply, PreviewConfigReply, PreviewConfigRequest,
    Report, RetentionReply, StatsHistoryReply,
};
use serde::{Deserialize, Serialize};
use types::Revision;
use types::access::{Caller, Credentials};

use super::ports::ReplyFuture;
use crate::query::stats::Selection;

/// Authentication, auditing, alarms and history, as implemented by the node.
pub trait ManagementPort: Send + Sync {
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
    /// The retained configuration commits.
    fn config_history(&self) -> ReplyFuture<'_, ConfigHistoryReply>;
    /// The changes from revision `old` to `new`. By default, `new` is the latest revision and `old` the one before
    /// `new`.
    fn compare(
        &self,
        old: Option<Revision>,
        new: Option<Revision>,
    ) -> ReplyFuture<'_, CompareConfigReply>;
    /// Edits and validates a candidate without committing it.
    fn preview(&self, request: PreviewConfigRequest) -> ReplyFuture<'_, PreviewConfigReply>;
    /// The schema of all configuration settings.
    fn config_schema(&self) -> ConfigSchemaReply;
    /// Confirms the running configuration, which cancels its automatic rollback.
    fn confirm(&self, by: Caller) -> ReplyFuture<'_, ConfirmConfigReply>;
    /// The latest committed configuration.
    fn committed(&self) -> ReplyFuture<'_, ConfigReply>;
    /// The shelved or the unshelved alarms, as `shelved` selects, or only the alarm with this `id`.
    fn alarms(&self, shelved: bool, id: Option<String>) -> ReplyFuture<'_, AlarmsReply>;
    /// Marks the alarms `ids` as acknowledged by the user `by`.
    fn acknowledge(
        &self,
        ids: Vec<String>,
        comment: String,
        by: String,
    ) -> ReplyFuture<'_, AcknowledgeAlarmsReply>;
    /// The entries of the cluster's event log that match `filter`.
    fn events(&self, filter: EventFilter) -> ReplyFuture<'_, EventsReply>;
    /// The metric history that matches `query`.
    fn history(&self, query: HistoryQuery) -> ReplyFuture<'_, StatsHistoryReply>;
    /// The retention tiers of the metric history, and the metrics that they keep.
    fn retention(&self) -> ReplyFuture<'_, RetentionReply>;
    /// The custom reports that are configured.
    fn reports(&self) -> Vec<Report>;
}

/// Selects events from the event log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EventFilter {
    /// Only events with this topic.
    pub topic: Option<String>,
    /// Only events of at most this age.
    pub since: Option<Duration>,
    /// Maximum number of events; the newest are returned.
    pub limit: Option<usize>,
    /// Whether to include audit events, which the caller must be permitted to read.
    pub with_audit: bool,
}

/// A query for metric history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HistoryQuery {
    /// The series to query.
    pub selection: Selection,
    /// The node whose series to query; `None` for all nodes.
    pub node: Option<String>,
    /// How far back the history should reach.
    pub since: Duration,
    /// The name of the aggregate function to apply to each series. Not validated yet.
    pub function: Option<String>,
    /// Maximum number of points per series.
    pub points: u32,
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
