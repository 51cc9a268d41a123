//! `show peers`, and the state of each path for events.

mod keys;

use std::collections::BTreeSet;
use std::time::Duration;

use alarms::Topic;
use context::ObjectState;
use context::format::micros;
use forwarding::PathSnapshot;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{PathQuality, PeerPath, PeersReply, ShowPeersRequest};
use types::{Endpoint, Instant};

use super::Peering;

impl Handler<ShowPeersRequest> for Peering {
    async fn handle(&self, _: ShowPeersRequest, _: &CallContext) -> Result<PeersReply, ApiError> {
        Ok(answer_peers(self))
    }
}

pub(crate) fn answer_peers(feature: &Peering) -> PeersReply {
    let (peers, now) = (
        feature.node.data_plane.status().svr_peers(),
        feature.node.clock.now(),
    );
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
        active_since_unix_ms: peers.node_active_since.map(|it| feature.node.unix_ms(it)),
        ..keys::reply_with_authentication(feature)
    }
}

/// The name of a path among those to its peer, for metrics. That of a learned path does not change with its address.
pub fn path_name(path: &PathSnapshot) -> String {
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

pub(super) fn states(feature: &Peering) -> Vec<ObjectState> {
    let state = |it: PeerPath| {
        let object = format!(
            "{} {} at {} by {}",
            super::PEER_PATH_EVENT_PREFIX,
            it.peer,
            it.destination,
            it.interface
        );
        ObjectState::new(Topic::Routing, object, format!("is {}", it.status))
    };
    answer_peers(feature).paths.into_iter().map(state).collect()
}
