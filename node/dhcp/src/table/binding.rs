//! The record of one address, and the merge of two copies of it.

use serde::{Deserialize, Serialize};
use types::MacAddr;

use crate::time::{Now, Timed, Timer};

/// An address stays reserved this long after its lease, since clients count from a later moment.
pub(crate) const GRACE_MS: u64 = 30_000;

/// A DHCP client.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Host {
    /// Its client identifier, or else its hardware type and address.
    pub(crate) id: Vec<u8>,
    pub(crate) mac: MacAddr,
    /// A DNS label, or empty.
    pub(crate) name: String,
}

/// The leases that one node has granted for an address. Both Unix times only grow.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Grant {
    /// The version of the grant. It is the end of the lease unless a clock was wrong.
    pub(super) expires_ms: u64,
    /// The last value of `expires_ms` whose lease has ended early.
    pub(super) released_ms: u64,
    /// Ends no earlier than the lease.
    #[serde(skip)]
    timer: Timer,
}

impl Grant {
    /// The end of the lease, or 0 after a release.
    fn ends_ms(&self) -> u64 {
        if self.expires_ms > self.released_ms {
            self.timer.ends_ms
        } else {
            0
        }
    }

    /// Records a lease of `lease_ms`, and raises the version by at least `step`.
    pub(super) fn extend(&mut self, now: Now, lease_ms: u64, step: u64) {
        self.timer.ends_ms = self.ends_ms().max(now.ms + lease_ms);
        self.expires_ms = (now.unix_ms + lease_ms).max(self.expires_ms + step);
    }
}

/// The assignment of an address to a host.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Binding {
    /// The owner of the address raises it for each new assignment.
    pub(super) generation: u64,
    pub(crate) host: Host,
    /// One entry per node.
    pub(super) grants: [Grant; 2],
    /// The node that does not own the address has promised not to renew this generation.
    pub(super) is_retired: bool,
    /// The host found the address in use.
    pub(crate) is_declined: bool,
}

impl Binding {
    /// The end of the last lease, or 0 after a release.
    pub(crate) fn ends_ms(&self) -> u64 {
        self.grants.iter().map(Grant::ends_ms).max().unwrap_or(0)
    }

    /// The end of the last lease in Unix time.
    pub(crate) fn ends_unix_ms(&self, now: Now) -> u64 {
        let last = self.grants.iter().max_by_key(|it| it.ends_ms());
        last.map_or(0, |it| now.display_ms(it.ends_ms(), it.expires_ms))
    }

    pub(super) fn timers(&mut self) -> impl Iterator<Item = Timed<'_>> {
        self.grants
            .iter_mut()
            .map(|it| (it.expires_ms, &mut it.timer))
    }

    /// Whether the host may still be using the address.
    pub(crate) fn is_live(&self, now_ms: u64) -> bool {
        self.ends_ms() > now_ms.saturating_sub(GRACE_MS)
    }

    pub(super) fn release(&mut self) {
        for grant in &mut self.grants {
            grant.released_ms = grant.expires_ms;
        }
    }

    /// Raises the versions of a current lease above those of `other`, an older record that this
    /// node lost with its file. `own` is the index of this node's grant.
    pub(super) fn supersede(&mut self, other: &Self, own: usize, now_ms: u64) {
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

    /// Merges another copy. The result does not depend on order or repetition. `is_measured` is
    /// false if the timers of `other` are estimates, which may be early.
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
