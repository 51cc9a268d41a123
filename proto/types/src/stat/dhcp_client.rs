//! Metrics of the DHCP clients.

use super::declare::metrics;

metrics! {
    DhcpClientMetric {
        Declines = counter("declines", "times", "Addresses declined because another host used them.");
        HasLease = gauge("has-lease", "0/1", "Whether the interface has a leased address.");
        LeaseRemaining = gauge("lease-remaining", "s", "Time until the lease ends; 0 without one.");
        Leases = counter("leases", "times", "Leases obtained, extended or confirmed.");
        Malformed = counter("malformed", "packets", "Replies that were truncated, lacked a required option or had an impossible value.");
        Naks = counter("naks", "times", "Requests that a server refused.");
        Received = counter("received", "packets", "DHCP messages received on the interface.");
        Sent = counter("sent", "packets", "DHCP messages sent on the interface.");
    }
}
