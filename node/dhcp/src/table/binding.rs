//! The record of one address, and the merge of two copies of it.

use serde::{Deserialize, Serialize};
use types::MacAddr;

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

/// The leases that one node has granted for an address. Both fields only grow.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Grant {
    pub(super) expires_ms: u64,
    /// The last value of `expires_ms` whose lease has ended early.
    pub(super) released_ms: u64,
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
    pub(crate) fn expires_ms(&self) -> u64 {
        let open = self
            .grants
            .iter()
            .filter(|it| it.expires_ms > it.released_ms);
        open.map(|it| it.expires_ms).max().unwrap_or(0)
    }

    /// Whether the host may still be using the address.
    pub(crate) fn is_live(&self, now_ms: u64) -> bool {
        self.expires_ms() > now_ms.saturating_sub(GRACE_MS)
    }

    pub(super) fn release(&mut self) {
        for grant in &mut self.grants {
            grant.released_ms = grant.expires_ms;
        }
    }

    /// Merges another copy. The result does not depend on order or repetition.
    pub(super) fn merge(&mut self, other: &Self) {
        let mut grants = self.grants;
        for (ours, theirs) in grants.iter_mut().zip(other.grants) {
            ours.expires_ms = ours.expires_ms.max(theirs.expires_ms);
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
