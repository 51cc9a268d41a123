//! The DHCP client's lease on each interface.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::Giid;

use super::LeaseTable;
use crate::client::Lease;
use crate::time::{ExpiryAndTimer, Now, Timer};

/// The DHCP client's last lease on one interface, in Unix time. Of two copies, the higher version wins.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct ClientLeaseRecord {
    version: u64,
    lease: Option<Lease>,
    #[serde(skip)]
    timer: Timer,
}

impl ClientLeaseRecord {
    pub(super) fn expiry_and_timer(&mut self) -> ExpiryAndTimer<'_> {
        let expires_ms = self.lease.as_ref().map_or(0, |it| it.expires_ms);
        (expires_ms, &mut self.timer)
    }
}

impl LeaseTable {
    /// The DHCP client's last lease on `interface`, in monotonic time. It may have expired or been withdrawn.
    pub(crate) fn client_lease(&self, interface: Giid) -> Option<Lease> {
        let uplink = self.durable.client_leases.get(&interface)?;
        Some(
            uplink
                .lease
                .as_ref()?
                .shifted_to_end_at(uplink.timer.ends_ms),
        )
    }

    /// The DHCP client's last lease on `interface`, in Unix time for display.
    pub(crate) fn client_lease_in_unix_time(&self, interface: Giid, now: Now) -> Option<Lease> {
        let uplink = self.durable.client_leases.get(&interface)?;
        let lease = uplink.lease.as_ref()?;
        Some(
            lease
                .shifted_to_end_at(now.unix_ms_for_display(uplink.timer.ends_ms, lease.expires_ms)),
        )
    }

    /// Stores the `lease`, in monotonic time, that a server has granted or refused to the DHCP client on `interface`.
    pub(crate) fn set_client_lease(&mut self, interface: Giid, lease: &Lease, now: Now) {
        let uplink = self.durable.client_leases.entry(interface).or_default();
        *uplink = ClientLeaseRecord {
            version: now.unix_ms.max(uplink.version + 2),
            lease: Some(lease.shifted_to_end_at(now.to_unix_ms(lease.expires_ms))),
            timer: Timer {
                ends_ms: lease.expires_ms,
            },
        };
        self.is_saved = false;
    }

    /// Withdraws the DHCP client's lease on `interface`, which no server has extended. The version grows by less than
    /// for a server's reply, so a renewal by an unreachable peer prevails.
    pub(crate) fn withdraw_client_lease(&mut self, interface: Giid) {
        if let Some(uplink) = self.durable.client_leases.get_mut(&interface) {
            uplink.version += 1;
            uplink.lease = uplink.lease.take().map(Lease::withdrawn);
            self.is_saved = false;
        }
    }

    pub(super) fn merge_client_leases(&mut self, uplinks: BTreeMap<Giid, ClientLeaseRecord>) {
        for (interface, theirs) in uplinks {
            let ours = self.durable.client_leases.entry(interface).or_default();
            if (theirs.version, &theirs.lease) > (ours.version, &ours.lease) {
                *ours = theirs;
                self.is_saved = false;
            }
        }
    }
}
