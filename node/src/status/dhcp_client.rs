//! The DHCP clients in `show dhcp`, and their metrics.

use ::dhcp::ClientStatus;
use proto::ops::{DhcpClient, Stat};

use super::NodeView;
use super::stats::{bool_value, count_value, labeled_stats};

pub(crate) fn client_row(interface: String, status: &ClientStatus) -> DhcpClient {
    let lease = status.lease.as_ref();
    let octets = status.identifier.iter().map(|it| format!("{it:02x}"));
    let routes = lease.into_iter().flat_map(|it| &it.details.routes);
    let routes = routes.map(|(prefix, gateway)| match gateway {
        Some(gateway) => format!("{prefix} via {gateway}"),
        None => format!("{prefix} on link"),
    });
    DhcpClient {
        interface,
        state: status.state.unwrap_or("idle").to_owned(),
        address: lease.map(|it| it.address.to_string()),
        gateway: lease.and_then(|it| Some(it.gateway?.to_string())),
        server: lease.map(|it| it.server.to_string()),
        expires_unix_ms: lease.map(|it| it.expires_ms),
        client_id: octets.collect::<Vec<_>>().join(":"),
        routes: routes.collect(),
        mtu: lease.and_then(|it| it.details.mtu).map(u32::from),
    }
}

pub(super) fn dhcp_client_stats(ctx: &NodeView) -> Vec<Stat> {
    let (plan, status, now_ms) = (ctx.dhcp.plan(), ctx.dhcp.status(), ctx.clock.unix_millis());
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
