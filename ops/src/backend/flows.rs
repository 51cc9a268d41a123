//! The backend of the `Flows` service.

use proto::ops::{
    DeleteSessionsReply, FirewallReply, RecentDropsReply, ServicesReply, SessionRecordsReply,
    TenantsReply, TraceReply,
};

use super::ports::Answer;
use crate::query::flows::{DropFilter, NameFilter, TracedFlow};
use crate::query::view::SessionFilter;

/// Flow diagnostics, as implemented by the node.
pub trait FlowsPort: Send + Sync {
    /// Evaluates a flow against the running configuration, or against `candidate` and `edits`.
    fn trace(
        &self,
        flow: TracedFlow,
        candidate: Option<String>,
        edits: Vec<String>,
    ) -> Answer<'_, TraceReply>;
    /// The most recent drops.
    fn recent_drops(&self, filter: DropFilter) -> Answer<'_, RecentDropsReply>;
    /// Services with their hit counts.
    fn services(&self, filter: NameFilter) -> Answer<'_, ServicesReply>;
    /// The effective policy, with at most `limit` entries in each list.
    fn firewall(&self, limit: usize) -> Answer<'_, FirewallReply>;
    /// Tenants with their hit counts.
    fn tenants(&self, filter: NameFilter) -> Answer<'_, TenantsReply>;
    /// The state of the export of session records.
    fn session_records(&self) -> Answer<'_, SessionRecordsReply>;
    /// Deletes the matching sessions on both nodes.
    fn delete_sessions(&self, filter: SessionFilter) -> Answer<'_, DeleteSessionsReply>;
}
