//! Samples all metrics at wall-clock interval boundaries, and fetches the peer's samples.

use std::io;
use std::time::Duration;

use archive::FrameBatch;
use metrics::{Reading, Sampler, Series};
use runtime::watch;
use types::retention::Tier;
use types::stat::Metric;

use super::Monitor;
use crate::peer::rpc::Request;
use crate::records::StoreStats;
use crate::records::writer::Archive;
use crate::status::NodeView;
use crate::status::readings::all_readings;

/// How often to check whether a sample is due. The sampling interval may change with any commit.
const POLL_INTERVAL_MS: u64 = 1_000;
/// Interval between requests for the peer's metrics. At most this much of its history is lost if it fails.
const PEER_POLL_INTERVAL: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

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

/// Stores a sample of the metrics at each interval, until the archive writer stops.
pub(super) async fn record(ctx: &Monitor, kept: &watch::Sender<StoreStats>) {
    let (mut sampler, mut last_end) = (Sampler::default(), ctx.view.clock.unix_millis() / 1_000);
    loop {
        let wait_ms = POLL_INTERVAL_MS - ctx.view.clock.unix_millis() % POLL_INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let (valid, tiers) = (ctx.view.valid(), ctx.view.tiers());
        let step = tiers
            .first()
            .map_or(1, |short| short.interval.as_secs().max(1));
        let end = ctx.view.clock.unix_millis() / 1_000 / step * step;
        if end <= last_end {
            if end + step < last_end {
                // The clock was set back.
                last_end = end;
                kept.send_modify(|kept| kept.is_dropping = true);
            }
            continue;
        }
        let due = last_end / step * step + step;
        let is_late = ctx.view.clock.unix_millis() / 1_000 > due;
        // The first sample after a start or an interval change covers a shorter time.
        let step = u32::try_from(step.min(end - last_end)).unwrap_or(u32::MAX);
        last_end = end;
        let readings = tiers
            .first()
            .map(|_| readings_to_keep(&ctx.view))
            .unwrap_or_default();
        let refused_before = sampler.refused();
        let sample = sampler.sample(end, step, &readings);
        let series = u64::try_from(sample.ids.len()).unwrap_or(u64::MAX);
        let (site, room) = (ctx.view.site.clone(), check_free_space(&ctx.view));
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
        let began = ctx.view.clock.now();
        let Ok((written, bytes)) = ctx.records.archive(write).await else {
            return;
        };
        let dropped = sampler.refused() - refused_before + written.as_ref().map_or(series, |()| 0);
        kept.send_modify(|kept| {
            if let Some(error) = written.err().filter(|_| !kept.is_dropping) {
                tracing::warn!(%error, "metric samples are being dropped");
            }
            (kept.bytes, kept.series) = (bytes, series);
            kept.last_write_time = ctx.view.clock.now() - began;
            kept.write_times.add(kept.last_write_time);
            kept.late += u64::from(is_late);
            kept.dropped += dropped;
            kept.is_dropping = dropped > 0;
        });
    }
}

/// Keeps the local copy of the peer's metric history up to date.
pub(super) async fn follow_peer(ctx: &Monitor) {
    loop {
        let is_behind = fetch(ctx).await == Some(true);
        tokio::time::sleep(if is_behind {
            PEER_POLL_INTERVAL / 50
        } else {
            PEER_POLL_INTERVAL
        })
        .await;
    }
}

/// Fetches and stores one batch of the peer's metrics. Returns whether more remain, or `None` on failure.
async fn fetch(ctx: &Monitor) -> Option<bool> {
    check_free_space(&ctx.view).ok()?;
    let (peer, tiers, now) = (
        ctx.view.site.peer()?.name,
        ctx.view.tiers(),
        ctx.view.clock.unix_millis() / 1_000,
    );
    let (node, kept) = (peer.clone(), tiers.clone());
    let wanted = ctx
        .records
        .archive(move |archive| archive.store(node.as_str()).replica_position(now, &kept))
        .await
        .ok()?;
    let batch: FrameBatch = ctx
        .peer
        .call(Request::Metrics(wanted), FETCH_TIMEOUT)
        .await
        .ok()?;
    let is_partial = batch.is_partial;
    let received = ctx
        .records
        .archive(move |archive| archive.store(peer.as_str()).receive(&batch, &tiers));
    received.await.ok()?.ok().map(|()| is_partial)
}
