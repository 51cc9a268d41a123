//! Renders `show dhcp`: the DHCP role of each interface, and the leases.

use proto::ops::{ClearDhcpLeasesReply, DhcpClient, DhcpInterface, DhcpLease, DhcpReply};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for DhcpReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let faults = self.faults.iter().map(|fault| format!("Fault: {fault}\n"));
        let mut lines: Vec<_> = faults.collect();
        match self.replicated {
            Some(true) => lines.push("Leases are replicated to the other node.\n".to_owned()),
            Some(false) => lines.push(
                "Leases are not replicated: new clients get only this node's half of a pool.\n"
                    .to_owned(),
            ),
            None => {}
        }
        if !self.resolvers.is_empty() {
            let resolvers = self.resolvers.join(", ");
            lines.push(format!("Upstream resolvers: {resolvers}\n"));
        }
        let mut parts = vec![lines.concat()];
        if self.interfaces.is_empty() {
            parts.push("No interface has a DHCP server, relay or client.\n".to_owned());
        } else {
            parts.push(interfaces_table(&self.interfaces, options.rows));
        }
        if !self.clients.is_empty() {
            parts.push(clients_table(&self.clients, options.rows));
            parts.push(super::dhcp_client::client_details(&self.clients));
        }
        if !self.leases.is_empty() {
            parts.push(leases_table(&self.leases, options.rows));
        }
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }
}

impl View for ClearDhcpLeasesReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let note = match self.replicated {
            Some(false) => {
                "The other node is unreachable. Dynamic addresses that it knows stay reserved until it returns.\n"
            }
            Some(true) | None => "",
        };
        format!("Leases cleared: {}\n{note}", self.cleared)
    }
}

pub(crate) fn dhcp_leases(reply: &DhcpReply, options: ViewOptions) -> String {
    if reply.leases.is_empty() {
        return "No client has a lease.\n".to_owned();
    }
    leases_table(&reply.leases, options.rows)
}

fn interfaces_table(all: &[DhcpInterface], rows: RowLimit) -> String {
    let pool_use = |it: &DhcpInterface| match it.pool_used.zip(it.pool_size) {
        Some((used, size)) => format!("{used} of {size}"),
        None => String::new(),
    };
    TableBuilder::new(all)
        .column("Interface", |it| &it.interface)
        .column("Mode", |it| &it.mode)
        .column("Pool Use", pool_use)
        .column("Received", |it| it.received)
        .column("Sent", |it| it.sent)
        .column("Ignored", |it| it.ignored)
        .render(rows)
}

fn clients_table(all: &[DhcpClient], rows: RowLimit) -> String {
    let expiry = |it: &DhcpClient| {
        if super::dhcp_client::has_infinite_lease(it) {
            return "never".to_owned();
        }
        it.expires_unix_ms.map_or_default(format_timestamp)
    };
    TableBuilder::new(all)
        .column("Client", |it| &it.interface)
        .column("State", |it| &it.state)
        .column("Address", DhcpClient::address)
        .column("Gateway", DhcpClient::gateway)
        .column("Server", DhcpClient::server)
        .column("Expires (UTC)", expiry)
        .render(rows)
}

fn leases_table(all: &[DhcpLease], rows: RowLimit) -> String {
    TableBuilder::new(all)
        .column("Interface", |it| &it.interface)
        .column("Address", |it| &it.address)
        .column("MAC Address", |it| &it.mac)
        .column("Host Name", |it| &it.host_name)
        .column("Kind", |it| &it.kind)
        .column("Expires (UTC)", |it| format_timestamp(it.expires_unix_ms))
        .render(rows)
}
