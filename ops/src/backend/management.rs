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

use super::ports::Answer;
use crate::query::stats::Selection;

/// Authentication, auditing, alarms and history, as implemented by the node.
pub trait ManagementPort: Send + Sync {
    /// Who the account `uid` is that shows `credentials`. A refusal goes into the audit trail.
    fn admit(&self, uid: u32, credentials: Credentials) -> Answer<'_, Caller>;
    /// Puts on record that `by` has ordered `what`, and why that failed if it did. Never waits.
    fn audit(&self, by: &str, what: &str, failure: Option<&str>);
    /// The same for what takes no right to cause, such as a refusal: of a flood only some are kept.
    fn audit_stray(&self, by: &str, what: &str, failure: Option<&str>) {
        self.audit(by, what, failure);
    }
    /// Has the other `node` answer `call`.
    fn relay(&self, node: String, call: Relayed) -> Answer<'_, RelayedReply>;
    /// The commits that are kept.
    fn config_history(&self) -> Answer<'_, ConfigHistoryReply>;
    /// What makes `new` of `old`; without them the newest, and the one before `new`.
    fn compare(
        &self,
        old: Option<Revision>,
        new: Option<Revision>,
    ) -> Answer<'_, CompareConfigReply>;
    /// Edits and validates a candidate without committing it.
    fn preview(&self, request: PreviewConfigRequest) -> Answer<'_, PreviewConfigReply>;
    /// Describes every setting.
    fn config_schema(&self) -> ConfigSchemaReply;
    /// Ends the trial of the running configuration.
    fn confirm(&self, by: Caller) -> Answer<'_, ConfirmConfigReply>;
    /// The newest configuration that is agreed on.
    fn committed(&self) -> Answer<'_, ConfigReply>;
    /// Those that are `shelved` or not, or the one with this `id`.
    fn alarms(&self, shelved: bool, id: Option<String>) -> Answer<'_, AlarmsReply>;
    /// Notes that `by` has seen these alarms.
    fn acknowledge(
        &self,
        ids: Vec<String>,
        comment: String,
        by: String,
    ) -> Answer<'_, AcknowledgeAlarmsReply>;
    /// The cluster's log.
    fn events(&self, filter: EventFilter) -> Answer<'_, EventsReply>;
    /// The history of figures.
    fn history(&self, query: HistoryQuery) -> Answer<'_, StatsHistoryReply>;
    /// What is kept of it.
    fn retention(&self) -> Answer<'_, RetentionReply>;
    /// The custom reports that are configured.
    fn reports(&self) -> Vec<Report>;
}

/// Selects events from the event log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EventFilter {
    /// Only those about this.
    pub topic: Option<String>,
    /// Only those that are no older.
    pub since: Option<Duration>,
    /// The newest so many.
    pub limit: Option<usize>,
    /// The caller may read what operators did.
    pub with_audit: bool,
}

/// A query for metric history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HistoryQuery {
    /// Of which series.
    pub selection: Selection,
    /// Of which node; `None` for all.
    pub node: Option<String>,
    /// How far back.
    pub since: Duration,
    /// What to make of each series; nobody has checked it yet.
    pub function: Option<String>,
    /// Most points of each.
    pub points: u32,
}

/// A call relayed between nodes.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Relayed {
    pub(crate) caller: Caller,
    pub(crate) path: String,
    pub(crate) body: Vec<u8>,
}

/// The reply body, or a gRPC status code and message.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RelayedReply(pub(crate) Result<Vec<u8>, (i32, String)>);
