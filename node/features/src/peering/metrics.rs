//! The metrics of paths, SVR metadata and session recovery.

use std::collections::BTreeMap;

use context::format::count_to_f64;
use context::stats::{bool_value, labeled_stats};
use forwarding::{PathCounter, PathSnapshot, SESSION_RECOVERY_TIME_BUCKETS};
use proto::ops::{PeerPath, Stat};
use types::stat::MetricFamily;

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

fn svr_metadata_stats(feature: &Peering) -> Vec<Stat> {
    sum_by_peer(feature, |path| {
        read_path_counters(&SVR_METADATA_METRICS, path)
    })
}

fn svr_session_recovery_stats(feature: &Peering) -> Vec<Stat> {
    sum_by_peer(feature, |path| {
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

fn read_path_counters(which: &[(&str, PathCounter)], path: &PathSnapshot) -> Vec<(String, u64)> {
    let count =
        |(metric, what): &(&str, PathCounter)| ((*metric).to_owned(), path.counters.get(*what));
    which.iter().map(count).collect()
}

fn peer_path_stats(path: &PeerPath) -> Vec<Stat> {
    let quality = path.quality;
    let values = [
        ("jitter", quality.map(|it| count_to_f64(it.jitter_us))),
        ("latency", quality.map(|it| count_to_f64(it.latency_us))),
        ("loss", quality.map(|it| it.loss_percent)),
        ("mtu", path.mtu.map(f64::from)),
        ("up", bool_value(path.status == "up")),
    ];
    labeled_stats(&[&path.peer, &path.name], values)
}
