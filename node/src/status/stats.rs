//! Reads the registry's metrics by family. A value that a `show` command also prints is taken from its reply,
//! so the two cannot disagree.

use std::sync::Arc;

use alarms::AlarmDefinition;
use context::format::{count_to_f64, millis};
use context::stats::{bool_value, count_value, labeled_stats, new_stat, size_value};
use proto::ops::{HaConsequence, Interface, Stat, VirtualRouter};
use raft::{GroupStatus, RaftStats};
use telemetry::Signal;
use types::DropReason;
use types::alarm::Severity;
use types::stat::{
    AlarmMetric, AuditMetric, ConfigMetric, DropMetric, FailureImpactMetric, HaNodeMetric,
    HostMetric, InterfaceMetric, MetricFamily, RaftMetric, ReplicationMetric, SessionSyncMetric,
    StoreMetric, TableMetric, TelemetryMetric, VrrpMetric, WebSocketMetric,
};

use super::NodeView;
use super::explain::predicted_failure_effects;
use super::ha::answer_ha;
use super::history::failover_stats;
use super::interfaces::answer_interfaces;
use super::links::link_stats;
use super::sessions::session_stats;
use super::tables::{TableUsage, table_usage};
use super::threads::{first_packet_processing_stats, thread_stats};
use super::vrrp::answer_vrrp;

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other families belong to features"
)]
pub(crate) fn answer_stats(ctx: &NodeView, family: MetricFamily) -> Vec<Stat> {
    match family {
        MetricFamily::Threads => thread_stats(ctx),
        MetricFamily::InternalApplication => first_packet_processing_stats(ctx),
        MetricFamily::Sessions => session_stats(ctx),
        MetricFamily::Failovers => failover_stats(ctx),
        MetricFamily::Tables => stats_per_row(&table_usage(ctx), table_stats),
        MetricFamily::HostLimits => super::host_limits::host_limit_stats(ctx),
        MetricFamily::Alarms => alarm_stats(ctx),
        MetricFamily::Audit => {
            let audited = ctx.monitoring.snapshot.get().audit_entry_count;
            labeled_stats(&[], [(AuditMetric::EventsProduced, count_value(audited))])
        }
        MetricFamily::Config => config_stats(ctx),
        MetricFamily::FailureImpact => stats_per_row(
            &predicted_failure_effects(ctx),
            predicted_failure_impact_stats,
        ),
        MetricFamily::HaNode => ha_pair_stats(ctx),
        MetricFamily::Raft => raft_stats(ctx),
        MetricFamily::HaLinks => link_stats(ctx),
        MetricFamily::Replication => replicator_stats(ctx),
        MetricFamily::SessionSync => session_sync_stats(ctx),
        MetricFamily::Vrrp => {
            stats_per_row(&answer_vrrp(ctx).virtual_routers, virtual_router_stats)
        }
        MetricFamily::Interfaces => {
            stats_per_row(&answer_interfaces(ctx).interfaces, interface_stats)
        }
        MetricFamily::Drops => drop_stats(ctx),
        MetricFamily::Host => host_stats(ctx),
        MetricFamily::WebSocket => websocket_stats(&ctx.web.websocket_stats()),
        MetricFamily::Telemetry => Signal::ALL
            .into_iter()
            .flat_map(|it| otlp_signal_stats(it, ctx.exporter.export_counters(it)))
            .collect(),
        MetricFamily::MetricStore => metric_store_stats(ctx),
        _ => ctx
            .features
            .iter()
            .find_map(|it| it.stats(family))
            .unwrap_or_default(),
    }
}

fn raft_stats(ctx: &NodeView) -> Vec<Stat> {
    let (control, state) = (&ctx.cluster.control, &ctx.cluster.state);
    [
        raft_group_stats(ctx, &control.status(), &control.stats()),
        raft_group_stats(ctx, &state.status(), &state.stats()),
    ]
    .concat()
}

fn stats_per_row<T>(rows: &[T], of: fn(&T) -> Vec<Stat>) -> Vec<Stat> {
    rows.iter().flat_map(of).collect()
}

fn metric_store_stats(ctx: &NodeView) -> Vec<Stat> {
    let store = *ctx.monitoring.store_stats.get();
    let write_us = store.last_write_duration.as_secs_f64() * 1e6;
    let values = [
        (StoreMetric::Bytes, count_value(store.bytes)),
        (StoreMetric::CompactionTime, Some(write_us)),
        (StoreMetric::Dropped, count_value(store.dropped_values)),
        (StoreMetric::Series, count_value(store.series)),
    ];
    labeled_stats(&[], values)
}

fn alarm_stats(ctx: &NodeView) -> Vec<Stat> {
    let journal = Arc::clone(&ctx.monitoring.snapshot.get().view);
    let of = |(word, severity): &(&str, Severity)| {
        let keys = journal.alarms.keys();
        let active = keys.filter(|key| AlarmDefinition::for_kind(&key.kind).severity == *severity);
        labeled_stats(&[word], [(AlarmMetric::Active, size_value(active.count()))])
    };
    Severity::KEYWORDS.iter().flat_map(of).collect()
}

fn config_stats(ctx: &NodeView) -> Vec<Stat> {
    let committed = ctx.cluster.control.state().revision().0;
    let running = ctx.running_config.get().commit_record.revision.0;
    let values = [
        (ConfigMetric::CommittedRevision, count_value(committed)),
        (ConfigMetric::RunningRevision, count_value(running)),
    ];
    labeled_stats(&[], values)
}

fn ha_pair_stats(ctx: &NodeView) -> Vec<Stat> {
    let verdict = ctx.health.get();
    let report = &verdict.verdict_report;
    let is_protected = report.verdict == ha::verdict::Verdict::Protected;
    let values = [
        (HaNodeMetric::Active, bool_value(ctx.roles.is_active())),
        (HaNodeMetric::FailedChecks, size_value(report.failed.len())),
        (HaNodeMetric::Protected, bool_value(is_protected)),
        (HaNodeMetric::Ready, bool_value(verdict.assessment.ready)),
    ];
    labeled_stats(&[], values)
}

fn raft_group_stats(ctx: &NodeView, group: &GroupStatus, raft_stats: &RaftStats) -> Vec<Stat> {
    let latency_us = raft_stats.average_proposal_latency.as_secs_f64() * 1e6;
    let values = [
        (
            RaftMetric::AppendFailures,
            count_value(raft_stats.append_failures),
        ),
        (RaftMetric::AppliedIndex, count_value(group.applied_index)),
        (RaftMetric::CommitIndex, count_value(group.commit_index)),
        (RaftMetric::LastIndex, count_value(group.last_log_index)),
        (
            RaftMetric::Leader,
            bool_value(group.leader == Some(ctx.identity.id)),
        ),
        (
            RaftMetric::LeaderChanges,
            count_value(raft_stats.leader_changes),
        ),
        (RaftMetric::ProposalLatency, Some(latency_us)),
        (
            RaftMetric::Proposals,
            count_value(raft_stats.completed_proposals),
        ),
        (
            RaftMetric::SnapshotBytes,
            count_value(raft_stats.last_snapshot_bytes),
        ),
        (RaftMetric::Term, count_value(group.term)),
    ];
    labeled_stats(&[&group.group.to_string()], values)
}

fn session_sync_stats(ctx: &NodeView) -> Vec<Stat> {
    let state = &ctx.cluster.state;
    let percent = |(some, all): (u64, u64)| 100.0 * count_to_f64(some) / count_to_f64(all.max(1));
    let progress = state
        .snapshot_bytes_received_and_total()
        .map_or(100.0, percent);
    let installed = ctx
        .data_plane
        .status()
        .counters()
        .replicated_changes_received;
    let values = [
        (SessionSyncMetric::BulkProgress, Some(progress)),
        (
            SessionSyncMetric::Bytes,
            count_value(state.stats().proposed_bytes),
        ),
        (SessionSyncMetric::Committed, count_value(installed)),
        (
            SessionSyncMetric::Dropped,
            count_value(state.refused_change_count()),
        ),
        (
            SessionSyncMetric::Lag,
            count_value(millis(ctx.health.get().replication_lag)),
        ),
        (
            SessionSyncMetric::Pending,
            size_value(state.queued_change_count()),
        ),
    ];
    labeled_stats(&[], values)
}

fn replicator_stats(ctx: &NodeView) -> Vec<Stat> {
    let (now, mut all) = (ctx.clock.now(), Vec::new());
    for (name, stream) in ctx.peer_replicator.stream_statuses().iter() {
        let values = [
            (ReplicationMetric::Exchanges, count_value(stream.exchanges)),
            (ReplicationMetric::Failures, count_value(stream.failures)),
            (ReplicationMetric::Lag, count_value(millis(stream.lag(now)))),
        ];
        all.extend(labeled_stats(&[name], values));
    }
    all
}

/// The packet drop counter of every drop reason. Zeros are included, because a series that started at its first drop
/// would hide that increase.
fn drop_stats(ctx: &NodeView) -> Vec<Stat> {
    let drops = ctx.data_plane.status().drops();
    let of = |reason: &DropReason| {
        let found = drops.iter().find(|it| it.reason == *reason);
        let dropped = found.map_or(0, |it| it.count);
        new_stat(
            DropMetric::Dropped,
            &[&reason.to_string()],
            count_to_f64(dropped),
        )
    };
    DropReason::ALL.iter().map(of).collect()
}

fn host_stats(ctx: &NodeView) -> Vec<Stat> {
    let host = ctx.thread_stats.get().host;
    let disk = answer_ha(ctx).storage.filter(|disk| disk.total_bytes > 0);
    let free = disk.map(|it| count_to_f64(it.free_bytes) / count_to_f64(it.total_bytes));
    let values = [
        (HostMetric::CpuUsage, host.cpu_percent),
        (HostMetric::DiskUsage, free.map(|free| 100.0 * (1.0 - free))),
        (HostMetric::MemoryResident, host.resident_bytes),
        (HostMetric::MemoryUsage, host.memory_percent),
    ];
    labeled_stats(&[], values)
}

fn table_stats(table: &TableUsage) -> Vec<Stat> {
    let values = [
        (TableMetric::Entries, count_value(table.used)),
        (TableMetric::Limit, count_value(table.limit)),
        (TableMetric::Usage, Some(table.used_percent())),
    ];
    labeled_stats(&[&table.name], values)
}

fn websocket_stats(now: &recovery::HubStats) -> Vec<Stat> {
    let counters = &now.counters;
    let conflated = counters
        .per_channel_counts()
        .map(|(_, it)| it.superseded_updates)
        .sum();
    let values = [
        (WebSocketMetric::CacheBytes, size_value(now.cached_bytes)),
        (WebSocketMetric::Conflated, count_value(conflated)),
        (WebSocketMetric::Connections, size_value(now.connections)),
        (
            WebSocketMetric::Messages,
            count_value(counters.sequenced_messages),
        ),
        (
            WebSocketMetric::RecoveriesHere,
            count_value(counters.local_recoveries),
        ),
        (
            WebSocketMetric::RecoveriesMoved,
            count_value(counters.recoveries_from_peer),
        ),
        (
            WebSocketMetric::RecoveriesRefused,
            count_value(counters.failed_recoveries),
        ),
        (
            WebSocketMetric::SessionsAttached,
            size_value(now.attached_sessions),
        ),
        (
            WebSocketMetric::SessionsCopies,
            size_value(now.peer_session_replicas),
        ),
        (
            WebSocketMetric::SessionsDetached,
            size_value(now.detached_sessions),
        ),
        (
            WebSocketMetric::SessionsUnreplicated,
            size_value(now.unreplicated_sessions),
        ),
        (
            WebSocketMetric::SlowDisconnects,
            count_value(counters.slow_client_disconnects),
        ),
        (
            WebSocketMetric::Subscriptions,
            size_value(now.subscriptions),
        ),
    ];
    labeled_stats(&[], values)
}

fn otlp_signal_stats(signal: Signal, counts: telemetry::ExportCounters) -> Vec<Stat> {
    let values = [
        (TelemetryMetric::Dropped, count_value(counts.dropped_items)),
        (
            TelemetryMetric::Exported,
            count_value(counts.exported_items),
        ),
        (
            TelemetryMetric::Failures,
            count_value(counts.failed_requests),
        ),
        (TelemetryMetric::QueueBytes, size_value(counts.queue_bytes)),
        (
            TelemetryMetric::Rejected,
            count_value(counts.rejected_items),
        ),
    ];
    labeled_stats(&[signal.as_str()], values)
}

fn predicted_failure_impact_stats(failure: &HaConsequence) -> Vec<Stat> {
    let values = [
        (
            FailureImpactMetric::Survived,
            bool_value(failure.gap_ms.is_some()),
        ),
        (FailureImpactMetric::GapMs, failure.gap_ms.map(count_to_f64)),
        (
            FailureImpactMetric::SessionsLost,
            failure.sessions_lost.map(count_to_f64),
        ),
    ];
    let name = match &failure.group {
        Some(group) => format!("{}/{group}", failure.name),
        None => failure.name.clone(),
    };
    labeled_stats(&[&failure.kind, &name], values)
}

fn virtual_router_stats(router: &VirtualRouter) -> Vec<Stat> {
    let is_active = router.state.eq_ignore_ascii_case("active");
    let received = router.adverts_received;
    let values = [
        (VrrpMetric::Active, bool_value(is_active)),
        (VrrpMetric::AdvertisementsReceived, count_value(received)),
        (
            VrrpMetric::AdvertisementsSent,
            count_value(router.adverts_sent),
        ),
        (VrrpMetric::GarpSent, count_value(router.garps_sent)),
        (VrrpMetric::Invalid, count_value(router.adverts_invalid)),
        (
            VrrpMetric::Priority,
            count_value(router.priority_effective.into()),
        ),
        (
            VrrpMetric::PriorityZero,
            count_value(router.resignations_received),
        ),
        (VrrpMetric::Transitions, count_value(router.transitions)),
    ];
    labeled_stats(&[&router.interface, &router.family], values)
}

fn interface_stats(interface: &Interface) -> Vec<Stat> {
    let values = [
        (
            InterfaceMetric::ReceivedBytes,
            interface.rx_bytes.parse().ok(),
        ),
        (
            InterfaceMetric::ReceivedDropped,
            count_value(interface.drops),
        ),
        (
            InterfaceMetric::ReceivedPackets,
            count_value(interface.rx_packets),
        ),
        (InterfaceMetric::SentBytes, interface.tx_bytes.parse().ok()),
        (
            InterfaceMetric::SentPackets,
            count_value(interface.tx_packets),
        ),
        (InterfaceMetric::Up, bool_value(interface.oper == "up")),
    ];
    labeled_stats(&[&interface.name], values)
}
