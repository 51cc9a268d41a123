//! Metrics of the uplinks.

use super::declare::metrics;

metrics! {
    UplinkMetric {
        BandwidthReceived = gauge("bandwidth-received", "bit/s", "IP traffic that this node received from the uplink.");
        BandwidthSent = gauge("bandwidth-sent", "bit/s", "IP traffic that this node sent to the uplink.");
        HasPppoeSession = gauge("has-pppoe-session", "0/1", "Whether a PPPoE uplink has a session.");
        InUse = gauge("in-use", "0/1", "Whether it is the preferred working uplink for IPv4 or IPv6.");
        Latency = gauge("latency", "us", "Round-trip time to the probe target, or else to the gateway; only on the active node.");
        PrefixRemaining = gauge("prefix-remaining", "s", "Time until the delegated prefix of an IPv6 client expires; 0 without one.");
        Up = gauge("up", "0/1", "Whether every address family of the uplink works.");
    }
}
