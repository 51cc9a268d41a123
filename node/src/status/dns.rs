//! The metrics of the DNS forwarder.

use proto::ops::Stat;

use super::NodeView;
use super::stats::{count_value, labeled_stats};

pub(super) fn dns_stats(ctx: &NodeView) -> Vec<Stat> {
    let dns = ctx.dhcp.dns_counters();
    let values = [
        ("answers failed", dns.failed_answers),
        ("answers local", dns.local_answers),
        ("answers total", dns.answers),
        ("connections open", dns.open_connections),
        ("connections total", dns.accepted_tcp_connections),
        ("daemon-failures", dns.daemon_failures),
        ("queries forwarded", dns.forwarded_queries),
        ("queries pending", dns.pending_queries),
        ("queries total", dns.queries),
    ];
    labeled_stats(&[], values.map(|(name, count)| (name, count_value(count))))
}
