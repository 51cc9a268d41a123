//! One node's lease table, and the rules that keep an address from being leased twice.
//!
//! Each address has one owner among the two nodes. Only the owner assigns it to a host; either
//! node renews the assignment. The owner reassigns the address only after the other node has
//! retired its copy. The caller tries to save [`Table::unsaved`] before it sends any message.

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

pub(crate) use self::binding::{Binding, GRACE_MS, Host};
pub use self::exchange::{Acknowledgement, Update};
use self::recovery::Recovery;
use self::uplink::Uplink;
use crate::time::{Now, Timed, Timer};

/// How long an expired binding is kept once its address has left the configuration.
const RETENTION_MS: u64 = 7 * 86_400_000;

/// The addresses that a node owns.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Share {
    /// The router has one node.
    #[default]
    All,
    Even,
    Odd,
}

impl Share {
    fn owns(self, address: Ipv4Addr) -> bool {
        self == Self::All || address.to_bits().is_multiple_of(2) == (self == Self::Even)
    }
}

/// Whether this node may lease an address to a host.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Availability {
    /// The address is assigned to this host.
    Assigned,
    /// This node may assign it.
    Free,
    /// This node cannot decide without the peer.
    Unknown,
    /// Another host has it, or may have it.
    Taken,
}

/// The contents of the lease file.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Durable {
    share: Share,
    bindings: BTreeMap<Ipv4Addr, Binding>,
    /// Bindings that were never sent to the peer, which therefore cannot renew them.
    private: BTreeSet<Ipv4Addr>,
    uplinks: BTreeMap<Giid, Uplink>,
    /// Leases from a lost file may be valid until this Unix time.
    incomplete_until_ms: u64,
    #[serde(skip)]
    incomplete: Timer,
}

impl Durable {
    pub(crate) fn server_timers(&mut self) -> impl Iterator<Item = Timed<'_>> {
        let bindings = self.bindings.values_mut().flat_map(Binding::timers);
        bindings.chain([(self.incomplete_until_ms, &mut self.incomplete)])
    }

    pub(crate) fn client_timers(&mut self) -> impl Iterator<Item = Timed<'_>> {
        self.uplinks.values_mut().map(Uplink::timed)
    }
}

/// The leases and the progress of their replication.
#[derive(Debug)]
pub(crate) struct Table {
    durable: Durable,
    is_saved: bool,
    recovery: Recovery,
    /// Differs between starts of the node.
    incarnation: u64,
    peer_incarnation: Option<u64>,
    /// Bindings whose current state the peer has not acknowledged.
    pending: BTreeSet<Ipv4Addr>,
    /// Whether the last exchange succeeded and left the peer up to date.
    pub(crate) is_synchronized: bool,
}

impl Table {
    pub(crate) fn new(durable: Durable, incarnation: u64) -> Self {
        Self {
            durable,
            is_saved: false,
            recovery: Recovery::default(),
            incarnation,
            peer_incarnation: None,
            pending: BTreeSet::new(),
            is_synchronized: false,
        }
    }

    /// The state to write, if it has changed.
    pub(crate) fn unsaved(&mut self) -> Option<&mut Durable> {
        (!self.is_saved).then_some(&mut self.durable)
    }

    pub(crate) fn set_saved(&mut self, is_saved: bool) {
        self.is_saved = is_saved;
    }

    /// Applies a change of the router's nodes. Promises made under the old ownership are void.
    pub(crate) fn set_share(&mut self, share: Share) {
        if share != self.durable.share {
            self.durable.share = share;
            self.durable.private.clear();
            for binding in self.durable.bindings.values_mut() {
                binding.generation += u64::from(std::mem::take(&mut binding.is_retired));
            }
            (self.is_saved, self.is_synchronized, self.peer_incarnation) = (false, false, None);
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
        let is_owner = share.owns(address) && !self.awaits_peer(now_ms);
        if let Some(binding) = self.get(address) {
            let peer_cannot_renew = share == Share::All
                || binding.is_retired
                || self.durable.private.contains(&address);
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

    /// Records a lease. The address must be assigned to `host`, free, adopted or static.
    pub(crate) fn grant(&mut self, address: Ipv4Addr, host: &Host, now: Now, lease_ms: u64) {
        let share = self.durable.share;
        if self.availability(address, &host.id, now.ms) != Availability::Assigned {
            let old = self.get(address);
            let mut binding = Binding {
                // The time keeps generations ascending after the loss of a lease file.
                generation: old.map_or(0, |it| it.generation + 1).max(now.unix_ms),
                host: host.clone(),
                grants: old.map(|it| it.grants).unwrap_or_default(),
                is_retired: false,
                is_declined: false,
            };
            if old.is_some_and(|it| it.host.id != host.id) {
                binding.release();
            }
            self.durable.bindings.insert(address, binding);
            self.durable.private.insert(address);
        }
        self.recovery.unconfirmed.remove(&address);
        // The step differs between starts, so that an outdated file does not repeat a version.
        let step = 1 + self.incarnation % 1_000;
        self.change(address, |binding| {
            let [first, second] = &mut binding.grants;
            let grant = if share == Share::Odd { second } else { first };
            grant.extend(now, lease_ms, step);
            if share.owns(address) && !host.name.is_empty() && binding.host != *host {
                binding.generation += 1;
                binding.host = host.clone();
            }
        });
    }

    pub(crate) fn release(&mut self, address: Ipv4Addr) {
        self.change(address, Binding::release);
    }

    /// Withholds `address` from all hosts for the rest of its lease.
    pub(crate) fn decline(&mut self, address: Ipv4Addr) {
        self.change(address, |binding| binding.is_declined = true);
    }

    /// Removes long-expired bindings of addresses that are no longer served.
    pub(crate) fn prune(&mut self, is_served: impl Fn(Ipv4Addr) -> bool, now_ms: u64) {
        let is_obsolete = |address: &Ipv4Addr, binding: &mut Binding| {
            !binding.is_live(now_ms.saturating_sub(RETENTION_MS)) && !is_served(*address)
        };
        for (address, _) in self.durable.bindings.extract_if(.., is_obsolete) {
            self.durable.private.remove(&address);
            self.pending.remove(&address);
            self.is_saved = false;
        }
    }

    fn change(&mut self, address: Ipv4Addr, edit: impl FnOnce(&mut Binding)) {
        if let Some(binding) = self.durable.bindings.get_mut(&address) {
            edit(binding);
            self.pending.insert(address);
            self.is_saved = false;
        }
    }
}
