//! Renders `show tunnels`.

use proto::ops::{Tunnel, TunnelPeer, TunnelsReply};

use crate::render::{TableBuilder, format_size, format_uptime};
use crate::view::{View, ViewOptions};

impl View for TunnelsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.tunnels.is_empty() {
            return "This router has no tunnel.\n".to_owned();
        }
        let mut sections = vec![
            TableBuilder::new(&self.tunnels)
                .column("Tunnel", |it| &it.name)
                .column("Protocol", |it| &it.protocol)
                .column("State", |it| &it.state)
                .optional_column("Node", |it| it.active_node.as_ref())
                .column("Addresses", |it| it.addresses.join(", "))
                .optional_column("Port", |it| it.listen_port)
                .column("Implementation", |it| &it.implementation)
                .render(options.rows),
        ];
        let mut peers: Vec<_> = self
            .tunnels
            .iter()
            .flat_map(|tunnel| tunnel.peers.iter().map(move |it| (tunnel, it)))
            .collect();
        // A limit on rows must not hide the peers that are down.
        peers.sort_by_key(|(_, it)| (it.reason.is_none(), it.state == "idle"));
        let age = |unix_ms| {
            format!(
                "{} ago",
                format_uptime(self.unix_ms.saturating_sub(unix_ms))
            )
        };
        let table = TableBuilder::new(peers)
            .column("Tunnel", |(tunnel, _)| &tunnel.name)
            .column("Peer", |(_, it)| &it.name)
            .column("State", |(_, it)| state_cell(it))
            .optional_column("Addresses", |(_, it)| {
                Some(it.addresses.join(", ")).filter(|it| !it.is_empty())
            })
            .optional_column("Endpoint", |(_, it)| it.endpoint.as_ref())
            .optional_column("Handshake", |(_, it)| it.last_handshake_unix_ms.map(age))
            .column("Received", |(_, it)| format_size(it.received_bytes))
            .column("Sent", |(_, it)| format_size(it.sent_bytes));
        sections.extend((!table.is_empty()).then(|| table.render(options.rows)));
        sections.push(self.tunnels.iter().flat_map(notes).collect());
        sections.retain(|it| !it.is_empty());
        sections.join("\n")
    }
}

fn state_cell(peer: &TunnelPeer) -> String {
    let reason = peer.reason.as_ref();
    reason.map_or_else(|| peer.state.clone(), |it| format!("{} ({it})", peer.state))
}

/// The lines that are too long for a table cell.
fn notes(tunnel: &Tunnel) -> impl Iterator<Item = String> {
    let name = &tunnel.name;
    let fault = tunnel
        .node_fault
        .iter()
        .map(move |it| format!("{name} cannot run on this node: {it}\n"));
    let key = tunnel
        .public_key
        .iter()
        .map(move |it| format!("{name} has the public key {it}\n"));
    let details = tunnel
        .peers
        .iter()
        .filter_map(|it| Some(format!("{}: {}\n", it.name, it.detail.as_ref()?)));
    fault.chain(key).chain(details)
}
