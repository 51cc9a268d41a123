//! One node's lease table, and the rules that keep an address from being leased twice.
//!
//! Each address has one owner among the two nodes. Only the owner assigns it to a host; either
//! node renews the assignment. The owner reassigns the address only after the other node has
//! retired its copy. The caller tries to save [`LeaseTable::unsaved_leases`] before it sends any message.

mod binding;
mod exchange;
mod recovery;
#[cfg(test)]
mod tests;
mod uplink;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use types::Giid;

pub(crate) use self::binding::{Binding, Host, LEASE_GRACE_MS};
pub use self::exchange::{Acknowledgement, LeaseUpdate};
use self::recovery::RecoveryState;
use self::uplink::ClientLeaseRecord;
use crate::time::{ExpiryAndTimer, MonotonicDeadline, Now};

/// How long an expired binding is kept once its address has left the configuration.
const REMOVED_SUBNET_BINDING_KEEP_MS: u64 = 7 * 86_400_000;

/// The part of the address pools that a node owns, and may therefore assign: the even addresses, the odd ones, or all.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum OwnedPoolShare {
    /// The node owns every address, because the router has only one node.
    #[default]
    All,
    Even,
    Odd,
}

impl OwnedPoolShare {
    fn owns(self, address: Ipv4Addr) -> bool {
        self == Self::All || address.to_bits().is_multiple_of(2) == (self == Self::Even)
    }
}

/// Whether this node may lease an address to a host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Availability {
    /// The address is already assigned to the requesting host.
    Assigned,
    /// This node owns the address, and may assign it to the requesting host.
    Free,
    /// This node cannot determine without its peer whether the address is free.
    Unknown,
    /// Another host holds the address, or may hold it.
    Taken,
}

/// The contents of the lease file.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct PersistentLeases {
    share: OwnedPoolShare,
    bindings: BTreeMap<Ipv4Addr, Binding>,
    /// The addresses whose bindings were never sent to the peer, which therefore cannot renew them.
    unreplicated: BTreeSet<Ipv4Addr>,
    client_leases: BTreeMap<Giid, ClientLeaseRecord>,
    /// The Unix time until which leases from a lost lease file may still be valid.
    incomplete_until_ms: u64,
    #[serde(skip)]
    incomplete_timer: MonotonicDeadline,
}

impl PersistentLeases {
    pub(crate) fn server_lease_timers(&mut self) -> impl Iterator<Item = ExpiryAndTimer<'_>> {
        let bindings = self.bindings.values_mut().flat_map(Binding::timers);
        bindings.chain([(self.incomplete_until_ms, &mut self.incomplete_timer)])
    }

    pub(crate) fn client_lease_timers(&mut self) -> impl Iterator<Item = ExpiryAndTimer<'_>> {
        let leases = self.client_leases.values_mut();
        leases.map(ClientLeaseRecord::expiry_and_timer)
    }
}

/// One node's DHCP leases, and the progress of their replication to the peer.
#[derive(Debug)]
pub(crate) struct LeaseTable {
    durable: PersistentLeases,
    is_saved: bool,
    recovery: RecoveryState,
    /// A random ID of this process run, by which the peer detects a restart.
    incarnation: u64,
    peer_incarnation: Option<u64>,
    /// The addresses whose current binding the peer has not acknowledged.
    unacknowledged: BTreeSet<Ipv4Addr>,
    /// Whether the last exchange succeeded and left the peer up to date.
    pub(crate) is_peer_up_to_date: bool,
}

impl LeaseTable {
    pub(crate) fn new(durable: PersistentLeases, incarnation: u64) -> Self {
        Self {
            durable,
            is_saved: false,
            recovery: RecoveryState::default(),
            incarnation,
            peer_incarnation: None,
            unacknowledged: BTreeSet::new(),
            is_peer_up_to_date: false,
        }
    }

    /// The contents for the lease file; `None` if they have not changed since the last save.
    pub(crate) fn unsaved_leases(&mut self) -> Option<&mut PersistentLeases> {
        (!self.is_saved).then_some(&mut self.durable)
    }

    pub(crate) fn set_saved_to_disk(&mut self, is_saved: bool) {
        self.is_saved = is_saved;
    }

    /// Sets which pool addresses this node owns. A change clears `is_retired` (the promise not to renew) on all
    /// bindings, and forces a full exchange with the peer.
    pub(crate) fn set_pool_share(&mut self, share: OwnedPoolShare) {
        if share != self.durable.share {
            self.durable.share = share;
            self.durable.unreplicated.clear();
            for binding in self.durable.bindings.values_mut() {
                binding.generation += u64::from(std::mem::take(&mut binding.is_retired));
            }
            (
                self.is_saved,
                self.is_peer_up_to_date,
                self.peer_incarnation,
            ) = (false, false, None);
        }
    }

    pub(crate) fn get(&self, address: Ipv4Addr) -> Option<&Binding> {
        self.durable.bindings.get(&address)
    }

    pub(crate) fn in_subnet(&self, subnet: Ipv4Net) -> impl Iterator<Item = (Ipv4Addr, &Binding)> {
        let range = subnet.network()..=subnet.broadcast();
        let bindings = self.durable.bindings.range(range);
        bindings.map(|(address, binding)| (*address, binding))
    }

    pub(crate) fn availability(&self, address: Ipv4Addr, id: &[u8], now_ms: u64) -> Availability {
        let share = self.durable.share;
        let is_owner = share.owns(address) && !self.awaits_peer_table(now_ms);
        if let Some(binding) = self.get(address) {
            let peer_cannot_renew = share == OwnedPoolShare::All
                || binding.is_retired
                || self.durable.unreplicated.contains(&address);
            if binding.host.id == id && !binding.is_declined {
                if !binding.is_retired {
                    return Availability::Assigned;
                }
            } else if binding.is_live(now_ms) || !peer_cannot_renew {
                return Availability::Taken;
            }
        }
        if is_owner {
            Availability::Free
        } else {
            Availability::Unknown
        }
    }

    /// Records a lease of `address` to `host` for `lease_ms`. The address must be already assigned to `host`, free, in
    /// use by it, or its static address.
    pub(crate) fn grant(&mut self, address: Ipv4Addr, host: &Host, now: Now, lease_ms: u64) {
        let share = self.durable.share;
        if self.availability(address, &host.id, now.monotonic_ms) != Availability::Assigned {
            let old = self.get(address);
            let mut binding = Binding {
                // The time keeps generations ascending after the loss of a lease file.
                generation: old.map_or(0, |it| it.generation + 1).max(now.unix_ms),
                host: host.clone(),
                grants: old.map_or_default(|it| it.grants),
                is_retired: false,
                is_declined: false,
            };
            if old.is_some_and(|it| it.host.id != host.id) {
                binding.release();
            }
            self.durable.bindings.insert(address, binding);
            self.durable.unreplicated.insert(address);
        }
        self.recovery.unconfirmed_addresses.remove(&address);
        // The step differs between starts, so that an outdated file does not repeat a version.
        let step = 1 + self.incarnation % 1_000;
        self.modify_binding(address, |binding| {
            let [first, second] = &mut binding.grants;
            let grant = if share == OwnedPoolShare::Odd {
                second
            } else {
                first
            };
            grant.extend(now, lease_ms, step);
            binding.update_host(host);
        });
    }

    pub(crate) fn release(&mut self, address: Ipv4Addr) {
        self.modify_binding(address, Binding::release);
    }

    /// Withholds `address` from all hosts for the rest of its lease.
    pub(crate) fn decline(&mut self, address: Ipv4Addr) {
        self.modify_binding(address, |binding| binding.is_declined = true);
    }

    /// Removes long-expired bindings of addresses that are no longer served.
    pub(crate) fn prune(&mut self, is_served: impl Fn(Ipv4Addr) -> bool, now_ms: u64) {
        let is_obsolete = |address: &Ipv4Addr, binding: &mut Binding| {
            !binding.is_live(now_ms.saturating_sub(REMOVED_SUBNET_BINDING_KEEP_MS))
                && !is_served(*address)
        };
        for (address, _) in self.durable.bindings.extract_if(.., is_obsolete) {
            self.durable.unreplicated.remove(&address);
            self.unacknowledged.remove(&address);
            self.is_saved = false;
        }
    }

    fn modify_binding(&mut self, address: Ipv4Addr, edit: impl FnOnce(&mut Binding)) {
        if let Some(binding) = self.durable.bindings.get_mut(&address) {
            edit(binding);
            self.unacknowledged.insert(address);
            self.is_saved = false;
        }
    }
}
