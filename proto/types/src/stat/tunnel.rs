//! Metrics of the VPN tunnels. Their traffic is in the metrics of the interfaces.

use super::declare::metrics;

metrics! {
    TunnelMetric {
        PeersDown = gauge("peers-down", "peers", "Sites and users whose handshakes fail.");
        PeersUp = gauge("peers-up", "peers", "Sites and users that are connected.");
        Ready = gauge("ready", "0/1", "Whether this node can run the tunnel.");
    }
}
