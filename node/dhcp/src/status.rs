//! The state of the services, for `show dhcp` and alarms.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use types::{Giid, MacAddr};

use crate::client::Lease;
use crate::plan::Plan;
use crate::table::Table;
use crate::time::Now;

/// A snapshot of the DHCP services.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// Whether new leases reach the peer; `None` if there is nothing to replicate.
    pub is_synchronized: Option<bool>,
    /// Messages per interface since the node started.
    pub counters: BTreeMap<Giid, Counters>,
    /// The state of the DHCP client on each interface.
    pub clients: BTreeMap<Giid, ClientStatus>,
    pub(crate) write_error: Option<String>,
    pub(crate) is_incomplete: bool,
    /// When a client last found no free address, if that was recent.
    pub(crate) exhausted_ms: BTreeMap<Giid, u64>,
}

/// A snapshot of the DNS forwarder.
#[derive(Default, Eq, PartialEq)]
pub(crate) struct DnsStatus {
    /// Why dnsmasq cannot provide the service.
    pub(crate) error: Option<String>,
    pub(crate) resolver_error: Option<String>,
    pub(crate) has_resolver_answered: Option<bool>,
}

/// The DHCP message counters of one interface.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counters {
    /// Messages received on the interface.
    pub received: u64,
    /// Messages sent on the interface.
    pub sent: u64,
    /// Messages received, but neither answered nor acted on.
    pub ignored: u64,
}

/// The state of a DHCP client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClientStatus {
    /// A state of RFC 2131; `None` on the standby or without a link.
    pub state: Option<&'static str>,
    /// The lease in use, in Unix time. The standby's copy may have expired.
    pub lease: Option<Lease>,
    pub(crate) refusal: Option<String>,
}

/// A lease that the server has granted.
#[derive(Clone, Debug)]
pub struct Granted {
    /// The server's interface.
    pub interface: Giid,
    /// The leased address.
    pub address: Ipv4Addr,
    /// The client's MAC address.
    pub mac: MacAddr,
    /// The client's identifier.
    pub id: Vec<u8>,
    /// The client's name, or empty.
    pub name: String,
    /// Whether the client found the address in use.
    pub is_declined: bool,
    /// The end of the lease, in Unix time.
    pub expires_ms: u64,
}

/// A DHCP or DNS fault that raises an alarm.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The alarm's name.
    pub kind: &'static str,
    /// The affected interface or service.
    pub subject: String,
    /// A description of the fault for operators.
    pub message: String,
}

/// The current alarm conditions.
pub(crate) fn faults(plan: &Plan, dhcp: &Status, dns: &DnsStatus) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut add = |kind, subject: &str, message| {
        faults.push(Fault {
            kind,
            subject: subject.to_owned(),
            message,
        });
    };
    if let Some(error) = &dns.error {
        add("dnsmasq-down", "DNS", format!("DNS is not served: {error}"));
    }
    if let Some(error) = &dns.resolver_error {
        add("dns-no-resolver", "DNS", error.clone());
    }
    if let Some(error) = dhcp.write_error.as_ref().filter(|_| plan.has_leases) {
        let message = format!("{error}; this node keeps new leases in memory");
        add("dhcp-lease-file", "", message);
    } else if dhcp.is_incomplete && !plan.servers.is_empty() {
        let message = "the lease file was lost; only ARP probes protect its leases until the other node answers";
        add("dhcp-lease-file", "", message.to_owned());
    }
    for name in dhcp.exhausted_ms.keys().map(|it| plan.name(*it)) {
        let message = format!("a client on {name} found no free address");
        add("dhcp-pool-exhausted", &name, message);
    }
    for (interface, client) in &dhcp.clients {
        if client.state.is_some() && client.lease.is_none() {
            let (name, refusal) = (plan.name(*interface), client.refusal.as_deref());
            let reason = refusal.unwrap_or("no server has granted one");
            let message = format!("{name} has no DHCP lease: {reason}");
            add("dhcp-no-lease", &name, message);
        }
    }
    faults
}

/// The unexpired leases of the servers in `plan`.
pub(crate) fn granted(plan: &Plan, table: &Table, now: Now) -> Vec<Granted> {
    let mut leases = Vec::new();
    for (interface, server) in &plan.servers {
        let current = table
            .in_subnet(server.address)
            .filter(|(_, it)| it.ends_ms() > now.ms);
        leases.extend(current.map(|(address, it)| Granted {
            interface: *interface,
            address,
            mac: it.host.mac,
            id: it.host.id.clone(),
            name: it.host.name.clone(),
            is_declined: it.is_declined,
            expires_ms: it.ends_unix_ms(now),
        }));
    }
    leases
}
