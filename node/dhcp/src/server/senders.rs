//! Limits the addresses that one host holds, however many client identifiers or `chaddr` values it uses.
//!
//! A *sender* is the Ethernet source address of a request. It differs from `chaddr` behind a bridge that translates MAC
//! addresses, and if `chaddr` is forged. Only this node's memory has the senders that differ.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use config::valid::DhcpServer;
use types::MacAddr;

use super::free_addresses;
use crate::table::{Availability, Binding, LeaseTable};

/// The number of addresses that one source MAC address gets even from a nearly full pool. Firmware, boot loader,
/// installer and operating system may each have their own client identifier.
const GUARANTEED_LEASES_PER_SOURCE_MAC: usize = 4;
/// The maximum number of addresses that stay unavailable because of DHCPDECLINE messages from one source MAC address.
const MAX_DECLINED_PER_SOURCE_MAC: usize = 3;
/// How long an address counts against the quota of a source MAC address after this node has asked its peer to assign
/// it. It is longer than one exchange with the peer takes.
const PENDING_ADDRESS_QUOTA_HOLD_MS: u64 = 5_000;

struct LeaseSourceMacRecord {
    chaddr: MacAddr,
    sender: MacAddr,
    claimed_until_ms: u64,
}

/// For each address, the Ethernet source address of the request that last obtained it from this node.
#[derive(Default)]
pub(crate) struct SenderMacsByLeasedAddress(BTreeMap<Ipv4Addr, LeaseSourceMacRecord>);

impl SenderMacsByLeasedAddress {
    pub(crate) fn record_request_to_peer(
        &mut self,
        address: Ipv4Addr,
        chaddr: MacAddr,
        sender: MacAddr,
        now_ms: u64,
    ) {
        let record = LeaseSourceMacRecord {
            chaddr,
            sender,
            claimed_until_ms: now_ms + PENDING_ADDRESS_QUOTA_HOLD_MS,
        };
        self.0.insert(address, record);
    }

    pub(crate) fn record_lease(&mut self, address: Ipv4Addr, chaddr: MacAddr, sender: MacAddr) {
        let record = LeaseSourceMacRecord {
            chaddr,
            sender,
            claimed_until_ms: 0,
        };
        self.0.insert(address, record);
    }

    /// Discards the records of addresses that have neither a binding nor a pending claim.
    pub(crate) fn prune(&mut self, table: &LeaseTable, now_ms: u64) {
        self.0
            .retain(|address, it| now_ms < it.claimed_until_ms || table.get(*address).is_some());
    }

    fn source_mac_of_lease(&self, address: Ipv4Addr, binding: &Binding) -> MacAddr {
        let record = self.0.get(&address);
        let record = record.filter(|it| it.chaddr == binding.host.mac);
        record.map_or(binding.host.mac, |it| it.sender)
    }

    pub(crate) fn is_chaddr_or_source_mac(
        &self,
        address: Ipv4Addr,
        binding: &Binding,
        mac: MacAddr,
    ) -> bool {
        binding.host.mac == mac || self.source_mac_of_lease(address, binding) == mac
    }

    /// Whether `sender` may get another dynamic address, for the client `id`. By default it may while it holds fewer
    /// addresses than are free, so it never takes more than half of what the other hosts have left.
    pub(crate) fn is_below_address_quota(
        &self,
        server: &DhcpServer,
        table: &LeaseTable,
        (sender, id): (MacAddr, &[u8]),
        now_ms: u64,
    ) -> bool {
        let is_pending = |it: &LeaseSourceMacRecord| now_ms < it.claimed_until_ms;
        let is_claimed = |address: &Ipv4Addr| self.0.get(address).is_some_and(is_pending);
        let is_occupied = |address: Ipv4Addr, binding: &Binding| {
            if binding.is_live(now_ms) {
                // The client's own binding ends when it gets the new one.
                !binding.is_declined && binding.host.id != id
            } else {
                // A released address is unusable until the peer has retired it.
                table.is_peer_up_to_date
                    && table.availability(address, &[], now_ms) == Availability::Taken
            }
        };
        let bound = table.in_subnet(server.address).filter(|(address, it)| {
            self.source_mac_of_lease(*address, it) == sender
                && server.is_dynamic_address(*address)
                && !is_claimed(address)
                && is_occupied(*address, it)
        });
        let subnet = server.address.network()..=server.address.broadcast();
        let records = self.0.range(subnet);
        let claimed = records.filter(|(_, it)| it.sender == sender && is_pending(it));
        let held = bound.count() + claimed.count();
        if let Some(limit) = server.max_leases_per_host {
            return u32::try_from(held).is_ok_and(|it| it < limit);
        }
        let mut free = free_addresses(server, table, now_ms).filter(|it| !is_claimed(it));
        held < GUARANTEED_LEASES_PER_SOURCE_MAC || free.nth(held).is_some()
    }

    /// Frees the addresses that `sender` has declined, except the latest ones. ARP probes still protect them.
    pub(crate) fn free_excess_declined_addresses(
        &self,
        server: &DhcpServer,
        table: &mut LeaseTable,
        sender: MacAddr,
        now_ms: u64,
    ) {
        let declined = table.in_subnet(server.address).filter(|(address, it)| {
            it.is_declined
                && it.is_live(now_ms)
                && self.is_chaddr_or_source_mac(*address, it, sender)
        });
        let mut declined: Vec<_> = declined.map(|(ip, it)| (it.ends_ms(), ip)).collect();
        declined.sort_unstable();
        for (_, address) in declined.into_iter().rev().skip(MAX_DECLINED_PER_SOURCE_MAC) {
            table.release(address);
        }
    }
}
