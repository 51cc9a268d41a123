//! Ends leases on an operator's request.

use std::net::Ipv4Addr;

use types::{Giid, MacAddr};

use crate::plan::Plan;
use crate::server::SenderMacsByLeasedAddress;
use crate::table::LeaseTable;

/// Selects the leases to clear.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LeaseSelector {
    /// The lease of this address.
    Address(Ipv4Addr),
    /// The leases of the clients with this MAC address, and those that were requested from it.
    Mac(MacAddr),
    /// Every lease.
    All,
}

/// The result of clearing leases.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClearedLeases {
    /// The number of leases that have ended.
    pub count: u64,
    /// Whether the peer has the change; `None` on a router with one node.
    pub is_replicated: Option<bool>,
}

/// Ends the selected leases of one interface or of all, as if their clients had released them. Returns their number.
pub(super) fn clear_leases(
    plan: &Plan,
    table: &mut LeaseTable,
    senders: &SenderMacsByLeasedAddress,
    (selector, interface): (LeaseSelector, Option<Giid>),
    now_ms: u64,
) -> u64 {
    let servers = plan.servers.iter();
    let servers = servers.filter(|(giid, _)| interface.is_none_or(|it| it == **giid));
    let bindings = servers.flat_map(|(_, it)| table.in_subnet(it.address));
    let selected = bindings.filter(|(address, binding)| {
        binding.is_live(now_ms)
            && match selector {
                LeaseSelector::Address(wanted) => *address == wanted,
                LeaseSelector::Mac(mac) => senders.is_chaddr_or_source_mac(*address, binding, mac),
                LeaseSelector::All => true,
            }
    });
    let addresses: Vec<_> = selected.map(|(address, _)| address).collect();
    for address in &addresses {
        table.release(*address);
    }
    addresses.len() as u64
}
