//! `show peers`, and the metrics of SVR metadata and session recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use forwarding::{PathCounter, PathSnapshot, SESSION_RECOVERY_TIME_BUCKETS};
use ops::ApiError;
use proto::ops::{PathQuality, PeerPath, PeersReply, ShowPeersRequest, Stat};
use types::{Endpoint, Instant};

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
    let active_since = peers.node_active_since;
    let mut paths: Vec<_> = peers.paths.iter().collect();
    // Learned paths are listed in the order in which they appeared, which differs after each restart.
    paths.sort_by_key(|it| {
        it.plan
            .learned_interface()
            .map(|name| (&it.plan.peer, name, it.plan.interface))
    });
    let mut paths: Vec<_> = paths.into_iter().map(|it| describe_path(it, now)).collect();
    let mut listed = BTreeSet::new();
    let adjacencies = peers.plan.paths.iter();
    let waiting = adjacencies
        .filter(|it| peers.paths_to(it.peer.as_str()).next().is_none() && listed.insert(&it.peer));
    paths
        .extend(waiting.map(|it| {
            describe_waiting_peer(it, now.saturating_since(active_since.unwrap_or(now)))
        }));
    for path in paths.iter_mut().filter(|_| active_since.is_none()) {
        "standby".clone_into(&mut path.status);
    }
    PeersReply {
        paths,
        active_since_unix_ms: peers.node_active_since.map(|it| ctx.unix_ms(it)),
        ..super::peer_keys::reply_with_authentication(ctx)
    }
}

/// The name of a path among those to its peer, for metrics. That of a learned path does not change with its address.
pub(crate) fn path_name(path: &PathSnapshot) -> String {
    let (plan, interface) = (&path.plan, &path.plan.interface_name);
    match plan.learned_interface() {
        Some(learned) if plan.remote_ip.is_ipv4() => format!("{interface}/{learned}"),
        Some(learned) => format!("{interface}/{learned}/ipv6"),
        None => format!("{interface}/{}", path.state.peer_endpoint),
    }
}

fn describe_path(path: &PathSnapshot, now: Instant) -> PeerPath {
    let (plan, state) = (&path.plan, &path.state);
    let seen_as = state.local_seen_by_peer.filter(|_| state.is_behind_nat);
    let mtu = path
        .known_mtu(now)
        .filter(|_| state.status != svr::Status::Down);
    PeerPath {
        peer: plan.peer.to_string(),
        interface: plan.interface_name.to_string(),
        destination: state.peer_endpoint.to_string(),
        status: state.status.as_str().to_owned(),
        status_ms: micros(now.saturating_since(state.status_since)) / 1_000,
        seen_as: seen_as.map(|it| it.to_string()),
        vector: plan.path_label.as_ref().map(ToString::to_string),
        quality: state.quality.map(|quality| PathQuality {
            latency_us: micros(quality.latency),
            jitter_us: micros(quality.jitter),
            loss_percent: f64::from(quality.loss_basis_points) / 100.0,
            mos: quality.mean_opinion_score(),
        }),
        mtu: mtu.map(u32::from),
        peer_interface: path.peer_interface.as_ref().map(ToString::to_string),
        learned: plan.is_learned(),
        outbound_only: path.is_outbound_only(),
        peer_outbound_only: state.peer_is_outbound_only,
        name: path_name(path),
    }
}

/// The row of a peer from which `adjacency` has not learned a path, after waiting for `waited`.
fn describe_waiting_peer(adjacency: &svr::PathPlan, waited: Duration) -> PeerPath {
    PeerPath {
        peer: adjacency.peer.to_string(),
        interface: adjacency.interface_name.to_string(),
        destination: Endpoint::new(adjacency.remote_ip, wire::svr::PORT).to_string(),
        status: "waiting".to_owned(),
        status_ms: micros(waited) / 1_000,
        vector: adjacency.path_label.as_ref().map(ToString::to_string),
        learned: adjacency.is_learned(),
        name: adjacency.interface_name.to_string(),
        ..PeerPath::default()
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
