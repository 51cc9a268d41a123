//! `show peers`, and the metrics of SVR metadata and session recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use forwarding::{Count, KnownPath, RECOVERY_BOUNDS};
use proto::ops::{PathQuality, PeerPath, PeersReply, Stat};

use super::NodeView;

const METADATA: [(&str, Count); 9] = [
    ("added", Count::Added),
    ("removed", Count::Removed),
    ("add-false-positive-correction", Count::FalsePositive),
    ("hmac invalid", Count::Forged),
    ("stale", Count::Stale),
    ("moved", Count::Moved),
    ("duplication sent", Count::Duplicated),
    ("duplication eliminated", Count::Eliminated),
    ("duplication too-big", Count::TooBigToDuplicate),
];

const RECOVERY: [(&str, Count); 9] = [
    ("peer-restarts", Count::PeerLost),
    ("suspect", Count::Suspect),
    ("probing", Count::Probing),
    ("sent-enable-metadata", Count::SentEnable),
    ("received-enable-metadata", Count::ReceivedEnable),
    ("recovered", Count::Recovered),
    ("rebuilt", Count::Rebuilt),
    ("lost", Count::Lost),
    ("stale-answers", Count::Stale),
];

pub(crate) fn answer_peers(ctx: &NodeView) -> PeersReply {
    let (peers, now) = (ctx.data_plane.status().peers(), ctx.clock.now());
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let path = |KnownPath { plan, state, .. }: &KnownPath| {
        let status = peers
            .spoken_since
            .map_or("standby", |_| state.status.as_str());
        let seen_as = state
            .observed
            .filter(|it| (it.ip, it.port) != (plan.local, wire::svr::PORT));
        PeerPath {
            peer: plan.peer.to_string(),
            interface: plan.interface_name.to_string(),
            destination: state.remote.to_string(),
            status: status.to_owned(),
            status_ms: micros(now.saturating_since(state.since)) / 1_000,
            seen_as: seen_as.map(|it| it.to_string()),
            vector: plan.vector.as_ref().map(ToString::to_string),
            quality: state.quality.map(|quality| PathQuality {
                latency_us: micros(quality.latency),
                jitter_us: micros(quality.jitter),
                loss_percent: f64::from(quality.loss) / 100.0,
                mos: quality.mos(),
            }),
        }
    };
    PeersReply {
        paths: peers.paths.iter().map(path).collect(),
        active_since_unix_ms: peers
            .spoken_since
            .map(|it| ctx.clock.unix_nanos(it) / 1_000_000),
        ..PeersReply::default()
    }
}

pub(crate) fn metadata_stats(ctx: &NodeView) -> Vec<Stat> {
    by_peer(ctx, |path| counts(&METADATA, path))
}

pub(crate) fn recovery_stats(ctx: &NodeView) -> Vec<Stat> {
    by_peer(ctx, |path| {
        let bounds = RECOVERY_BOUNDS.map(|bound| format!("{}-ms", bound.as_millis()));
        let classes = bounds.into_iter().chain(["longer".to_owned()]);
        let classes = classes.map(|class| format!("time-to-recover {class}"));
        let mut all = counts(&RECOVERY, path);
        all.extend(classes.zip(path.tally.times()));
        all
    })
}

/// The figures of each peer, summed over its paths.
fn by_peer(ctx: &NodeView, figures: impl Fn(&KnownPath) -> Vec<(String, u64)>) -> Vec<Stat> {
    let mut sums = BTreeMap::<_, u64>::new();
    for path in &ctx.data_plane.status().peers().paths {
        for (metric, value) in figures(path) {
            *sums
                .entry((metric, path.plan.peer.to_string()))
                .or_default() += value;
        }
    }
    #[expect(clippy::cast_precision_loss, reason = "no counter gets that far")]
    let stat = |((metric, peer), value)| Stat {
        metric,
        labels: vec![peer],
        value: value as f64,
    };
    sums.into_iter().map(stat).collect()
}

fn counts(which: &[(&str, Count)], path: &KnownPath) -> Vec<(String, u64)> {
    let count = |(metric, what): &(&str, Count)| ((*metric).to_owned(), path.tally.get(*what));
    which.iter().map(count).collect()
}
