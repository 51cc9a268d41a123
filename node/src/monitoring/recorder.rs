//! Samples all figures at each whole interval of the wall clock, and fetches the other node's.

use std::io;
use std::time::Duration;

use archive::FrameBatch;
use metrics::{Reading, Sampler, Series};
use tokio::sync::watch;
use types::retention::Tier;
use types::stat::{Family, Metric};

use super::Kept;
use crate::api::Desk;
use crate::peer::rpc::Question;
use crate::records::writer::Vault;

/// Between two looks at whether a sample is due, at most: the configuration may have changed.
const GLANCE_MS: u64 = 1_000;
/// Between two questions to the other node, which is what its death can cost of its history; and for an answer.
const FOLLOWING: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(5);

impl Desk {
    /// Every figure of the registry that is known now.
    pub(crate) fn readings(&self) -> Vec<(Metric, Reading)> {
        let mut readings = Vec::new();
        for family in Family::ALL {
            let metrics: Vec<_> = family
                .metrics()
                .map(|metric| (metric.words(), metric))
                .collect();
            for stat in self.answer_stats(family) {
                if let Some((_, metric)) = metrics.iter().find(|(words, _)| *words == stat.metric) {
                    let series = Series {
                        metric: metric.id(),
                        labels: stat.labels,
                    };
                    readings.push((
                        *metric,
                        Reading {
                            series,
                            kind: metric.row.kind,
                            value: stat.value,
                        },
                    ));
                }
            }
        }
        readings
    }

    /// Without the details that no profile names.
    fn readings_to_keep(&self) -> Vec<Reading> {
        let valid = self.valid();
        let limits = valid.router(&self.site.router).map(|it| &it.monitoring);
        let kept = |(metric, it): (Metric, Reading)| {
            limits?.tier_of(metric, &it.series.labels).map(|_| it)
        };
        self.readings().into_iter().filter_map(kept).collect()
    }

    /// What room is left on the disk is the control group's.
    fn check_room(&self) -> io::Result<()> {
        let trouble = self.cluster.control.storage().trouble(self.clock.now());
        trouble.map_or(Ok(()), |trouble| Err(io::Error::other(trouble)))
    }
}

/// Runs for as long as the vault does.
pub(super) async fn record(desk: &Desk, kept: &watch::Sender<Kept>) {
    let (mut sampler, mut last_end) = (Sampler::default(), desk.clock.unix_millis() / 1_000);
    loop {
        tokio::time::sleep(Duration::from_millis(
            GLANCE_MS - desk.clock.unix_millis() % GLANCE_MS,
        ))
        .await;
        let (valid, tiers) = (desk.valid(), desk.tiers());
        let step = tiers
            .first()
            .map_or(1, |short| short.interval.as_secs().max(1));
        let end = desk.clock.unix_millis() / 1_000 / step * step;
        if end <= last_end {
            if end + step < last_end {
                // The clock was set back.
                kept.send_modify(|kept| kept.is_dropping = true);
            }
            continue;
        }
        let due = last_end / step * step + step;
        let is_late = desk.clock.unix_millis() / 1_000 > due;
        // After a start, and after a change of the interval, the first one stands for less.
        let step = u32::try_from(step.min(end - last_end)).unwrap_or(u32::MAX);
        last_end = end;
        let readings = tiers
            .first()
            .map(|_| desk.readings_to_keep())
            .unwrap_or_default();
        let refused_before = sampler.refused();
        let sample = sampler.sample(end, step, &readings);
        let series = u64::try_from(sample.ids.len()).unwrap_or(u64::MAX);
        let (site, room) = (desk.site.clone(), desk.check_room());
        let write = move |vault: &mut Vault| {
            let limits = valid.router(&site.router).map(|it| &it.monitoring);
            let tier_of = |it: &Series| limits?.tier_of(Metric::find(&it.metric)?, &it.labels);
            let names = readings.iter().map(|it| &it.series);
            let store = vault.store(&site.node);
            let written = room.and_then(|()| {
                store.record(&sample, names, &tiers, |it| {
                    tier_of(it).unwrap_or(Tier::Short)
                })
            });
            (written, vault.expire(end, &tiers))
        };
        let began = desk.clock.now();
        let Ok((written, bytes)) = desk.oversight.vault(write).await else {
            return;
        };
        let dropped = sampler.refused() - refused_before + written.as_ref().map_or(series, |()| 0);
        kept.send_modify(|kept| {
            if let Some(error) = written.err().filter(|_| !kept.is_dropping) {
                tracing::warn!(%error, "samples of metrics are not kept");
            }
            (kept.bytes, kept.series) = (bytes, series);
            kept.took = desk.clock.now() - began;
            kept.times.add(kept.took);
            kept.late += u64::from(is_late);
            kept.dropped += dropped;
            kept.is_dropping = dropped > 0;
        });
    }
}

/// Keeps the copy of the other node's history whole.
pub(super) async fn follow_peer(desk: &Desk) {
    loop {
        let is_behind = fetch(desk).await == Some(true);
        tokio::time::sleep(if is_behind { FOLLOWING / 50 } else { FOLLOWING }).await;
    }
}

/// One shipment; whether there is more.
async fn fetch(desk: &Desk) -> Option<bool> {
    desk.check_room().ok()?;
    let (peer, tiers, now) = (
        desk.site.peer()?.name,
        desk.tiers(),
        desk.clock.unix_millis() / 1_000,
    );
    let (node, kept) = (peer.clone(), tiers.clone());
    let wanted = desk
        .oversight
        .vault(move |vault| vault.store(node.as_str()).wanted(now, &kept))
        .await
        .ok()?;
    let shipment: FrameBatch = desk
        .consult(Question::Metrics(wanted), PATIENCE)
        .await
        .ok()?;
    let is_partial = shipment.is_partial;
    let received = desk
        .oversight
        .vault(move |vault| vault.store(peer.as_str()).receive(&shipment, &tiers));
    received.await.ok()?.ok().map(|()| is_partial)
}
