//! The actors that produce the service report, alarms, events and the metric history.
//!
//! ```text
//! NodeView, audit, peer's journal ──► journal task ──► snapshot ──► operators, peer
//!                                                         ▼
//! NodeView, peer's metrics ─────────► recorder ──► writer (thread "archive") ──► disk
//! ```
//!
//! No actor waits for a quorum, and only the writer waits for the disk. Forwarding waits for none of them.

mod commits;
mod conditions;
mod journal;
mod peer_losses;
mod recorder;
mod services;
mod shared_links;
mod state_changes;

use std::path::PathBuf;

use runtime::Subsystem;

use crate::records::{MonitoringStoreChannels, MonitoringStores};
use crate::status::NodeView;

#[derive(Clone)]
pub(crate) struct MonitoringContext {
    pub(crate) view: NodeView,
    pub(crate) stores: MonitoringStores,
}

pub(crate) fn start(
    ctx: &MonitoringContext,
    ends: MonitoringStoreChannels,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let services = services::ServiceMonitor::new(ctx.view.clone());
    subsystem.spawn_actor("service report", ctx.view.clock, services);
    recorder::start(ctx, ends, directory, subsystem)
}
