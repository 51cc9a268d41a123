//! The record of one address, and the merge of two copies of it.

use serde::{Deserialize, Serialize};
use types::MacAddr;

use crate::time::{ExpiryAndTimer, MonotonicDeadline, Now};

/// How long an address stays reserved after its lease ends, because clients start their timers after the server.
pub(crate) const LEASE_GRACE_MS: u64 = 30_000;

/// The identity of a DHCP client that holds or requests a lease.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Host {
    /// The DHCP client identifier, or else the client's hardware type and address.
    pub(crate) id: Vec<u8>,
    pub(crate) mac: MacAddr,
    /// The client's host name as a single DNS label, or empty.
    pub(crate) name: String,
}

/// The state of the leases that one node has granted for an address. `expires_ms` and `released_ms` never decrease.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Grant {
    /// The end of the lease in Unix time, which also serves as the grant's version. It is inexact if a clock was wrong.
    pub(super) expires_ms: u64,
    /// The value of `expires_ms` when the lease was last released. The lease has ended early if both are equal.
    pub(super) released_ms: u64,
    /// The end of the lease in monotonic time. It may be late, but never early.
    #[serde(skip)]
    timer: MonotonicDeadline,
}

impl Grant {
    /// The end of the lease in monotonic time, or 0 after a release.
    fn ends_ms(&self) -> u64 {
        if self.expires_ms > self.released_ms {
            self.timer.ends_ms
        } else {
            0
        }
    }

    /// Extends the lease to `lease_ms` from `now`, and raises its version, `expires_ms`, by at least `step`.
    pub(super) fn extend(&mut self, now: Now, lease_ms: u64, step: u64) {
        self.timer.ends_ms = self.ends_ms().max(now.monotonic_ms + lease_ms);
        self.expires_ms = (now.unix_ms + lease_ms).max(self.expires_ms + step);
    }
}

/// The assignment of an address to a host.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Binding {
    /// The version of the assignment. The node that owns the address raises it for each new assignment, and either node
    /// for a new name or MAC address of the same client.
    pub(super) generation: u64,
    pub(crate) host: Host,
    /// The lease that each of the two nodes has granted under this binding.
    pub(super) grants: [Grant; 2],
    /// Whether the node that does not own the address has promised not to renew this generation of the binding.
    pub(super) is_retired: bool,
    /// Whether the client has sent a DHCPDECLINE because it found the address in use.
    pub(crate) is_declined: bool,
}

impl Binding {
    /// The latest end of either node's lease in monotonic time, or 0 after a release.
    pub(crate) fn ends_ms(&self) -> u64 {
        self.grants.iter().map(Grant::ends_ms).max().unwrap_or(0)
    }

    /// The end of the last lease in Unix time.
    pub(crate) fn ends_unix_ms(&self, now: Now) -> u64 {
        let last = self.grants.iter().max_by_key(|it| it.ends_ms());
        last.map_or(0, |it| now.unix_ms_for_display(it.ends_ms(), it.expires_ms))
    }

    pub(super) fn timers(&mut self) -> impl Iterator<Item = ExpiryAndTimer<'_>> {
        let grants = self.grants.iter_mut();
        grants.map(|it| (it.expires_ms, &mut it.timer))
    }

    /// Whether the host may still be using the address.
    pub(crate) fn is_live(&self, now_ms: u64) -> bool {
        self.ends_ms() > now_ms.saturating_sub(LEASE_GRACE_MS)
    }

    /// Takes the MAC address of `host`, which is the same client, and its name if it has sent one.
    pub(super) fn update_host(&mut self, host: &Host) {
        let is_renamed = !host.name.is_empty() && host.name != self.host.name;
        if is_renamed {
            self.host.name.clone_from(&host.name);
        }
        self.generation += u64::from(is_renamed || host.mac != self.host.mac);
        self.host.mac = host.mac;
    }

    pub(super) fn release(&mut self) {
        for grant in &mut self.grants {
            grant.released_ms = grant.expires_ms;
        }
    }

    /// Makes a current lease win the merge with `other`, an older copy of the binding that this node lost with its
    /// lease file, by raising its versions. `own` is the index of this node's grant.
    pub(super) fn raise_versions_above(&mut self, other: &Self, own: usize, now_ms: u64) {
        let Some((ours, theirs)) = self.grants.get_mut(own).zip(other.grants.get(own)) else {
            return;
        };
        if self.is_retired || ours.ends_ms() <= now_ms {
            return;
        }
        if theirs.expires_ms > ours.expires_ms && theirs.ends_ms() < ours.ends_ms() {
            ours.expires_ms = theirs.expires_ms + 1;
        }
        if other.host.id != self.host.id && !other.is_live(now_ms) {
            self.generation = self.generation.max(other.generation + 1);
        }
    }

    /// Merges `other`, a copy of this binding. The merge is commutative and idempotent. `is_measured` is false if the
    /// timers of `other` are estimates, which may end too early.
    pub(super) fn merge(&mut self, other: &Self, is_measured: bool) {
        let mut grants = self.grants;
        for (ours, theirs) in grants.iter_mut().zip(other.grants) {
            if theirs.expires_ms > ours.expires_ms {
                (ours.expires_ms, ours.timer) = (theirs.expires_ms, theirs.timer);
            } else if theirs.expires_ms == ours.expires_ms && is_measured {
                ours.timer.ends_ms = ours.timer.ends_ms.min(theirs.timer.ends_ms);
            }
            ours.released_ms = ours.released_ms.max(theirs.released_ms);
        }
        let order = (other.generation, &other.host).cmp(&(self.generation, &self.host));
        if order.is_gt() {
            self.clone_from(other);
        } else if order.is_eq() {
            self.is_retired |= other.is_retired;
            self.is_declined |= other.is_declined;
        }
        self.grants = grants;
    }
}
