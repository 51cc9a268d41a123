//! Metrics of the DHCP servers and relay agents.

use super::declare::metrics;

metrics! {
    DhcpServerMetric {
        Acks = counter("acks", "messages", "DHCPACK messages sent.");
        Conflicts = counter("conflicts", "addresses", "ARP probes that found an address in use by another host.");
        Declines = counter("declines", "messages", "DHCPDECLINE messages that withheld an address.");
        Ignored = counter("ignored", "messages", "Received, but neither answered nor acted on.");
        Leases = gauge("leases", "leases", "Unexpired leases, including static and declined ones.");
        Malformed = counter("malformed", "packets", "Dropped because they are not valid DHCP messages.");
        Naks = counter("naks", "messages", "DHCPNAK messages sent.");
        Offers = counter("offers", "messages", "DHCPOFFER messages sent.");
        PoolSize = gauge("pool-size", "addresses", "Dynamic addresses.");
        PoolUsed = gauge("pool-used", "addresses", "Dynamic addresses that are leased or declined.");
        Received = counter("received", "messages", "Valid messages received.");
        Refused = counter("refused", "messages", "Ignored because a host or the interface was at a limit.");
        Releases = counter("releases", "messages", "DHCPRELEASE messages that ended a lease.");
        Sent = counter("sent", "messages", "Messages sent.");
        Shortened = counter("shortened", "messages", "Replies that omitted options to fit the client's maximum message size.");
    }
}
