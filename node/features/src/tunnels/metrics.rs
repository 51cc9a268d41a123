//! The metrics of each tunnel.

use context::stats::{bool_value, count_value, labeled_stats};
use proto::ops::{Stat, Tunnel};
use types::stat::{MetricFamily, TunnelMetric};

use super::Tunnels;
use super::status::tunnel_states;

pub(super) fn stats(tunnels: &Tunnels, family: MetricFamily) -> Option<Vec<Stat>> {
    (family == MetricFamily::Tunnels).then(|| tunnel_stats(tunnels))
}

fn tunnel_stats(tunnels: &Tunnels) -> Vec<Stat> {
    let stats_of = |tunnel: Tunnel| {
        let count =
            |state| count_value(tunnel.peers.iter().filter(|it| it.state == state).count() as u64);
        let ready = bool_value(tunnel.node_fault.is_none());
        labeled_stats(
            &[&tunnel.name],
            [
                (TunnelMetric::PeersDown, count("down")),
                (TunnelMetric::PeersUp, count("up")),
                (TunnelMetric::Ready, ready),
            ],
        )
    };
    tunnel_states(tunnels)
        .into_iter()
        .flat_map(stats_of)
        .collect()
}
