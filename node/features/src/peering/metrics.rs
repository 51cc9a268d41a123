//! The metrics of paths, SVR metadata and session recovery.

use std::collections::BTreeMap;

use context::format::count_to_f64;
use context::stats::{bool_value, labeled_stats};
use forwarding::{PathCounter, PathSnapshot, SESSION_RECOVERY_TIME_BUCKETS};
use proto::ops::{PeerPath, Stat};
use types::stat::{
    MetadataMetric, MetricFamily, MetricName, PeerPathMetric, SessionRecoveryMetric,
};

use super::{Peering, answer_peers};

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other families belong to other features"
)]
pub(super) fn stats(feature: &Peering, family: MetricFamily) -> Option<Vec<Stat>> {
    match family {
        MetricFamily::Metadata => Some(svr_metadata_stats(feature)),
        MetricFamily::SessionRecovery => Some(svr_session_recovery_stats(feature)),
        MetricFamily::PeerPaths => Some(
            answer_peers(feature)
                .paths
                .iter()
                .flat_map(peer_path_stats)
                .collect(),
        ),
        _ => None,
    }
}

const SVR_METADATA_METRICS: [(MetadataMetric, PathCounter); 9] = [
    (MetadataMetric::Added, PathCounter::MetadataAdded),
    (MetadataMetric::Removed, PathCounter::MetadataRemoved),
    (
        MetadataMetric::AddFalsePositiveCorrection,
        PathCounter::FalsePositive,
    ),
    (MetadataMetric::HmacInvalid, PathCounter::Forged),
    (MetadataMetric::Stale, PathCounter::Stale),
    (MetadataMetric::Moved, PathCounter::SessionMoved),
    (MetadataMetric::DuplicationSent, PathCounter::Duplicated),
    (
        MetadataMetric::DuplicationEliminated,
        PathCounter::DuplicateEliminated,
    ),
    (
        MetadataMetric::DuplicationTooBig,
        PathCounter::TooBigToDuplicate,
    ),
];

const SVR_SESSION_RECOVERY_METRICS: [(SessionRecoveryMetric, PathCounter); 9] = [
    (
        SessionRecoveryMetric::PeerRestarts,
        PathCounter::PeerRestart,
    ),
    (SessionRecoveryMetric::Suspect, PathCounter::SessionSuspect),
    (SessionRecoveryMetric::Probing, PathCounter::SessionProbed),
    (
        SessionRecoveryMetric::SentEnableMetadata,
        PathCounter::SentEnableMetadata,
    ),
    (
        SessionRecoveryMetric::ReceivedEnableMetadata,
        PathCounter::ReceivedEnableMetadata,
    ),
    (
        SessionRecoveryMetric::Recovered,
        PathCounter::SessionRecovered,
    ),
    (SessionRecoveryMetric::Rebuilt, PathCounter::SessionRebuilt),
    (SessionRecoveryMetric::Lost, PathCounter::SessionLost),
    (SessionRecoveryMetric::StaleAnswers, PathCounter::Stale),
];

const RECOVERY_TIME_METRICS: [SessionRecoveryMetric; SESSION_RECOVERY_TIME_BUCKETS.len() + 1] = [
    SessionRecoveryMetric::TimeToRecover1Ms,
    SessionRecoveryMetric::TimeToRecover10Ms,
    SessionRecoveryMetric::TimeToRecover100Ms,
    SessionRecoveryMetric::TimeToRecover1000Ms,
    SessionRecoveryMetric::TimeToRecoverLonger,
];

fn svr_metadata_stats(feature: &Peering) -> Vec<Stat> {
    sum_by_peer(feature, |path| {
        read_path_counters(&SVR_METADATA_METRICS, path)
    })
}

fn svr_session_recovery_stats(feature: &Peering) -> Vec<Stat> {
    sum_by_peer(feature, |path| {
        let mut all = read_path_counters(&SVR_SESSION_RECOVERY_METRICS, path);
        all.extend(
            RECOVERY_TIME_METRICS
                .into_iter()
                .map(|it| it.info().display_name())
                .zip(path.counters.session_recovery_time_histogram()),
        );
        all
    })
}

/// Sums the values that `counters` returns for each SVR path into one `Stat` per metric and peer router.
fn sum_by_peer(
    feature: &Peering,
    counters: impl Fn(&PathSnapshot) -> Vec<(String, u64)>,
) -> Vec<Stat> {
    let mut sums = BTreeMap::<_, u64>::new();
    for path in &feature.node.data_plane.status().svr_peers().paths {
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

fn read_path_counters(
    which: &[(impl MetricName, PathCounter)],
    path: &PathSnapshot,
) -> Vec<(String, u64)> {
    let counts = which
        .iter()
        .map(|(metric, what)| (metric.info().display_name(), path.counters.get(*what)));
    counts.collect()
}

fn peer_path_stats(path: &PeerPath) -> Vec<Stat> {
    let quality = path.quality;
    let values = [
        (
            PeerPathMetric::Jitter,
            quality.map(|it| count_to_f64(it.jitter_us)),
        ),
        (
            PeerPathMetric::Latency,
            quality.map(|it| count_to_f64(it.latency_us)),
        ),
        (PeerPathMetric::Loss, quality.map(|it| it.loss_percent)),
        (PeerPathMetric::Mtu, path.mtu.map(f64::from)),
        (PeerPathMetric::Up, bool_value(path.status == "up")),
    ];
    labeled_stats(&[&path.peer, &path.name], values)
}
