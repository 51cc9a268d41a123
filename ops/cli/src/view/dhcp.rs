//! Renders `show dhcp`: the DHCP role of each interface, and the leases.

use proto::ops::{DhcpClient, DhcpInterface, DhcpLease, DhcpReply};

use crate::render::{Table, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for DhcpReply {
    fn body(&self, look: ViewOptions) -> String {
        let mut lines: Vec<_> = self
            .faults
            .iter()
            .map(|fault| format!("Fault: {fault}\n"))
            .collect();
        match self.replicated {
            Some(true) => lines.push("Leases are replicated to the other node.\n".to_owned()),
            Some(false) => lines.push(
                "Leases are not replicated: new clients get only this node's half of a pool.\n"
                    .to_owned(),
            ),
            None => {}
        }
        if !self.resolvers.is_empty() {
            lines.push(format!(
                "Upstream resolvers: {}\n",
                self.resolvers.join(", ")
            ));
        }
        let mut parts = vec![lines.concat()];
        if self.interfaces.is_empty() {
            parts.push("No interface has a DHCP server, relay or client.\n".to_owned());
        } else {
            let titles = [
                "Interface",
                "Mode",
                "Pool Use",
                "Received",
                "Sent",
                "Ignored",
            ];
            parts.push(
                Table::with_rows(titles, self.interfaces.iter().map(interface)).render(look.rows),
            );
        }
        if !self.clients.is_empty() {
            let titles = [
                "Client",
                "State",
                "Address",
                "Gateway",
                "Server",
                "Expires (UTC)",
            ];
            parts.push(Table::with_rows(titles, self.clients.iter().map(client)).render(look.rows));
        }
        if !self.leases.is_empty() {
            let titles = [
                "Interface",
                "Address",
                "MAC Address",
                "Host Name",
                "Kind",
                "Expires (UTC)",
            ];
            parts.push(Table::with_rows(titles, self.leases.iter().map(lease)).render(look.rows));
        }
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }
}

fn interface(it: &DhcpInterface) -> [String; 6] {
    let pool = it
        .pool_used
        .zip(it.pool_size)
        .map(|(used, size)| format!("{used} of {size}"));
    [
        it.interface.clone(),
        it.mode.clone(),
        pool.unwrap_or_default(),
        it.received.to_string(),
        it.sent.to_string(),
        it.ignored.to_string(),
    ]
}

fn client(it: &DhcpClient) -> [String; 6] {
    let expires = it.expires_unix_ms.map(format_timestamp).unwrap_or_default();
    [
        it.interface.as_str(),
        &it.state,
        it.address(),
        it.gateway(),
        it.server(),
        &expires,
    ]
    .map(str::to_owned)
}

fn lease(it: &DhcpLease) -> [String; 6] {
    [
        &it.interface,
        &it.address,
        &it.mac,
        &it.host_name,
        &it.kind,
        &format_timestamp(it.expires_unix_ms),
    ]
    .map(String::clone)
}
