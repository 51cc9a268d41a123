//! The DHCP client's lease on each interface.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::Giid;

use super::{LeaseTable, PersistentLeases};
use crate::client::{Lease, LeaseDetails};
use crate::time::{ExpiryAndTimer, MonotonicDeadline, Now};

/// The tag of the extension with the [`ClientLeaseDetails`]. It follows the lease timers.
const LEASE_DETAILS_EXTENSION_TAG: u8 = 2;

/// The DHCP client's last lease on one interface, in Unix time. Of two copies, the higher version wins.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct ClientLeaseRecord {
    version: u64,
    lease: Option<Lease>,
    #[serde(skip)]
    timer: MonotonicDeadline,
}

impl ClientLeaseRecord {
    pub(super) fn expiry_and_timer(&mut self) -> ExpiryAndTimer<'_> {
        let expires_ms = self.lease.as_ref().map_or(0, |it| it.expires_ms);
        (expires_ms, &mut self.timer)
    }
}

/// The details of the DHCP clients' leases in a peer message or the lease file. They are encoded as an extension
/// (`types::extensions`), which earlier Tandem releases skip and never write.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientLeaseDetails(BTreeMap<Giid, LeaseDetails>);

impl ClientLeaseDetails {
    pub(super) fn of(records: &BTreeMap<Giid, ClientLeaseRecord>) -> Self {
        let all = records.iter();
        let all = all.filter_map(|(giid, it)| Some((*giid, it.lease.as_ref()?.details.clone())));
        Self(all.collect())
    }

    pub(super) fn restore(self, records: &mut BTreeMap<Giid, ClientLeaseRecord>) {
        for (interface, details) in self.0 {
            if let Some(lease) = records.get_mut(&interface).and_then(|it| it.lease.as_mut()) {
                lease.details = details;
            }
        }
    }
}

impl Serialize for ClientLeaseDetails {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let value = postcard::to_vec(&self.0).map_err(serde::ser::Error::custom)?;
        (LEASE_DETAILS_EXTENSION_TAG, value).serialize(out)
    }
}

impl<'de> Deserialize<'de> for ClientLeaseDetails {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        match <(u8, Vec<u8>)>::deserialize(input) {
            Ok((LEASE_DETAILS_EXTENSION_TAG, value)) => postcard::from_bytes(&value)
                .map(Self)
                .map_err(serde::de::Error::custom),
            Ok(_) | Err(_) => Ok(Self::default()),
        }
    }
}

impl PersistentLeases {
    /// Appends the details of the clients' leases to the lease file `bytes`, if there is such a lease.
    pub(crate) fn write_client_details(&self, bytes: &mut Vec<u8>) -> io::Result<()> {
        if self.client_leases.is_empty() {
            return Ok(());
        }
        postcard::to_extend(&ClientLeaseDetails::of(&self.client_leases), bytes)
            .map_err(io::Error::other)
    }

    /// Reads the details of the clients' leases from the `rest` of the lease file.
    pub(crate) fn read_client_details(&mut self, rest: &[u8]) -> io::Result<()> {
        let details: ClientLeaseDetails = postcard::from_bytes(rest).map_err(io::Error::other)?;
        details.restore(&mut self.client_leases);
        Ok(())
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
            timer: MonotonicDeadline {
                ends_ms: lease.expires_ms,
            },
        };
        self.is_saved = false;
    }

    /// Withdraws the DHCP client's lease on `interface`, because no server has extended it. The record's version grows
    /// by only 1, less than for a server's reply, so that a renewal by an unreachable peer wins when the records are
    /// merged.
    pub(crate) fn withdraw_client_lease(&mut self, interface: Giid) {
        if let Some(uplink) = self.durable.client_leases.get_mut(&interface) {
            uplink.version += 1;
            uplink.lease = uplink.lease.take().map(Lease::into_withdrawn);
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
