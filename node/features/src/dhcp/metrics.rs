//! The metrics of the DHCP servers, relay agents and clients, and of the DNS forwarder.

use context::stats::{bool_value, count_value, labeled_stats};
use proto::ops::Stat;
use types::Giid;
use types::stat::MetricFamily;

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
            ("acks", count_value(counters.acks)),
            ("conflicts", count_value(counters.address_conflicts)),
            ("declines", count_value(counters.declines)),
            ("ignored", count_value(counters.ignored_messages)),
            ("leases", pool.and_then(|it| count_value(it.leases))),
            ("malformed", count_value(counters.malformed)),
            ("naks", count_value(counters.naks)),
            ("offers", count_value(counters.offers)),
            ("pool-size", pool.and_then(|it| count_value(it.size))),
            (
                "pool-used",
                pool.and_then(|it| count_value(it.used_addresses)),
            ),
            ("received", count_value(counters.received)),
            ("refused", count_value(counters.messages_ignored_by_limits)),
            ("releases", count_value(counters.releases)),
            ("sent", count_value(counters.sent)),
            (
                "shortened",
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
            ("declines", count_value(client.counters.declines)),
            ("has-lease", bool_value(client.lease.is_some())),
            ("lease-remaining", count_value(remaining_s)),
            ("leases", count_value(client.counters.accepted_leases)),
            ("malformed", count_value(malformed)),
            ("naks", count_value(client.counters.naks)),
            ("received", count_value(messages.received)),
            ("sent", count_value(messages.sent)),
        ];
        all.extend(labeled_stats(&[&plan.interface_name(*giid)], values));
    }
    all
}

fn dns_stats(feature: &Dhcp) -> Vec<Stat> {
    let dns = feature.service.dns_counters();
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
