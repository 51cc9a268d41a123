//! Reads the registry's metrics by family. A value that a `show` command also prints is taken from its reply,
//! so the two cannot disagree.

use std::sync::Arc;

use alarms::AlarmDefinition;
use proto::ops::{HaConsequence, Interface, PeerPath, Stat, VirtualRouter};
use raft::{GroupStatus, RaftStats};
use telemetry::Signal;
use types::DropReason;
use types::alarm::Severity;
use types::stat::Family;

use super::NodeView;
use super::explain::failure_consequences;
use super::ha::answer_ha;
use super::history::failover_stats;
use super::interfaces::answer_interfaces;
use super::links::link_stats;
use super::peers::{answer_peers, metadata_stats, recovery_stats};
use super::routes::{fib_stats, rib_stats, route_update_stats};
use super::sessions::{session_stats, share_stats};
use super::tables::{TableUsage, table_usage};
use super::threads::{service_area_stats, thread_stats};
use super::vrrp::answer_vrrp;
use crate::process::format::{count_to_f64, millis};

/// A metric's name, and its value if one is available.
pub(crate) type NamedValue = (&'static str, Option<f64>);

pub(crate) fn answer_stats(ctx: &NodeView, family: Family) -> Vec<Stat> {
    match family {
        Family::Threads => thread_stats(ctx),
        Family::InternalApplication => service_area_stats(ctx),
        Family::Sessions => session_stats(ctx),
        Family::ByService
        | Family::ByTenant
        | Family::ByServiceRoute
        | Family::ByDeviceInterface
        | Family::ByNetworkInterface => share_stats(ctx, family),
        Family::Failovers => failover_stats(ctx),
        Family::Rib => rib_stats(ctx),
        Family::Tables => each(&table_usage(ctx), table_stats),
        Family::Alarms => alarm_stats(ctx),
        Family::Audit => {
            let audited = ctx.records.snapshot.get().audited;
            stats(&[], [("events produced", count(audited))])
        }
        Family::Config => config_stats(ctx),
        Family::Metadata => metadata_stats(ctx),
        Family::SessionRecovery => recovery_stats(ctx),
        Family::PeerPaths => each(&answer_peers(ctx).paths, peer_path_stats),
        Family::WhatIf => each(&failure_consequences(ctx), failure_cost_stats),
        Family::Pair => pair_stats(ctx),
        Family::Raft => {
            let (control, state) = (&ctx.cluster.control, &ctx.cluster.state);
            [
                raft_group_stats(ctx, &control.status(), &control.stats()),
                raft_group_stats(ctx, &state.status(), &state.stats()),
            ]
            .concat()
        }
        Family::Links => link_stats(ctx),
        Family::Replication => stream_stats(ctx),
        Family::SessionSync => replication_stats(ctx),
        Family::Vrrp => each(&answer_vrrp(ctx).virtual_routers, virtual_router_stats),
        Family::Interfaces => each(&answer_interfaces(ctx).interfaces, interface_stats),
        Family::Drops => drop_stats(ctx),
        Family::Fib => fib_stats(ctx),
        Family::RouteUpdates => route_update_stats(ctx),
        Family::Host => host_stats(ctx),
        Family::WebSocket => websocket_stats(&ctx.web.hub_stats()),
        Family::Telemetry => Signal::ALL
            .into_iter()
            .flat_map(|it| otlp_signal_stats(it, ctx.exporter.counts(it)))
            .collect(),
        Family::Store => store_stats(ctx),
    }
}

fn each<T>(rows: &[T], of: fn(&T) -> Vec<Stat>) -> Vec<Stat> {
    rows.iter().flat_map(of).collect()
}

fn store_stats(ctx: &NodeView) -> Vec<Stat> {
    let store = *ctx.records.store_stats.get();
    let write_us = store.last_write_time.as_secs_f64() * 1e6;
    let values = [
        ("bytes", count(store.bytes)),
        ("compaction-time", Some(write_us)),
        ("dropped", count(store.dropped)),
        ("series", count(store.series)),
    ];
    stats(&[], values)
}

fn alarm_stats(ctx: &NodeView) -> Vec<Stat> {
    let journal = Arc::clone(&ctx.records.snapshot.get().view);
    let of = |(word, severity): &(&str, Severity)| {
        let keys = journal.alarms.keys();
        let active = keys.filter(|key| AlarmDefinition::of(&key.kind).severity == *severity);
        stats(&[word], [("active", size(active.count()))])
    };
    Severity::WORDS.iter().flat_map(of).collect()
}

fn config_stats(ctx: &NodeView) -> Vec<Stat> {
    let committed = ctx.cluster.control.state().revision().0;
    let running = ctx.running.get().record.revision.0;
    let values = [
        ("committed-revision", count(committed)),
        ("running-revision", count(running)),
    ];
    stats(&[], values)
}

fn pair_stats(ctx: &NodeView) -> Vec<Stat> {
    let verdict = ctx.verdict.get();
    let is_protected = verdict.judgement.verdict == ha::verdict::Verdict::Protected;
    let values = [
        ("active", flag(ctx.roles.is_active())),
        ("failed-checks", size(verdict.judgement.failed.len())),
        ("protected", flag(is_protected)),
        ("ready", flag(verdict.assessment.ready)),
    ];
    stats(&[], values)
}

fn raft_group_stats(ctx: &NodeView, group: &GroupStatus, raft_stats: &RaftStats) -> Vec<Stat> {
    let latency_us = raft_stats.proposal_latency.as_secs_f64() * 1e6;
    let values = [
        ("append-failures", count(raft_stats.append_failures)),
        ("applied-index", count(group.applied)),
        ("commit-index", count(group.committed)),
        ("last-index", count(group.last_log)),
        ("leader", flag(group.leader == Some(ctx.site.id))),
        ("leader-changes", count(raft_stats.leader_changes)),
        ("proposal-latency", Some(latency_us)),
        ("proposals", count(raft_stats.proposals)),
        ("snapshot-bytes", count(raft_stats.snapshot_bytes)),
        ("term", count(group.term)),
    ];
    stats(&[&group.group.to_string()], values)
}

fn replication_stats(ctx: &NodeView) -> Vec<Stat> {
    let state = &ctx.cluster.state;
    let percent = |(some, all): (u64, u64)| 100.0 * count_to_f64(some) / count_to_f64(all.max(1));
    let progress = state.snapshot_progress().map_or(100.0, percent);
    let installed = ctx.data_plane.status().counts().installed;
    let values = [
        ("bulk-progress", Some(progress)),
        ("bytes", count(state.stats().proposed_bytes)),
        ("committed", count(installed)),
        ("dropped", count(state.refused())),
        ("lag", count(millis(ctx.verdict.get().lag))),
        ("pending", state.pending().try_into().ok().map(count_to_f64)),
    ];
    stats(&[], values)
}

fn stream_stats(ctx: &NodeView) -> Vec<Stat> {
    let (now, mut all) = (ctx.clock.now(), Vec::new());
    for (name, stream) in ctx.replicator.streams().iter() {
        let values = [
            ("exchanges", count(stream.exchanges)),
            ("failures", count(stream.failures)),
            ("lag", count(millis(stream.lag(now)))),
        ];
        all.extend(stats(&[name], values));
    }
    all
}

/// The drop counter of every reason, including zeros: a series that started at its first drop would hide that increase.
fn drop_stats(ctx: &NodeView) -> Vec<Stat> {
    let drops = ctx.data_plane.status().drops();
    let of = |reason: &DropReason| {
        let found = drops.iter().find(|it| it.reason == *reason);
        let dropped = found.map_or(0, |it| it.count);
        stat("dropped", &[&reason.to_string()], count_to_f64(dropped))
    };
    DropReason::ALL.iter().map(of).collect()
}

fn host_stats(ctx: &NodeView) -> Vec<Stat> {
    let host = ctx.thread_stats.get().host;
    let disk = answer_ha(ctx).storage.filter(|disk| disk.total_bytes > 0);
    let free = disk.map(|it| count_to_f64(it.free_bytes) / count_to_f64(it.total_bytes));
    let values = [
        ("cpu usage", host.cpu),
        ("disk usage", free.map(|free| 100.0 * (1.0 - free))),
        ("memory resident", host.resident),
        ("memory usage", host.memory),
    ];
    stats(&[], values)
}

fn table_stats(table: &TableUsage) -> Vec<Stat> {
    let values = [
        ("entries", count(table.used)),
        ("limit", count(table.limit)),
        ("usage", Some(table.percent())),
    ];
    stats(&[&table.name], values)
}

fn websocket_stats(now: &recovery::HubStats) -> Vec<Stat> {
    let conflated = now.counts.channels().map(|(_, it)| it.conflated).sum();
    let values = [
        ("cache-bytes", size(now.bytes)),
        ("conflated", count(conflated)),
        ("connections", size(now.connections)),
        ("messages", count(now.counts.messages)),
        ("recoveries here", count(now.counts.recovered_here)),
        ("recoveries moved", count(now.counts.recovered_moved)),
        ("recoveries refused", count(now.counts.refused)),
        ("sessions attached", size(now.attached)),
        ("sessions copies", size(now.copies)),
        ("sessions detached", size(now.detached)),
        ("sessions unreplicated", size(now.unreplicated)),
        ("slow-disconnects", count(now.counts.slow)),
        ("subscriptions", size(now.subscriptions)),
    ];
    stats(&[], values)
}

fn otlp_signal_stats(signal: Signal, counts: telemetry::Counts) -> Vec<Stat> {
    let values = [
        ("dropped", count(counts.dropped)),
        ("exported", count(counts.exported)),
        ("failures", count(counts.failures)),
        ("queue-bytes", size(counts.queue_bytes)),
        ("rejected", count(counts.rejected)),
    ];
    stats(&[signal.as_str()], values)
}

fn peer_path_stats(path: &PeerPath) -> Vec<Stat> {
    let quality = path.quality;
    let values = [
        ("jitter", quality.map(|it| count_to_f64(it.jitter_us))),
        ("latency", quality.map(|it| count_to_f64(it.latency_us))),
        ("loss", quality.map(|it| it.loss_percent)),
        ("up", flag(path.status == "up")),
    ];
    let name = format!("{}/{}", path.interface, path.destination);
    stats(&[&path.peer, &name], values)
}

fn failure_cost_stats(failure: &HaConsequence) -> Vec<Stat> {
    let values = [
        ("survived", flag(failure.gap_ms.is_some())),
        ("gap-ms", failure.gap_ms.map(count_to_f64)),
        ("sessions-lost", failure.sessions_lost.map(count_to_f64)),
    ];
    let name = match &failure.group {
        Some(group) => format!("{}/{group}", failure.name),
        None => failure.name.clone(),
    };
    stats(&[&failure.kind, &name], values)
}

fn virtual_router_stats(router: &VirtualRouter) -> Vec<Stat> {
    let values = [
        ("active", flag(router.state.eq_ignore_ascii_case("active"))),
        ("advertisements-received", count(router.adverts_received)),
        ("advertisements-sent", count(router.adverts_sent)),
        ("garp-sent", count(router.garps_sent)),
        ("invalid", count(router.adverts_invalid)),
        ("priority", count(router.priority_effective.into())),
        ("priority-zero", count(router.resignations_received)),
        ("transitions", count(router.transitions)),
    ];
    stats(&[&router.interface, &router.family], values)
}

fn interface_stats(interface: &Interface) -> Vec<Stat> {
    let values = [
        ("received bytes", interface.rx_bytes.parse().ok()),
        ("received dropped", count(interface.drops)),
        ("received packets", count(interface.rx_packets)),
        ("sent bytes", interface.tx_bytes.parse().ok()),
        ("sent packets", count(interface.tx_packets)),
        ("up", flag(interface.oper == "up")),
    ];
    stats(&[&interface.name], values)
}

/// Builds one `Stat` with `labels` for each metric that has a value.
pub(crate) fn stats(labels: &[&str], values: impl IntoIterator<Item = NamedValue>) -> Vec<Stat> {
    let known = |(metric, value): NamedValue| Some(stat(metric, labels, value?));
    values.into_iter().filter_map(known).collect()
}

pub(crate) fn stat(metric: &str, labels: &[&str], value: f64) -> Stat {
    Stat {
        metric: metric.to_owned(),
        labels: labels.iter().map(ToString::to_string).collect(),
        value,
    }
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "used in arrays with values that are optional"
)]
pub(crate) const fn count(count: u64) -> Option<f64> {
    Some(count_to_f64(count))
}

fn size(size: usize) -> Option<f64> {
    size.try_into().ok().map(count_to_f64)
}

pub(crate) fn flag(is_so: bool) -> Option<f64> {
    count(is_so.into())
}
