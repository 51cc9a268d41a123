//! The state of the services, for `show dhcp` and alarms.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use alarms::AlarmKind;
use types::{Giid, MacAddr, Name};

use crate::client::ClientStatus;
use crate::plan::Plan;
use crate::server::matches_host;
use crate::table::LeaseTable;
use crate::time::Now;

/// A snapshot of the DHCP services.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// Whether new leases reach the peer; `None` if there is nothing to replicate.
    pub are_leases_synced_with_peer: Option<bool>,
    /// The DHCP message counters of each interface since the node started.
    pub counters: BTreeMap<Giid, Counters>,
    /// The use of each DHCP server's addresses, updated once a second.
    pub pools: BTreeMap<Giid, PoolUsage>,
    /// The state of the DHCP client on each interface.
    pub clients: BTreeMap<Giid, ClientStatus>,
    pub(crate) lease_file_write_error: Option<String>,
    pub(crate) is_lease_table_incomplete: bool,
    /// For each interface whose pool was recently exhausted, when a client last found no free address (monotonic ms).
    pub(crate) pool_exhausted_at_ms: BTreeMap<Giid, u64>,
    /// The interfaces whose relay agent gets no reply from any server.
    pub(crate) unanswered_relays: BTreeSet<Giid>,
}

#[derive(Default, Eq, PartialEq)]
pub(crate) struct DnsStatus {
    /// Why dnsmasq cannot forward DNS queries; `None` while it can.
    pub(crate) dnsmasq_error: Option<String>,
    pub(crate) resolver_error: Option<String>,
    /// `None` without a working forwarder. No resolver answers a standby.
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
    pub ignored_messages: u64,
    /// The ignored messages whose host or interface was at a limit.
    pub messages_ignored_by_limits: u64,
    /// Packets that were not valid DHCP messages.
    pub malformed: u64,
    /// DHCPOFFER messages sent.
    pub offers: u64,
    /// DHCPACK messages sent.
    pub acks: u64,
    /// DHCPNAK messages sent.
    pub naks: u64,
    /// DHCPDECLINE messages that withheld an address.
    pub declines: u64,
    /// DHCPRELEASE messages that ended a lease.
    pub releases: u64,
    /// ARP probes that found an address in use by another host.
    pub address_conflicts: u64,
    /// Replies that omitted options to fit their client's maximum message size.
    pub replies_with_omitted_options: u64,
}

/// The use of one DHCP server's addresses.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct PoolUsage {
    /// The number of dynamic addresses.
    pub size: u64,
    /// The dynamic addresses that are leased or declined.
    pub used_addresses: u64,
    /// All unexpired leases, including those of static assignments.
    pub leases: u64,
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
    /// The host name of the client's static assignment, or else the one that it sent; empty without either.
    pub host_name: String,
    /// Whether the address is the client's static assignment.
    pub is_static_assignment: bool,
    /// Whether the client found the address in use.
    pub is_declined: bool,
    /// The end of the lease, in Unix milliseconds.
    pub expires_ms: u64,
}

/// A DHCP or DNS fault that raises an alarm.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The alarm that the fault raises.
    pub kind: AlarmKind,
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
    if let Some(error) = &dns.dnsmasq_error {
        add(
            AlarmKind::DnsmasqDown,
            "DNS",
            format!("DNS is not served: {error}"),
        );
    }
    if let Some(error) = &dns.resolver_error {
        add(AlarmKind::DnsNoResolver, "DNS", error.clone());
    }
    if let Some(error) = dhcp
        .lease_file_write_error
        .as_ref()
        .filter(|_| plan.needs_lease_table)
    {
        let message = format!("{error}; this node keeps new leases in memory");
        add(AlarmKind::DhcpLeaseFile, "", message);
    } else if dhcp.is_lease_table_incomplete && !plan.servers.is_empty() {
        let message = "the lease file was lost; only ARP probes protect its leases until the other node answers";
        add(AlarmKind::DhcpLeaseFile, "", message.to_owned());
    }
    for interface in dhcp.pool_exhausted_at_ms.keys() {
        let name = plan.interface_name(*interface);
        let message = format!("a client on {name} found no free address");
        add(AlarmKind::DhcpPoolExhausted, &name, message);
    }
    for interface in &dhcp.unanswered_relays {
        let name = plan.interface_name(*interface);
        let message = format!("no DHCP server replies to the requests relayed from {name}");
        add(AlarmKind::DhcpRelayNoReply, &name, message);
    }
    for (interface, client) in &dhcp.clients {
        let name = plan.interface_name(*interface);
        if let Some((kind, message)) = client.alarm_kind_and_message(&name) {
            add(kind, &name, message);
        }
        let conflicts = plan.nat_address_conflicts.get(interface);
        let first = conflicts.and_then(|it| it.first());
        if let Some(address) = first.filter(|_| client.state.is_some()) {
            let message =
                format!("NAT address {address} is a gateway or the server in the lease of {name}");
            add(AlarmKind::DhcpNatConflict, &name, message);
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
        for (address, binding) in current {
            let assignment = server.static_assignments.get(&address);
            let assignment = assignment.filter(|it| matches_host(&it.host, &binding.host));
            let configured = assignment.and_then(|it| it.host_name.as_ref());
            leases.push(GrantedLease {
                interface: *interface,
                address,
                mac: binding.host.mac,
                client_id: binding.host.id.clone(),
                host_name: configured
                    .map_or(binding.host.name.as_str(), Name::as_str)
                    .to_owned(),
                is_static_assignment: assignment.is_some(),
                is_declined: binding.is_declined,
                expires_ms: binding.ends_unix_ms(now),
            });
        }
    }
    leases
}

/// Counts `leases` for each DHCP server in `plan`.
pub fn pool_usage(plan: &Plan, leases: &[GrantedLease]) -> BTreeMap<Giid, PoolUsage> {
    let mut pools = BTreeMap::<Giid, PoolUsage>::new();
    for (interface, server) in &plan.servers {
        pools.entry(*interface).or_default().size = server.pool_size();
    }
    for lease in leases {
        let server = plan.servers.get(&lease.interface);
        if let Some((server, pool)) = server.zip(pools.get_mut(&lease.interface)) {
            pool.leases += 1;
            pool.used_addresses += u64::from(server.is_dynamic_address(lease.address));
        }
    }
    pools
}
