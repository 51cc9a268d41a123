//! `show peers`, and the metrics of SVR metadata and session recovery.

use std::collections::BTreeMap;

use forwarding::{PathCounter, PathSnapshot, SESSION_RECOVERY_TIME_BUCKETS};
use ops::ApiError;
use proto::ops::{PathQuality, PeerPath, PeersReply, ShowPeersRequest, Stat};

use super::{NodeView, Query};
use crate::process::format::{count_to_f64, micros};

const SVR_METADATA_METRICS: [(&str, PathCounter); 9] = [
    ("added", PathCounter::MetadataAdded),
    ("removed", PathCounter::MetadataRemoved),
    ("add-false-positive-correction", PathCounter::FalsePositive),
    ("hmac invalid", PathCounter::Forged),
    ("stale", PathCounter::Stale),
    ("moved", PathCounter::SessionMoved),
    ("duplication sent", PathCounter::Duplicated),
    ("duplication eliminated", PathCounter::DuplicateEliminated),
    ("duplication too-big", PathCounter::TooBigToDuplicate),
];

const SVR_SESSION_RECOVERY_METRICS: [(&str, PathCounter); 9] = [
    ("peer-restarts", PathCounter::PeerRestart),
    ("suspect", PathCounter::SessionSuspect),
    ("probing", PathCounter::SessionProbed),
    ("sent-enable-metadata", PathCounter::SentEnableMetadata),
    (
        "received-enable-metadata",
        PathCounter::ReceivedEnableMetadata,
    ),
    ("recovered", PathCounter::SessionRecovered),
    ("rebuilt", PathCounter::SessionRebuilt),
    ("lost", PathCounter::SessionLost),
    ("stale-answers", PathCounter::Stale),
];

impl Query for ShowPeersRequest {
    async fn answer(self, ctx: &NodeView) -> Result<PeersReply, ApiError> {
        Ok(answer_peers(ctx))
    }
}

pub(crate) fn answer_peers(ctx: &NodeView) -> PeersReply {
    let (peers, now) = (ctx.data_plane.status().svr_peers(), ctx.clock.now());
    let path = |PathSnapshot { plan, state, .. }: &PathSnapshot| {
        let active_since = peers.node_active_since;
        let status = active_since.map_or("standby", |_| state.status.as_str());
        let seen_as = state
            .local_seen_by_peer
            .filter(|it| (it.ip, it.port) != (plan.local_ip, wire::svr::PORT));
        PeerPath {
            peer: plan.peer.to_string(),
            interface: plan.interface_name.to_string(),
            destination: state.peer_endpoint.to_string(),
            status: status.to_owned(),
            status_ms: micros(now.saturating_since(state.status_since)) / 1_000,
            seen_as: seen_as.map(|it| it.to_string()),
            vector: plan.path_label.as_ref().map(ToString::to_string),
            quality: state.quality.map(|quality| PathQuality {
                latency_us: micros(quality.latency),
                jitter_us: micros(quality.jitter),
                loss_percent: f64::from(quality.loss_basis_points) / 100.0,
                mos: quality.mean_opinion_score(),
            }),
        }
    };
    PeersReply {
        paths: peers.paths.iter().map(path).collect(),
        active_since_unix_ms: peers.node_active_since.map(|it| ctx.unix_ms(it)),
        ..PeersReply::default()
    }
}

pub(crate) fn svr_metadata_stats(ctx: &NodeView) -> Vec<Stat> {
    sum_by_peer(ctx, |path| read_path_counters(&SVR_METADATA_METRICS, path))
}

pub(crate) fn svr_session_recovery_stats(ctx: &NodeView) -> Vec<Stat> {
    sum_by_peer(ctx, |path| {
        let bounds = SESSION_RECOVERY_TIME_BUCKETS.map(|bound| format!("{}-ms", bound.as_millis()));
        let classes = bounds.into_iter().chain(["longer".to_owned()]);
        let classes = classes.map(|class| format!("time-to-recover {class}"));
        let mut all = read_path_counters(&SVR_SESSION_RECOVERY_METRICS, path);
        all.extend(classes.zip(path.counters.session_recovery_time_histogram()));
        all
    })
}

/// Sums the values that `counters` returns for each SVR path into one `Stat` per metric and peer router.
fn sum_by_peer(
    ctx: &NodeView,
    counters: impl Fn(&PathSnapshot) -> Vec<(String, u64)>,
) -> Vec<Stat> {
    let mut sums = BTreeMap::<_, u64>::new();
    for path in &ctx.data_plane.status().svr_peers().paths {
        for (metric, value) in counters(path) {
            let peer = path.plan.peer.to_string();
            *sums.entry((metric, peer)).or_default() += value;
        }
    }
    let stat = |((metric, peer), value)| Stat {
        metric,
        labels: vec![peer],
        value: count_to_f64(value),
    };
    sums.into_iter().map(stat).collect()
}

fn read_path_counters(which: &[(&str, PathCounter)], path: &PathSnapshot) -> Vec<(String, u64)> {
    let count =
        |(metric, what): &(&str, PathCounter)| ((*metric).to_owned(), path.counters.get(*what));
    which.iter().map(count).collect()
}
