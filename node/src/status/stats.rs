//! Reads the registry's metrics by family. A value that a `show` command also prints is taken from its reply,
//! so the two cannot disagree.

use std::sync::Arc;

use alarms::Definition;
use proto::ops::{HaConsequence, Interface, PeerPath, Stat, VirtualRouter};
use raft::{GroupStatus, RaftStats};
use telemetry::Signal;
use types::DropReason;
use types::alarm::Severity;
use types::stat::Family;

use super::NodeView;
use super::explain::what_if;
use super::ha::answer_ha;
use super::history::failover_stats;
use super::interfaces::answer_interfaces;
use super::links::link_stats;
use super::peers::{answer_peers, metadata_stats, recovery_stats};
use super::routes::{fib_stats, rib_stats, route_update_stats};
use super::sessions::{session_stats, share_stats};
use super::tables::{Table, table_usage};
use super::threads::{service_area_stats, thread_stats};
use super::vrrp::answer_vrrp;
use crate::process::format::{exact, millis};

/// A metric in words, and its value if that is known.
pub(crate) type Figure = (&'static str, Option<f64>);

#[expect(clippy::too_many_lines, reason = "a table with a row for each family")]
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
        Family::Tables => table_usage(ctx).iter().flat_map(of_table).collect(),
        Family::Alarms => alarm_stats(ctx),
        Family::Audit => stats(
            &[],
            [("events produced", count(ctx.records.board.borrow().audited))],
        ),
        Family::Config => config_stats(ctx),
        Family::Metadata => metadata_stats(ctx),
        Family::SessionRecovery => recovery_stats(ctx),
        Family::PeerPaths => answer_peers(ctx).paths.iter().flat_map(of_path).collect(),
        Family::WhatIf => what_if(ctx).iter().flat_map(cost).collect(),
        Family::Pair => pair_stats(ctx),
        Family::Raft => {
            let (control, state) = (&ctx.cluster.control, &ctx.cluster.state);
            [
                of_group(ctx, &control.status(), &control.effort()),
                of_group(ctx, &state.status(), &state.effort()),
            ]
            .concat()
        }
        Family::Links => link_stats(ctx),
        Family::SessionSync => replication_stats(ctx),
        Family::Vrrp => answer_vrrp(ctx)
            .virtual_routers
            .iter()
            .flat_map(of_router)
            .collect(),
        Family::Interfaces => answer_interfaces(ctx)
            .interfaces
            .iter()
            .flat_map(of_interface)
            .collect(),
        Family::Drops => drop_stats(ctx),
        Family::Fib => fib_stats(ctx),
        Family::RouteUpdates => route_update_stats(ctx),
        Family::Host => host_stats(ctx),
        Family::WebSocket => of_sockets(&ctx.web.census()),
        Family::Telemetry => Signal::ALL
            .into_iter()
            .flat_map(|it| of_signal(it, ctx.exporter.counts(it)))
            .collect(),
        Family::Store => {
            let kept = *ctx.records.kept.borrow();
            stats(
                &[],
                [
                    ("bytes", count(kept.bytes)),
                    ("compaction-time", Some(kept.took.as_secs_f64() * 1e6)),
                    ("dropped", count(kept.dropped)),
                    ("series", count(kept.series)),
                ],
            )
        }
    }
}

fn alarm_stats(ctx: &NodeView) -> Vec<Stat> {
    let picture = Arc::clone(&ctx.records.board.borrow().picture);
    let of = |(word, severity): &(&str, Severity)| {
        let keys = picture.alarms.keys();
        let active = keys.filter(|key| Definition::of(&key.kind).severity == *severity);
        stats(&[word], [("active", size(active.count()))])
    };
    Severity::WORDS.iter().flat_map(of).collect()
}

fn config_stats(ctx: &NodeView) -> Vec<Stat> {
    let figures = [
        (
            "committed-revision",
            count(ctx.cluster.control.state().revision().0),
        ),
        (
            "running-revision",
            count(ctx.running.borrow().record.revision.0),
        ),
    ];
    stats(&[], figures)
}

fn pair_stats(ctx: &NodeView) -> Vec<Stat> {
    let verdict = ctx.verdict.borrow();
    let figures = [
        ("active", flag(ctx.roles.is_active())),
        (
            "failed-checks",
            count(verdict.judgement.failed.len() as u64),
        ),
        (
            "protected",
            flag(verdict.judgement.verdict == ha::verdict::Verdict::Protected),
        ),
        ("ready", flag(verdict.assessment.ready)),
    ];
    stats(&[], figures)
}

fn of_group(ctx: &NodeView, group: &GroupStatus, effort: &RaftStats) -> Vec<Stat> {
    let figures = [
        ("append-failures", count(effort.append_failures)),
        ("applied-index", count(group.applied)),
        ("commit-index", count(group.committed)),
        ("last-index", count(group.last_log)),
        ("leader", flag(group.leader == Some(ctx.site.id))),
        ("leader-changes", count(effort.leader_changes)),
        (
            "proposal-latency",
            Some(effort.proposal_latency.as_secs_f64() * 1e6),
        ),
        ("proposals", count(effort.proposals)),
        ("snapshot-bytes", count(effort.snapshot_bytes)),
        ("term", count(group.term)),
    ];
    stats(&[&group.group.to_string()], figures)
}

fn replication_stats(ctx: &NodeView) -> Vec<Stat> {
    let arriving = ctx.cluster.state.arriving();
    let figures = [
        (
            "bulk-progress",
            Some(arriving.map_or(100.0, |(some, all)| 100.0 * exact(some) / exact(all.max(1)))),
        ),
        ("bytes", count(ctx.cluster.state.effort().proposed_bytes)),
        (
            "committed",
            count(ctx.data_plane.status().counts().installed),
        ),
        ("dropped", count(ctx.cluster.state.refused())),
        ("lag", count(millis(ctx.verdict.borrow().lag))),
        (
            "pending",
            ctx.cluster.state.pending().try_into().ok().map(exact),
        ),
    ];
    stats(&[], figures)
}

/// Reasons that have never dropped anything are there too: a series that begins with its first drop would hide that one.
fn drop_stats(ctx: &NodeView) -> Vec<Stat> {
    let drops = ctx.data_plane.status().drops();
    let of = |reason: &DropReason| {
        let dropped = drops
            .iter()
            .find(|it| it.reason == *reason)
            .map_or(0, |it| it.count);
        stat("dropped", &[&reason.to_string()], exact(dropped))
    };
    DropReason::ALL.iter().map(of).collect()
}

fn host_stats(ctx: &NodeView) -> Vec<Stat> {
    let host = ctx.census.borrow().host;
    let disk = answer_ha(ctx).storage.filter(|disk| disk.total_bytes > 0);
    let figures = [
        ("cpu usage", host.cpu),
        (
            "disk usage",
            disk.map(|it| 100.0 * (1.0 - exact(it.free_bytes) / exact(it.total_bytes))),
        ),
        ("memory resident", host.resident),
        ("memory usage", host.memory),
    ];
    stats(&[], figures)
}

fn of_table(table: &Table) -> Vec<Stat> {
    let figures = [
        ("entries", count(table.used)),
        ("limit", count(table.limit)),
        ("usage", Some(table.percent())),
    ];
    stats(&[&table.name], figures)
}

fn of_sockets(now: &recovery::Census) -> Vec<Stat> {
    let figures = [
        ("cache-bytes", size(now.bytes)),
        (
            "conflated",
            count(now.counts.channels().map(|(_, it)| it.conflated).sum()),
        ),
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
    stats(&[], figures)
}

fn of_signal(signal: Signal, counts: telemetry::Counts) -> Vec<Stat> {
    let figures = [
        ("dropped", count(counts.dropped)),
        ("exported", count(counts.exported)),
        ("failures", count(counts.failures)),
        ("queue-bytes", size(counts.queue_bytes)),
        ("rejected", count(counts.rejected)),
    ];
    stats(&[signal.as_str()], figures)
}

fn of_path(path: &PeerPath) -> Vec<Stat> {
    let figures = [
        ("jitter", path.quality.map(|it| exact(it.jitter_us))),
        ("latency", path.quality.map(|it| exact(it.latency_us))),
        ("loss", path.quality.map(|it| it.loss_percent)),
        ("up", flag(path.status == "up")),
    ];
    stats(
        &[
            &path.peer,
            &format!("{}/{}", path.interface, path.destination),
        ],
        figures,
    )
}

fn cost(failure: &HaConsequence) -> Vec<Stat> {
    let figures = [
        ("survived", flag(failure.gap_ms.is_some())),
        ("gap-ms", failure.gap_ms.map(exact)),
        ("sessions-lost", failure.sessions_lost.map(exact)),
    ];
    let name = match &failure.group {
        Some(group) => format!("{}/{group}", failure.name),
        None => failure.name.clone(),
    };
    stats(&[&failure.kind, &name], figures)
}

fn of_router(router: &VirtualRouter) -> Vec<Stat> {
    let figures = [
        ("active", flag(router.state.eq_ignore_ascii_case("active"))),
        ("advertisements-received", count(router.adverts_received)),
        ("advertisements-sent", count(router.adverts_sent)),
        ("garp-sent", count(router.garps_sent)),
        ("invalid", count(router.adverts_invalid)),
        ("priority", count(router.priority_effective.into())),
        ("priority-zero", count(router.resignations_received)),
        ("transitions", count(router.transitions)),
    ];
    stats(&[&router.interface, &router.family], figures)
}

fn of_interface(interface: &Interface) -> Vec<Stat> {
    let figures = [
        ("received bytes", interface.rx_bytes.parse().ok()),
        ("received dropped", count(interface.drops)),
        ("received packets", count(interface.rx_packets)),
        ("sent bytes", interface.tx_bytes.parse().ok()),
        ("sent packets", count(interface.tx_packets)),
        ("up", flag(interface.oper == "up")),
    ];
    stats(&[&interface.name], figures)
}

/// What is not known has no figure.
pub(crate) fn stats(labels: &[&str], figures: impl IntoIterator<Item = Figure>) -> Vec<Stat> {
    let known = |(metric, value): Figure| Some(stat(metric, labels, value?));
    figures.into_iter().filter_map(known).collect()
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
    reason = "a figure that is always known, in a row of some that are not"
)]
pub(crate) const fn count(count: u64) -> Option<f64> {
    Some(exact(count))
}

fn size(size: usize) -> Option<f64> {
    size.try_into().ok().map(exact)
}

pub(crate) fn flag(is_so: bool) -> Option<f64> {
    count(is_so.into())
}
