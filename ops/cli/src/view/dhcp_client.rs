//! Renders the result of `request dhcp renew` and `release`, and the details of the router's own leases.

use proto::ops::{DhcpClient, DhcpClientReply};

use crate::render::format_timestamp;
use crate::view::{View, ViewOptions};

impl View for DhcpClientReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let client = self.client.clone().unwrap_or_default();
        let (name, address) = (&client.interface, client.address());
        if self.granted && has_infinite_lease(&client) {
            format!("{name} has leased {address} with no time limit.\n")
        } else if self.granted {
            let end = format_timestamp(client.expires_unix_ms());
            format!("{name} has leased {address} until {end} UTC.\n")
        } else if client.state == "released" {
            format!(
                "Released the lease of {name}. 'tandem request dhcp renew {name}' obtains a new one.\n"
            )
        } else {
            format!(
                "No server has granted {name} a lease yet. The client keeps asking; see 'tandem show dhcp'.\n"
            )
        }
    }
}

/// Whether the client's lease never ends. Its lease time is then `u32::MAX` seconds (RFC 2131 §3.3), so its end is at
/// least that long after 1970.
pub(super) fn has_infinite_lease(client: &DhcpClient) -> bool {
    client.expires_unix_ms() / 1_000 >= u64::from(u32::MAX)
}

/// The identifier, MTU and classless routes of each client, one per line.
pub(super) fn client_details(clients: &[DhcpClient]) -> String {
    let mut lines = Vec::new();
    for client in clients {
        let (name, id) = (&client.interface, &client.client_id);
        if !id.is_empty() {
            lines.push(format!("Client identifier of {name}: {id}\n"));
        }
        lines.extend(client.mtu.map(|it| format!("Leased MTU of {name}: {it}\n")));
        let routes = client.routes.iter();
        lines.extend(routes.map(|it| format!("Leased route of {name}: {it}\n")));
    }
    lines.concat()
}
