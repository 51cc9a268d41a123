//! The metrics of the DHCP servers and relay agents.

use proto::ops::Stat;
use types::Giid;

use super::NodeView;
use super::stats::{count_value, labeled_stats};

/// The metrics of each interface with a DHCP server or relay agent. A relay agent has no pool.
pub(super) fn dhcp_server_stats(ctx: &NodeView) -> Vec<Stat> {
    let (plan, status) = (ctx.dhcp.plan(), ctx.dhcp.status());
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
