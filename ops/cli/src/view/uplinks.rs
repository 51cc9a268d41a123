//! Renders `show uplinks` and the result of `request uplink reconnect`.

use proto::ops::{
    DhcpClient, Ipv6Client, PppoeClient, ReconnectUplinkReply, ShapingQueue, Uplink, UplinksReply,
};

use super::dhcp_client::has_infinite_lease;
use crate::render::{format_timestamp, format_uptime, property_block};
use crate::view::{View, ViewOptions};

/// The name and value of a line. A line with an empty value is left out.
type Property = (&'static str, String);

impl View for UplinksReply {
    fn render_body(&self, _: ViewOptions) -> String {
        if self.uplinks.is_empty() {
            return "No network-interface is an uplink.\n".to_owned();
        }
        let blocks: Vec<_> = self.uplinks.iter().map(uplink_block).collect();
        blocks.join("\n")
    }
}

impl View for ReconnectUplinkReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let action = if self.clients.iter().any(|it| it == "pppoe") {
            "starting a new PPPoE session"
        } else {
            "renewing its leases"
        };
        format!(
            "Uplink {} is {action}; see 'tandem show uplinks'.\n",
            self.interface
        )
    }
}

fn uplink_block(uplink: &Uplink) -> String {
    let usage = if uplink.in_use { ", in use" } else { "" };
    let active_node = uplink
        .active_node
        .as_deref()
        .unwrap_or("unknown; these values may be outdated");
    let mut lines = vec![
        ("State", format!("{}{usage}", uplink.state)),
        ("Last Error", uplink.last_error().to_owned()),
        ("Active Node", active_node.to_owned()),
        ("Addresses", uplink.addresses.join(", ")),
        ("Gateway", uplink.gateway().to_owned()),
        ("IPv6 Gateway", uplink.ipv6_gateway().to_owned()),
        ("Resolvers", uplink.resolvers.join(", ")),
        ("MTU", uplink.mtu.to_string()),
    ];
    lines.extend(uplink.dhcp.iter().flat_map(dhcp_properties));
    lines.extend(uplink.pppoe.iter().flat_map(pppoe_properties));
    lines.extend(
        uplink
            .ipv6
            .iter()
            .flat_map(|it| ipv6_properties(it, uplink.delegated_prefix())),
    );
    lines.extend(uplink.shaping.iter().map(shaping_property));
    lines.retain(|(_, value)| !value.is_empty());
    // A provider's text must not start a line of its own.
    for (_, value) in &mut lines {
        *value = value.replace('\n', " ");
    }
    property_block(&format!("{} ({})", uplink.name, uplink.kind), &lines)
}

fn dhcp_properties(client: &DhcpClient) -> [Property; 2] {
    let expiry = match client.expires_unix_ms {
        Some(_) if has_infinite_lease(client) => "never".to_owned(),
        Some(unix_ms) => format!("{} UTC", format_timestamp(unix_ms)),
        None => String::new(),
    };
    [("DHCP", client.state.clone()), ("Lease Expires", expiry)]
}

fn pppoe_properties(client: &PppoeClient) -> [Property; 3] {
    let concentrator = format!("{} {}", client.concentrator(), client.concentrator_mac());
    [
        ("PPPoE", client.state.clone()),
        (
            "Session ID",
            client.session_id.map_or_default(|it| it.to_string()),
        ),
        ("Concentrator", concentrator.trim().to_owned()),
    ]
}

fn ipv6_properties(client: &Ipv6Client, prefix: &str) -> [Property; 6] {
    let lifetime = |seconds| match seconds {
        Some(u32::MAX) => "infinite".to_owned(),
        Some(seconds) => format_uptime(u64::from(seconds) * 1_000),
        None => String::new(),
    };
    [
        ("IPv6 Client", client.state.clone()),
        ("Delegated Prefix", prefix.to_owned()),
        ("Preferred Lifetime", lifetime(client.preferred_lifetime_s)),
        ("Valid Lifetime", lifetime(client.valid_lifetime_s)),
        ("Former Prefixes", client.stale_prefixes.join(", ")),
        ("DUID", client.duid.clone()),
    ]
}

fn shaping_property(queue: &ShapingQueue) -> Property {
    let name = if queue.direction == "upload" {
        "Upload"
    } else {
        "Download"
    };
    let rate = match queue.bits_per_second / 1_000 {
        kbit if kbit.is_multiple_of(1_000) => format!("{} Mbit/s", kbit / 1_000),
        kbit => format!("{kbit} kbit/s"),
    };
    let value = match &queue.error {
        Some(error) => format!("not shaped to {rate}: {error}"),
        None => format!(
            "{rate} with {}, {} packets sent, {} dropped, {} bytes queued",
            queue.qdisc, queue.sent_packets, queue.dropped_packets, queue.backlog_bytes
        ),
    };
    (name, value)
}
