//! Samples all metrics at wall-clock interval boundaries, and fetches the peer's samples.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use archive::FrameBatch;
use metrics::{Reading, Sampler, Series};
use runtime::actor::{Actor, Event};
use runtime::{Subsystem, watch};
use tokio::sync::oneshot;
use types::Instant;
use types::retention::Tier;
use types::stat::Metric;

use super::{Monitor, journal};
use crate::peer::replicator::{Outcome, Stream};
use crate::peer::rpc::Request;
use crate::process::format::millis;
use crate::records::traffic::TrafficMeter;
use crate::records::writer::{self, Archive, JournalWriter};
use crate::records::{RecordChannels, StoreStats};
use crate::status::NodeView;
use crate::status::readings::all_readings;

/// The time that the peer gets to store a sample before it is fetched.
const FETCH_DELAY: Duration = Duration::from_millis(500);
/// The longest time between two fetches, in case the peer's clock differs or its sample is late.
const MAX_FETCH_INTERVAL: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the actors that fill [`crate::records`], and the thread that keeps their files in `directory`.
pub(super) fn start(
    ctx: &Monitor,
    ends: RecordChannels,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let (view, (loaded, stored)) = (&ctx.view, oneshot::channel());
    let archive = move |_| writer::run(&directory, loaded, ends.jobs);
    let started = subsystem.spawn_thread("archive", archive);
    started.context("cannot start the archive thread")?;
    journal::start(ctx, stored, ends.journal_inputs, ends.snapshot, subsystem);
    let writer = JournalWriter::new(ctx.records.clone(), view.clock);
    subsystem.spawn_actor("journal writer", view.clock, writer);
    let meter = TrafficMeter {
        site: view.site.clone(),
        clock: view.clock,
        data_plane: view.data_plane.clone(),
        running: view.running.clone(),
        summary: ends.traffic,
        samples: std::collections::VecDeque::new(),
        sampled_at: view.clock.now(),
    };
    subsystem.spawn_actor("traffic meter", view.clock, meter);
    let recorder = Recorder {
        ctx: ctx.clone(),
        stats: ends.store_stats,
        sampler: Sampler::default(),
        last_end: view.clock.unix_millis() / 1_000,
        next_sample: None,
    };
    subsystem.spawn_actor("metric recorder", view.clock, recorder);
    view.replicator.spawn(MetricStream(ctx.clone()), subsystem);
    Ok(())
}

/// The current metric readings to store, without the detailed series that no monitoring profile selects.
fn readings_to_keep(ctx: &NodeView) -> Vec<Reading> {
    let valid = ctx.valid();
    let limits = valid.router(&ctx.site.router).map(|it| &it.monitoring);
    let kept =
        |(metric, it): (Metric, Reading)| limits?.tier_of(metric, &it.series.labels).map(|_| it);
    all_readings(ctx).into_iter().filter_map(kept).collect()
}

/// Fails if the disk is nearly full, so that the remaining space is left to the control group's store.
fn check_free_space(ctx: &NodeView) -> io::Result<()> {
    let fault = ctx.cluster.control.storage().fault(ctx.clock.now());
    fault.map_or(Ok(()), |fault| Err(io::Error::other(fault)))
}

/// The time between two samples, or `None` if no history is kept.
fn sample_interval_s(ctx: &NodeView) -> Option<u64> {
    Some(ctx.tiers().first()?.interval.as_secs().max(1))
}

/// The time from `unix_ms` to the next multiple of `interval_s`.
const fn until_boundary(unix_ms: u64, interval_s: u64) -> Duration {
    Duration::from_millis(interval_s * 1_000 - unix_ms % (interval_s * 1_000))
}

/// Stores a sample of the metrics at each interval.
struct Recorder {
    ctx: Monitor,
    stats: watch::Sender<StoreStats>,
    sampler: Sampler,
    /// The end of the last sample, in seconds of Unix time.
    last_end: u64,
    next_sample: Option<Instant>,
}

impl Actor for Recorder {
    /// A commit, which may change the interval.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.ctx.view.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_sample
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        let interval_s = sample_interval_s(&self.ctx.view);
        // Without tiers, one empty sample deletes the history.
        let step = interval_s.unwrap_or(1);
        let unix_ms = self.ctx.view.clock.unix_millis();
        let is_due = self.next_sample.is_some_and(|it| now >= it);
        self.next_sample = Some(now + until_boundary(unix_ms, step));
        if !is_due {
            return;
        }
        let end = unix_ms / 1_000 / step * step;
        if end > self.last_end {
            self.record(end, step).await;
            if interval_s.is_none() && event == Event::Deadline {
                self.next_sample = None;
            }
        } else if end + step < self.last_end {
            // The clock was set back.
            self.last_end = end;
            self.stats.send_modify(|it| it.is_dropping = true);
        }
    }
}

impl Recorder {
    async fn record(&mut self, end: u64, step: u64) {
        let view = &self.ctx.view;
        let (valid, tiers) = (view.valid(), view.tiers());
        let due = self.last_end / step * step + step;
        let is_late = !tiers.is_empty() && view.clock.unix_millis() / 1_000 > due;
        // The first sample after a start or an interval change covers a shorter time.
        let step = u32::try_from(step.min(end - self.last_end)).unwrap_or(u32::MAX);
        self.last_end = end;
        let readings = tiers.first().map(|_| readings_to_keep(view));
        let readings = readings.unwrap_or_default();
        let refused_before = self.sampler.refused();
        let sample = self.sampler.sample(end, step, &readings);
        let refused = self.sampler.refused() - refused_before;
        let series = u64::try_from(sample.ids.len()).unwrap_or(u64::MAX);
        let (site, room) = (view.site.clone(), check_free_space(view));
        let write = move |archive: &mut Archive| {
            let limits = valid.router(&site.router).map(|it| &it.monitoring);
            let tier_of = |it: &Series| limits?.tier_of(Metric::find(&it.metric)?, &it.labels);
            let names = readings.iter().map(|it| &it.series);
            let store = archive.store(&site.node);
            let written = room.and_then(|()| {
                store.record(&sample, names, &tiers, |it| {
                    tier_of(it).unwrap_or(Tier::Short)
                })
            });
            (written, archive.expire(end, &tiers))
        };
        let began = view.clock.now();
        let Ok((written, bytes)) = self.ctx.records.archive(write).await else {
            return;
        };
        let dropped = refused + written.as_ref().map_or(series, |()| 0);
        self.stats.send_modify(|stats| {
            if let Some(error) = written.err().filter(|_| !stats.is_dropping) {
                tracing::warn!(%error, "metric samples are being dropped");
            }
            (stats.bytes, stats.series) = (bytes, series);
            stats.last_write_time = view.clock.now() - began;
            stats.write_times.add(stats.last_write_time);
            stats.late += u64::from(is_late);
            stats.dropped += dropped;
            stats.is_dropping = dropped > 0;
        });
    }
}

/// Keeps a copy of the peer's metric history. Both nodes sample at the same times.
struct MetricStream(Monitor);

impl Stream for MetricStream {
    const ACTOR: &'static str = "metric replication";
    const LABEL: &'static str = "metrics";
    const PAUSE: Duration = Duration::from_millis(20);

    fn refresh_interval(&self) -> Option<Duration> {
        let view = &self.0.view;
        let delayed_ms = view.clock.unix_millis().saturating_sub(millis(FETCH_DELAY));
        Some(until_boundary(delayed_ms, sample_interval_s(view)?).min(MAX_FETCH_INTERVAL))
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.0.view.running.changed().await
    }

    async fn exchange(&mut self) -> Outcome {
        match fetch(&self.0).await {
            Some(false) => Outcome::Complete,
            Some(true) => Outcome::Partial,
            None => Outcome::Failed,
        }
    }
}

/// Fetches and stores one batch of the peer's metrics. Returns whether more remain, or `None` on failure.
async fn fetch(ctx: &Monitor) -> Option<bool> {
    check_free_space(&ctx.view).ok()?;
    let (peer, tiers) = (ctx.view.site.peer()?.name, ctx.view.tiers());
    let now = ctx.view.clock.unix_millis() / 1_000;
    let (node, kept) = (peer.clone(), tiers.clone());
    let position = move |it: &mut Archive| it.store(node.as_str()).replica_position(now, &kept);
    let request = Request::Metrics(ctx.records.archive(position).await.ok()?);
    let batch: FrameBatch = ctx.peer.call(request, FETCH_TIMEOUT).await.ok()?;
    let is_partial = batch.is_partial;
    let store = move |it: &mut Archive| it.store(peer.as_str()).receive(&batch, &tiers);
    ctx.records.archive(store).await.ok()?.ok()?;
    Some(is_partial)
}
