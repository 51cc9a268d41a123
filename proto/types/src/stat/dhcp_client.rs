//! Metrics of the DHCP clients.

use super::{MetricFamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static DHCP_CLIENT_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "dhcp-client",
    title: "DHCP Client Stats",
    label_names: &["network-interface"],
    metrics: &[
        counter("declines", "times", "Addresses declined because another host used them."),
        gauge("has-lease", "0/1", "Whether the interface has a leased address."),
        gauge("lease-remaining", "s", "Time until the lease ends; 0 without one."),
        counter("leases", "times", "Leases obtained, extended or confirmed."),
        counter("malformed", "packets", "Replies that were truncated, lacked a required option or had an impossible value."),
        counter("naks", "times", "Requests that a server refused."),
        counter("received", "packets", "DHCP messages received on the interface."),
        counter("sent", "packets", "DHCP messages sent on the interface."),
    ],
};
