//! The metrics of the DHCP servers, relay agents and clients, and of the DNS forwarder.

use context::stats::{bool_value, count_value, labeled_stats};
use proto::ops::Stat;
use types::Giid;
use types::stat::{DhcpClientMetric, DhcpServerMetric, DnsMetric, MetricFamily};

use super::Dhcp;

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other families belong to other features"
)]
pub(super) fn stats(feature: &Dhcp, family: MetricFamily) -> Option<Vec<Stat>> {
    match family {
        MetricFamily::DhcpClient => Some(dhcp_client_stats(feature)),
        MetricFamily::DhcpServer => Some(dhcp_server_stats(feature)),
        MetricFamily::Dns => Some(dns_stats(feature)),
        _ => None,
    }
}

/// The metrics of each interface with a DHCP server or relay agent. A relay agent has no pool.
fn dhcp_server_stats(feature: &Dhcp) -> Vec<Stat> {
    let (plan, status) = (feature.service.plan(), feature.service.status());
    let of_interface = |giid: &Giid| {
        let counters = status.counters.get(giid).copied().unwrap_or_default();
        let pool = status.pools.get(giid);
        let values = [
            (DhcpServerMetric::Acks, count_value(counters.acks)),
            (
                DhcpServerMetric::Conflicts,
                count_value(counters.address_conflicts),
            ),
            (DhcpServerMetric::Declines, count_value(counters.declines)),
            (
                DhcpServerMetric::Ignored,
                count_value(counters.ignored_messages),
            ),
            (
                DhcpServerMetric::Leases,
                pool.and_then(|it| count_value(it.leases)),
            ),
            (DhcpServerMetric::Malformed, count_value(counters.malformed)),
            (DhcpServerMetric::Naks, count_value(counters.naks)),
            (DhcpServerMetric::Offers, count_value(counters.offers)),
            (
                DhcpServerMetric::PoolSize,
                pool.and_then(|it| count_value(it.size)),
            ),
            (
                DhcpServerMetric::PoolUsed,
                pool.and_then(|it| count_value(it.used_addresses)),
            ),
            (DhcpServerMetric::Received, count_value(counters.received)),
            (
                DhcpServerMetric::Refused,
                count_value(counters.messages_ignored_by_limits),
            ),
            (DhcpServerMetric::Releases, count_value(counters.releases)),
            (DhcpServerMetric::Sent, count_value(counters.sent)),
            (
                DhcpServerMetric::Shortened,
                count_value(counters.replies_with_omitted_options),
            ),
        ];
        labeled_stats(&[plan.interface_name(*giid).as_str()], values)
    };
    let interfaces = plan.servers.keys().chain(plan.relays.keys());
    interfaces.flat_map(of_interface).collect()
}

fn dhcp_client_stats(feature: &Dhcp) -> Vec<Stat> {
    let (plan, status, now_ms) = (
        feature.service.plan(),
        feature.service.status(),
        feature.node.clock.unix_millis(),
    );
    let mut all = Vec::new();
    for (giid, client) in &status.clients {
        let messages = status.counters.get(giid).copied().unwrap_or_default();
        let ends_ms = client.lease.as_ref().map_or(0, |it| it.expires_ms);
        let remaining_s = ends_ms.saturating_sub(now_ms) / 1_000;
        let malformed = messages.malformed + client.counters.malformed_replies;
        let values = [
            (
                DhcpClientMetric::Declines,
                count_value(client.counters.declines),
            ),
            (
                DhcpClientMetric::HasLease,
                bool_value(client.lease.is_some()),
            ),
            (DhcpClientMetric::LeaseRemaining, count_value(remaining_s)),
            (
                DhcpClientMetric::Leases,
                count_value(client.counters.accepted_leases),
            ),
            (DhcpClientMetric::Malformed, count_value(malformed)),
            (DhcpClientMetric::Naks, count_value(client.counters.naks)),
            (DhcpClientMetric::Received, count_value(messages.received)),
            (DhcpClientMetric::Sent, count_value(messages.sent)),
        ];
        all.extend(labeled_stats(&[&plan.interface_name(*giid)], values));
    }
    all
}

fn dns_stats(feature: &Dhcp) -> Vec<Stat> {
    let dns = feature.service.dns_counters();
    let values = [
        (DnsMetric::AnswersFailed, dns.failed_answers),
        (DnsMetric::AnswersLocal, dns.local_answers),
        (DnsMetric::AnswersRebinding, dns.rebinding_answers),
        (DnsMetric::AnswersTotal, dns.answers),
        (DnsMetric::ConnectionsOpen, dns.open_connections),
        (DnsMetric::ConnectionsTotal, dns.accepted_tcp_connections),
        (DnsMetric::DaemonFailures, dns.daemon_failures),
        (DnsMetric::QueriesBlocked, dns.blocked_queries),
        (DnsMetric::QueriesForwarded, dns.forwarded_queries),
        (DnsMetric::QueriesPending, dns.pending_queries),
        (DnsMetric::QueriesTotal, dns.queries),
    ];
    labeled_stats(&[], values.map(|(name, count)| (name, count_value(count))))
}
