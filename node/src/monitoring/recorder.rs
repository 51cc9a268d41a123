//! Samples all metrics at wall-clock interval boundaries, and fetches the peer's samples.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use archive::FrameBatch;
use context::format::millis;
use context::peer::replicator::{ExchangeOutcome, ReplicationStream};
use metrics::{Reading, Sampler, Series};
use runtime::actor::{Actor, Event};
use runtime::{Subsystem, watch};
use tokio::sync::oneshot;
use types::Instant;
use types::retention::Tier;
use types::stat::Metric;

use super::{MonitoringContext, journal};
use crate::peer_calls;
use crate::records::writer::{self, Archive, JournalWriter};
use crate::records::{MetricStoreStats, MonitoringStoreChannels};
use crate::status::NodeView;
use crate::status::readings::all_metric_readings;

/// The time that the peer gets to store a metric sample before this node fetches it.
const PEER_METRIC_FETCH_DELAY: Duration = Duration::from_millis(500);
/// The maximum time between two fetches of the peer's metrics, in case its clock differs or its sample is late.
const MAX_PEER_METRIC_FETCH_INTERVAL: Duration = Duration::from_secs(5);
const PEER_METRIC_FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the actors that fill [`crate::records`], and the thread that keeps their files in `directory`.
pub(super) fn start(
    ctx: &MonitoringContext,
    ends: MonitoringStoreChannels,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let (view, (loaded, stored)) = (&ctx.view, oneshot::channel());
    let archive = move |_| {
        writer::run_archive_thread(&directory, (&ends.journal_file, loaded), ends.archive_jobs);
    };
    let started = subsystem.spawn_thread("archive", archive);
    started.context("cannot start the archive thread")?;
    journal::start(ctx, stored, ends.journal_inputs, ends.snapshot, subsystem);
    let writer = JournalWriter::new(ctx.stores.clone(), view.clock);
    subsystem.spawn_actor("journal writer", view.clock, writer);
    let recorder = MetricRecorder {
        ctx: ctx.clone(),
        stats: ends.store_stats,
        sampler: Sampler::default(),
        last_sample_end_s: view.clock.unix_millis() / 1_000,
        next_sample_at: None,
    };
    subsystem.spawn_actor("metric recorder", view.clock, recorder);
    view.peer_replicator
        .spawn_stream(MetricReplication(ctx.clone()), subsystem);
    Ok(())
}

/// The current metric readings to store, without the detailed series that no monitoring profile selects.
fn readings_to_store(ctx: &NodeView) -> Vec<Reading> {
    let valid = ctx.valid_config();
    let limits = valid.router(&ctx.identity.router).map(|it| &it.monitoring);
    let kept = |(metric, it): (Metric, Reading)| {
        limits?
            .retention_tier_of(metric, &it.series.labels)
            .map(|_| it)
    };
    all_metric_readings(ctx)
        .into_iter()
        .filter_map(kept)
        .collect()
}

/// Fails if the disk is nearly full, so that the remaining space is left to the control group's store.
fn check_free_space(ctx: &NodeView) -> io::Result<()> {
    let fault = ctx.cluster.control.storage_health().fault(ctx.clock.now());
    fault.map_or(Ok(()), |fault| Err(io::Error::other(fault)))
}

/// The time between two metric samples in seconds, or `None` if no history is kept.
fn sample_interval_s(ctx: &NodeView) -> Option<u64> {
    Some(ctx.retention_tiers().first()?.interval.as_secs().max(1))
}

/// The time from `unix_ms` to the next multiple of `interval_s`.
const fn time_to_next_interval(unix_ms: u64, interval_s: u64) -> Duration {
    Duration::from_millis(interval_s * 1_000 - unix_ms % (interval_s * 1_000))
}

struct MetricRecorder {
    ctx: MonitoringContext,
    stats: watch::Sender<MetricStoreStats>,
    sampler: Sampler,
    /// The end time of the last metric sample, in Unix seconds.
    last_sample_end_s: u64,
    next_sample_at: Option<Instant>,
}

impl Actor for MetricRecorder {
    /// A wake-up after a commit, which may change the sampling interval.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.ctx.view.running_config.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_sample_at
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        let interval_s = sample_interval_s(&self.ctx.view);
        // Without tiers, one empty sample deletes the history.
        let step = interval_s.unwrap_or(1);
        let unix_ms = self.ctx.view.clock.unix_millis();
        let is_due = self.next_sample_at.is_some_and(|it| now >= it);
        self.next_sample_at = Some(now + time_to_next_interval(unix_ms, step));
        if !is_due {
            return;
        }
        let end = unix_ms / 1_000 / step * step;
        if end > self.last_sample_end_s {
            self.record_sample(end, step).await;
            if interval_s.is_none() && event == Event::Deadline {
                self.next_sample_at = None;
            }
        } else if end + step < self.last_sample_end_s {
            // The clock was set back.
            self.last_sample_end_s = end;
            self.stats.send_modify(|it| it.is_dropping_values = true);
        }
    }
}

impl MetricRecorder {
    async fn record_sample(&mut self, end: u64, step: u64) {
        let view = &self.ctx.view;
        let (valid, tiers) = (view.valid_config(), view.retention_tiers());
        let due = self.last_sample_end_s / step * step + step;
        let is_late = !tiers.is_empty() && view.clock.unix_millis() / 1_000 > due;
        // The first sample after a start or an interval change covers a shorter time.
        let step = u32::try_from(step.min(end - self.last_sample_end_s)).unwrap_or(u32::MAX);
        self.last_sample_end_s = end;
        let readings = tiers.first().map(|_| readings_to_store(view));
        let readings = readings.unwrap_or_default();
        let refused_before = self.sampler.dropped_readings();
        let sample = self.sampler.sample(end, step, &readings);
        let refused = self.sampler.dropped_readings() - refused_before;
        let series = u64::try_from(sample.ids.len()).unwrap_or(u64::MAX);
        let (site, room) = (view.identity.clone(), check_free_space(view));
        let write = move |archive: &mut Archive| {
            let _pending = archive.begin_write();
            let limits = valid.router(&site.router).map(|it| &it.monitoring);
            let tier_of =
                |it: &Series| limits?.retention_tier_of(Metric::find(&it.metric)?, &it.labels);
            let names = readings.iter().map(|it| &it.series);
            archive.follow_clock(sample.start, &tiers);
            let store = archive.open_metric_store(&site.node);
            let tier = |it: &Series| tier_of(it).unwrap_or(Tier::Short);
            let written = room.and_then(|()| store.record(&sample, names, &tiers, tier));
            (written, archive.delete_expired_samples(&site.node, &tiers))
        };
        let began = view.clock.now();
        let Ok((written, bytes)) = self.ctx.stores.with_archive(write).await else {
            return;
        };
        let dropped = refused + written.as_ref().map_or(series, |()| 0);
        self.stats.send_modify(|stats| {
            if let Some(error) = written.err().filter(|_| !stats.is_dropping_values) {
                tracing::warn!(%error, "metric samples are being dropped");
            }
            (stats.bytes, stats.series) = (bytes, series);
            stats.last_write_duration = view.clock.now() - began;
            stats.write_durations.add(stats.last_write_duration);
            stats.late_sample_count += u64::from(is_late);
            stats.dropped_values += dropped;
            stats.is_dropping_values = dropped > 0;
        });
    }
}

/// Keeps a copy of the peer's metric history. Both nodes sample at the same times.
struct MetricReplication(MonitoringContext);

impl ReplicationStream for MetricReplication {
    const ACTOR_NAME: &'static str = "metric replication";
    const METRIC_LABEL: &'static str = "metrics";
    const MIN_EXCHANGE_INTERVAL: Duration = Duration::from_millis(20);

    fn refresh_interval(&self) -> Option<Duration> {
        let view = &self.0.view;
        let delayed_ms = view
            .clock
            .unix_millis()
            .saturating_sub(millis(PEER_METRIC_FETCH_DELAY));
        Some(
            time_to_next_interval(delayed_ms, sample_interval_s(view)?)
                .min(MAX_PEER_METRIC_FETCH_INTERVAL),
        )
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.0.view.running_config.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        match fetch_peer_metrics(&self.0).await {
            Some(false) => ExchangeOutcome::Complete,
            Some(true) => ExchangeOutcome::Partial,
            None => ExchangeOutcome::Failed,
        }
    }
}

/// Fetches and stores one batch of the peer's metrics. Returns whether more remain, or `None` on failure.
async fn fetch_peer_metrics(ctx: &MonitoringContext) -> Option<bool> {
    check_free_space(&ctx.view).ok()?;
    let (peer, tiers) = (ctx.view.identity.peer()?.name, ctx.view.retention_tiers());
    let now = ctx.view.clock.unix_millis() / 1_000;
    let (node, kept) = (peer.clone(), tiers.clone());
    let position = move |it: &mut Archive| {
        it.open_metric_store(node.as_str())
            .replica_position(now, &kept)
    };
    let request = ctx.stores.with_archive(position).await.ok()?;
    let mut batch: FrameBatch = ctx
        .view
        .peer
        .call(peer_calls::METRICS, request, PEER_METRIC_FETCH_TIMEOUT)
        .await
        .ok()?;
    batch.defer_future_frames(now);
    let is_partial = batch.is_partial;
    let store = move |it: &mut Archive| {
        let _pending = it.begin_write();
        it.open_metric_store(peer.as_str()).receive(&batch, &tiers)
    };
    ctx.stores.with_archive(store).await.ok()?.ok()?;
    Some(is_partial)
}
