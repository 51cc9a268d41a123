//! Metrics of the DHCP servers and relay agents.

use super::{MetricFamilyInfo, counter, gauge};

#[rustfmt::skip]
pub(super) static DHCP_SERVER_METRICS: MetricFamilyInfo = MetricFamilyInfo {
    path: "dhcp/server",
    title: "DHCP Server Stats",
    label_names: &["network-interface"],
    metrics: &[
        counter("acks", "messages", "DHCPACK messages sent."),
        counter("conflicts", "addresses", "ARP probes that found an address in use by another host."),
        counter("declines", "messages", "DHCPDECLINE messages that withheld an address."),
        counter("ignored", "messages", "Received, but neither answered nor acted on."),
        gauge("leases", "leases", "Unexpired leases, including static and declined ones."),
        counter("malformed", "packets", "Dropped because they are not valid DHCP messages."),
        counter("naks", "messages", "DHCPNAK messages sent."),
        counter("offers", "messages", "DHCPOFFER messages sent."),
        gauge("pool-size", "addresses", "Dynamic addresses."),
        gauge("pool-used", "addresses", "Dynamic addresses that are leased or declined."),
        counter("received", "messages", "Valid messages received."),
        counter("refused", "messages", "Ignored because a host or the interface was at a limit."),
        counter("releases", "messages", "DHCPRELEASE messages that ended a lease."),
        counter("sent", "messages", "Messages sent."),
        counter("shortened", "messages", "Replies that omitted options to fit the client's maximum message size."),
    ],
};
