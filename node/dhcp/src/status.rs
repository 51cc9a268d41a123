//! The state of the services, for `show dhcp` and alarms.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use types::{Giid, MacAddr};

use crate::client::Lease;
use crate::plan::Plan;
use crate::table::LeaseTable;
use crate::time::Now;

/// A snapshot of the DHCP services.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// Whether new leases reach the peer; `None` if there is nothing to replicate.
    pub is_synchronized: Option<bool>,
    /// The DHCP message counters of each interface since the node started.
    pub counters: BTreeMap<Giid, Counters>,
    /// The state of the DHCP client on each interface.
    pub clients: BTreeMap<Giid, ClientStatus>,
    pub(crate) write_error: Option<String>,
    pub(crate) is_table_incomplete: bool,
    /// For each interface whose pool was recently exhausted, when a client last found no free address (monotonic ms).
    pub(crate) exhausted_at: BTreeMap<Giid, u64>,
}

#[derive(Default, Eq, PartialEq)]
pub(crate) struct DnsStatus {
    /// Why dnsmasq cannot forward DNS queries; `None` while it can.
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
    /// The client's state as named in RFC 2131; `None` on the standby or while the link is down.
    pub state: Option<&'static str>,
    /// The current lease, with its timers in Unix time. The standby's copy may have expired.
    pub lease: Option<Lease>,
    pub(crate) refusal: Option<String>,
}

/// A lease that the server has granted.
#[derive(Clone, Debug)]
pub struct GrantedLease {
    /// The server's interface.
    pub interface: Giid,
    /// The leased address.
    pub address: Ipv4Addr,
    /// The client's MAC address.
    pub mac: MacAddr,
    /// The client's identifier.
    pub client_id: Vec<u8>,
    /// The client's host name; empty if it sent none.
    pub host_name: String,
    /// Whether the client found the address in use.
    pub is_declined: bool,
    /// The end of the lease, in Unix milliseconds.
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

/// Derives the current DHCP and DNS faults, each of which raises an alarm, from the status of both services.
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
    if let Some(error) = dhcp.write_error.as_ref().filter(|_| plan.uses_leases) {
        let message = format!("{error}; this node keeps new leases in memory");
        add("dhcp-lease-file", "", message);
    } else if dhcp.is_table_incomplete && !plan.servers.is_empty() {
        let message = "the lease file was lost; only ARP probes protect its leases until the other node answers";
        add("dhcp-lease-file", "", message.to_owned());
    }
    for interface in dhcp.exhausted_at.keys() {
        let name = plan.interface_name(*interface);
        let message = format!("a client on {name} found no free address");
        add("dhcp-pool-exhausted", &name, message);
    }
    for (interface, client) in &dhcp.clients {
        if client.state.is_some() && client.lease.is_none() {
            let (name, refusal) = (plan.interface_name(*interface), client.refusal.as_deref());
            let reason = refusal.unwrap_or("no server has granted one");
            let message = format!("{name} has no DHCP lease: {reason}");
            add("dhcp-no-lease", &name, message);
        }
    }
    faults
}

/// The unexpired leases that the DHCP servers in `plan` have granted.
pub(crate) fn granted_leases(plan: &Plan, table: &LeaseTable, now: Now) -> Vec<GrantedLease> {
    let mut leases = Vec::new();
    for (interface, server) in &plan.servers {
        let bindings = table.in_subnet(server.address);
        let current = bindings.filter(|(_, it)| it.ends_ms() > now.monotonic_ms);
        leases.extend(current.map(|(address, it)| GrantedLease {
            interface: *interface,
            address,
            mac: it.host.mac,
            client_id: it.host.id.clone(),
            host_name: it.host.name.clone(),
            is_declined: it.is_declined,
            expires_ms: it.ends_unix_ms(now),
        }));
    }
    leases
}
