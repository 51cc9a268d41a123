//! The DHCP client's lease on each interface.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::Giid;

use super::Table;
use crate::client::Lease;
use crate::time::{Now, Timed, Timer};

/// The last lease on one interface, in Unix time. The higher version wins.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Uplink {
    version: u64,
    lease: Option<Lease>,
    #[serde(skip)]
    timer: Timer,
}

impl Uplink {
    pub(super) fn timed(&mut self) -> Timed<'_> {
        let expires_ms = self.lease.as_ref().map_or(0, |it| it.expires_ms);
        (expires_ms, &mut self.timer)
    }
}

impl Table {
    /// The last lease on `interface`, in monotonic time. It may have expired or been withdrawn.
    pub(crate) fn uplink(&self, interface: Giid) -> Option<Lease> {
        let uplink = self.durable.uplinks.get(&interface)?;
        Some(uplink.lease.as_ref()?.ending_at(uplink.timer.ends_ms))
    }

    /// The same lease in Unix time.
    pub(crate) fn displayed_uplink(&self, interface: Giid, now: Now) -> Option<Lease> {
        let uplink = self.durable.uplinks.get(&interface)?;
        let lease = uplink.lease.as_ref()?;
        Some(lease.ending_at(now.display_ms(uplink.timer.ends_ms, lease.expires_ms)))
    }

    /// Records a server's answer. `lease` is in monotonic time.
    pub(crate) fn set_uplink(&mut self, interface: Giid, lease: &Lease, now: Now) {
        let uplink = self.durable.uplinks.entry(interface).or_default();
        *uplink = Uplink {
            version: now.unix_ms.max(uplink.version + 2),
            lease: Some(lease.ending_at(now.to_unix_ms(lease.expires_ms))),
            timer: Timer {
                ends_ms: lease.expires_ms,
            },
        };
        self.is_saved = false;
    }

    /// Withdraws a lease that no server has extended. The version grows by less than for a
    /// server's answer, so a renewal by an unreachable peer prevails.
    pub(crate) fn withdraw_uplink(&mut self, interface: Giid) {
        if let Some(uplink) = self.durable.uplinks.get_mut(&interface) {
            uplink.version += 1;
            uplink.lease = uplink.lease.take().map(Lease::withdrawn);
            self.is_saved = false;
        }
    }

    pub(super) fn merge_uplinks(&mut self, uplinks: BTreeMap<Giid, Uplink>) {
        for (interface, theirs) in uplinks {
            let ours = self.durable.uplinks.entry(interface).or_default();
            if (theirs.version, &theirs.lease) > (ours.version, &ours.lease) {
                *ours = theirs;
                self.is_saved = false;
            }
        }
    }
}
