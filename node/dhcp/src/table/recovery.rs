//! The rules for a table that may lack leases, because its file was missing or outdated.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{Binding, LeaseTable, OwnedPoolShare, PersistentLeases};
use crate::time::Now;

/// After the loss of the lease file, how long new assignments wait for the next batch of the peer's lease table.
pub(super) const PEER_LEASE_BATCH_WAIT_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct RecoveryState {
    awaits_peer_until_ms: u64,
    /// The monotonic time until which hosts may hold leases that neither node has recorded.
    adopts_until_ms: u64,
    /// The addresses whose bindings come from an outdated lease file, and may since have gone to other hosts.
    pub(super) unconfirmed_addresses: BTreeSet<Ipv4Addr>,
}

impl LeaseTable {
    /// Records that the router is new or restored, so that hosts may hold unknown leases for up to `lease_ms`.
    pub(crate) fn assume_hosts_hold_unknown_leases(&mut self, now: Now, lease_ms: u64) {
        self.recovery.adopts_until_ms = now.monotonic_ms + lease_ms;
    }

    /// Records that the lease file may lack the latest changes. `lease_ms` is the longest lease time.
    pub(crate) fn mark_file_outdated(&mut self, now: Now, lease_ms: u64) {
        self.recovery = RecoveryState {
            awaits_peer_until_ms: now.monotonic_ms + PEER_LEASE_BATCH_WAIT_MS,
            adopts_until_ms: now.monotonic_ms + lease_ms,
            unconfirmed_addresses: self.durable.bindings.keys().copied().collect(),
        };
        self.durable.unreplicated.clear();
        self.is_saved = false;
    }

    /// Records that the lease file was lost, so that unknown leases may be valid for `lease_ms`.
    pub(crate) fn mark_file_lost(&mut self, now: Now, lease_ms: u64) {
        self.mark_file_outdated(now, lease_ms);
        self.durable.incomplete_until_ms = now.unix_ms + lease_ms;
        self.durable.incomplete_timer.ends_ms = now.monotonic_ms + lease_ms;
    }

    /// Whether leases from a lost file may be valid, and the peer has not sent its table.
    pub(crate) fn is_incomplete(&self, now_ms: u64) -> bool {
        self.durable.share != OwnedPoolShare::All && now_ms < self.durable.incomplete_timer.ends_ms
    }

    pub(crate) fn awaits_peer_table(&self, now_ms: u64) -> bool {
        self.durable.share != OwnedPoolShare::All && now_ms < self.recovery.awaits_peer_until_ms
    }

    pub(crate) fn may_lease_used_peer_owned_address(&self, now_ms: u64) -> bool {
        (now_ms < self.recovery.adopts_until_ms || self.is_incomplete(now_ms))
            && !self.is_peer_up_to_date
            && !self.awaits_peer_table(now_ms)
    }

    /// Whether the host `id` is known to hold a lease on `address`, which then needs no probe.
    pub(crate) fn is_held_by(&self, address: Ipv4Addr, id: &[u8], now_ms: u64) -> bool {
        let is_held = |it: &Binding| it.host.id == id && it.is_live(now_ms);
        !self.recovery.unconfirmed_addresses.contains(&address)
            && self.get(address).is_some_and(is_held)
    }

    /// Merges the contents of a lease file that could not be read at startup.
    pub(crate) fn merge_file(&mut self, file: PersistentLeases, now_ms: u64) {
        self.unacknowledged.extend(file.bindings.keys());
        self.merge_bindings(file.bindings, false, now_ms);
        self.merge_client_leases(file.client_leases);
        self.record_lease_batch_from_peer(true, now_ms);
    }

    /// Records that a batch of the missing leases has arrived. The recovery ends if `is_last` is set.
    pub(super) fn record_lease_batch_from_peer(&mut self, is_last: bool, now_ms: u64) {
        if is_last {
            self.is_saved &= std::mem::take(&mut self.durable.incomplete_until_ms) == 0;
            self.durable.incomplete_timer.ends_ms = 0;
            self.recovery.awaits_peer_until_ms = 0;
        } else if self.awaits_peer_table(now_ms) {
            self.recovery.awaits_peer_until_ms = now_ms + PEER_LEASE_BATCH_WAIT_MS;
        }
    }
}
