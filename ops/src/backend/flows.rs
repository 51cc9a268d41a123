//! The backend of the `Flows` service.

use proto::ops::{
    DeleteSessionsReply, FirewallReply, RecentDropsReply, ServicesReply, SessionRecordsReply,
    TenantsReply, TraceReply,
};

use super::ports::ReplyFuture;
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
    ) -> ReplyFuture<'_, TraceReply>;
    /// The most recent drops.
    fn recent_drops(&self, filter: DropFilter) -> ReplyFuture<'_, RecentDropsReply>;
    /// Services with their hit counts.
    fn services(&self, filter: NameFilter) -> ReplyFuture<'_, ServicesReply>;
    /// The effective policy, with at most `limit` entries in each list.
    fn firewall(&self, limit: usize) -> ReplyFuture<'_, FirewallReply>;
    /// Tenants with their hit counts.
    fn tenants(&self, filter: NameFilter) -> ReplyFuture<'_, TenantsReply>;
    /// The state of the export of session records.
    fn session_records(&self) -> ReplyFuture<'_, SessionRecordsReply>;
    /// Deletes the matching sessions on both nodes.
    fn delete_sessions(&self, filter: SessionFilter) -> ReplyFuture<'_, DeleteSessionsReply>;
}
