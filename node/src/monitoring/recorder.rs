//! Samples all metrics at wall-clock interval boundaries, and fetches the peer's samples.

use std::io;
use std::time::Duration;

use archive::FrameBatch;
use metrics::{Reading, Sampler, Series};
use tokio::sync::watch;
use types::retention::Tier;
use types::stat::Metric;

use super::Monitor;
use crate::peer::rpc::Request;
use crate::records::StoreStats;
use crate::records::writer::Archive;
use crate::status::NodeView;
use crate::status::readings::all_readings;

/// Between two looks at whether a sample is due, at most: the configuration may have changed.
const POLL_INTERVAL_MS: u64 = 1_000;
/// Between two questions to the other node, which is what its death can cost of its history; and for an answer.
const FOLLOWING: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Without the details that no profile names.
fn readings_to_keep(ctx: &NodeView) -> Vec<Reading> {
    let valid = ctx.valid();
    let limits = valid.router(&ctx.site.router).map(|it| &it.monitoring);
    let kept =
        |(metric, it): (Metric, Reading)| limits?.tier_of(metric, &it.series.labels).map(|_| it);
    all_readings(ctx).into_iter().filter_map(kept).collect()
}

/// What room is left on the disk is the control group's.
fn check_room(ctx: &NodeView) -> io::Result<()> {
    let trouble = ctx.cluster.control.storage().trouble(ctx.clock.now());
    trouble.map_or(Ok(()), |trouble| Err(io::Error::other(trouble)))
}

/// Runs for as long as the archive writer does.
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
        // After a start, and after a change of the interval, the first one stands for less.
        let step = u32::try_from(step.min(end - last_end)).unwrap_or(u32::MAX);
        last_end = end;
        let readings = tiers
            .first()
            .map(|_| readings_to_keep(&ctx.view))
            .unwrap_or_default();
        let refused_before = sampler.refused();
        let sample = sampler.sample(end, step, &readings);
        let series = u64::try_from(sample.ids.len()).unwrap_or(u64::MAX);
        let (site, room) = (ctx.view.site.clone(), check_room(&ctx.view));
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
            kept.took = ctx.view.clock.now() - began;
            kept.times.add(kept.took);
            kept.late += u64::from(is_late);
            kept.dropped += dropped;
            kept.is_dropping = dropped > 0;
        });
    }
}

/// Keeps the copy of the other node's history whole.
pub(super) async fn follow_peer(ctx: &Monitor) {
    loop {
        let is_behind = fetch(ctx).await == Some(true);
        tokio::time::sleep(if is_behind { FOLLOWING / 50 } else { FOLLOWING }).await;
    }
}

/// One shipment; whether there is more.
async fn fetch(ctx: &Monitor) -> Option<bool> {
    check_room(&ctx.view).ok()?;
    let (peer, tiers, now) = (
        ctx.view.site.peer()?.name,
        ctx.view.tiers(),
        ctx.view.clock.unix_millis() / 1_000,
    );
    let (node, kept) = (peer.clone(), tiers.clone());
    let wanted = ctx
        .records
        .archive(move |archive| archive.store(node.as_str()).wanted(now, &kept))
        .await
        .ok()?;
    let shipment: FrameBatch = ctx
        .peer
        .call(Request::Metrics(wanted), FETCH_TIMEOUT)
        .await
        .ok()?;
    let is_partial = shipment.is_partial;
    let received = ctx
        .records
        .archive(move |archive| archive.store(peer.as_str()).receive(&shipment, &tiers));
    received.await.ok()?.ok().map(|()| is_partial)
}
