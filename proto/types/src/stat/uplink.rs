//! Metrics of the uplinks.

use super::{MetricFamilyInfo, gauge};

#[rustfmt::skip]
pub(super) static UPLINK_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "uplink",
    title: "Uplink Stats",
    label_names: &["network-interface"],
    metrics: &[
        gauge("bandwidth-received", "bit/s", "IP traffic that this node received from the uplink."),
        gauge("bandwidth-sent", "bit/s", "IP traffic that this node sent to the uplink."),
        gauge("has-pppoe-session", "0/1", "Whether a PPPoE uplink has a session."),
        gauge("in-use", "0/1", "Whether it is the preferred working uplink for IPv4 or IPv6."),
        gauge("latency", "us", "Round-trip time to the probe target, or else to the gateway; only on the active node."),
        gauge("prefix-remaining", "s", "Time until the delegated prefix of an IPv6 client expires; 0 without one."),
        gauge("up", "0/1", "Whether every address family of the uplink works."),
    ],
};
