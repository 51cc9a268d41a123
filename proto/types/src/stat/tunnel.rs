//! Metrics of the VPN tunnels. Their traffic is in the metrics of the interfaces.

use super::{MetricFamilyInfo, gauge};

#[rustfmt::skip]
pub(super) static TUNNEL_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "tunnel",
    title: "Tunnel Stats",
    label_names: &["tunnel"],
    metrics: &[
        gauge("peers-down", "peers", "Sites and users whose handshakes fail."),
        gauge("peers-up", "peers", "Sites and users that are connected."),
        gauge("ready", "0/1", "Whether this node can run the tunnel."),
    ],
};
