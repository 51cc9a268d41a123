//! The rules for a table that may lack leases, because its file was missing or outdated.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{Durable, Share, Table};
use crate::time::Now;

/// How long new assignments wait for the next part of the peer's table.
pub(super) const PEER_WAIT_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Recovery {
    awaits_peer_until_ms: u64,
    /// Hosts may hold leases that neither node knows until then.
    adopts_until_ms: u64,
    /// Bindings from an outdated file. Their addresses may have gone to other hosts.
    pub(super) unconfirmed: BTreeSet<Ipv4Addr>,
}

impl Table {
    /// Notes that the router is new or restored. `lease_ms` is the longest lease time.
    pub(crate) fn mark_new(&mut self, now: Now, lease_ms: u64) {
        self.recovery.adopts_until_ms = now.ms + lease_ms;
    }

    /// Notes that the file may lack the last changes.
    pub(crate) fn mark_outdated(&mut self, now: Now, lease_ms: u64) {
        self.recovery = Recovery {
            awaits_peer_until_ms: now.ms + PEER_WAIT_MS,
            adopts_until_ms: now.ms + lease_ms,
            unconfirmed: self.durable.bindings.keys().copied().collect(),
        };
        self.durable.private.clear();
        self.is_saved = false;
    }

    /// Notes that the file was lost.
    pub(crate) fn mark_incomplete(&mut self, now: Now, lease_ms: u64) {
        self.mark_outdated(now, lease_ms);
        self.durable.incomplete_until_ms = now.unix_ms + lease_ms;
        self.durable.incomplete.ends_ms = now.ms + lease_ms;
    }

    /// Whether leases from a lost file may be valid, and the peer has not sent its table.
    pub(crate) fn is_incomplete(&self, now_ms: u64) -> bool {
        self.durable.share != Share::All && now_ms < self.durable.incomplete.ends_ms
    }

    /// Whether new assignments wait for the peer's table.
    pub(crate) fn awaits_peer(&self, now_ms: u64) -> bool {
        self.durable.share != Share::All && now_ms < self.recovery.awaits_peer_until_ms
    }

    /// Whether this node may bind one of the peer's addresses to a host that already uses it.
    pub(crate) fn may_adopt(&self, now_ms: u64) -> bool {
        (now_ms < self.recovery.adopts_until_ms || self.is_incomplete(now_ms))
            && !self.is_synchronized
            && !self.awaits_peer(now_ms)
    }

    /// Whether the host `id` is known to hold a lease on `address`, which then needs no probe.
    pub(crate) fn is_held_by(&self, address: Ipv4Addr, id: &[u8], now_ms: u64) -> bool {
        !self.recovery.unconfirmed.contains(&address)
            && self
                .get(address)
                .is_some_and(|it| it.host.id == id && it.is_live(now_ms))
    }

    /// Merges a file that could not be read at startup.
    pub(crate) fn absorb(&mut self, file: Durable, now_ms: u64) {
        self.pending.extend(file.bindings.keys());
        self.merge(file.bindings, false, now_ms);
        self.merge_uplinks(file.uplinks);
        self.record_progress(true, now_ms);
    }

    /// Notes that a part of the missing table has arrived.
    pub(super) fn record_progress(&mut self, is_last: bool, now_ms: u64) {
        if is_last {
            self.is_saved &= std::mem::take(&mut self.durable.incomplete_until_ms) == 0;
            self.durable.incomplete.ends_ms = 0;
            self.recovery.awaits_peer_until_ms = 0;
        } else if self.awaits_peer(now_ms) {
            self.recovery.awaits_peer_until_ms = now_ms + PEER_WAIT_MS;
        }
    }
}
