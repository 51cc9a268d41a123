//! The messages that merge two lease tables. They may be lost, delayed, repeated or reordered.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use types::Giid;

use super::uplink::ClientLeaseDetails;
use super::{Availability, Binding, ClientLeaseRecord, Host, LeaseTable, OwnedPoolShare};
use crate::time::{ExpiryAndTimer, Now, RemainingTimes};

/// The maximum number of bindings in one update. It is small, because heartbeats share the HA link.
const MAX_UPDATE_BINDINGS: usize = 512;

/// A batch of changes to a node's lease table, sent to its peer.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct LeaseUpdate {
    share: OwnedPoolShare,
    bindings: Vec<(Ipv4Addr, Binding)>,
    client_leases: BTreeMap<Giid, ClientLeaseRecord>,
    /// Addresses that the receiver owns, each with the host to which the sender requests it be assigned.
    claims: Vec<(Ipv4Addr, Host)>,
    /// Set if this update completes the transfer of the sender's table: the ID of the receiver's process run
    /// to which the table was sent.
    completes_sync_for: Option<u64>,
    #[serde(
        serialize_with = "RemainingTimes::write_extension",
        deserialize_with = "RemainingTimes::read_extension"
    )]
    remaining_times: RemainingTimes,
    client_details: ClientLeaseDetails,
}

impl LeaseUpdate {
    fn timers(&mut self) -> impl Iterator<Item = ExpiryAndTimer<'_>> {
        let leases = self.client_leases.values_mut();
        binding_timers(&mut self.bindings).chain(leases.map(ClientLeaseRecord::expiry_and_timer))
    }
}

fn binding_timers(
    bindings: &mut [(Ipv4Addr, Binding)],
) -> impl Iterator<Item = ExpiryAndTimer<'_>> {
    bindings.iter_mut().flat_map(|(_, it)| it.timers())
}

/// Confirms that the peer has merged a [`LeaseUpdate`], and saved it if its disk works.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Acknowledgement {
    incarnation: u64,
    /// The resulting bindings of the addresses that the update requested in `claims`.
    bindings: Vec<(Ipv4Addr, Binding)>,
    #[serde(
        serialize_with = "RemainingTimes::write_extension",
        deserialize_with = "RemainingTimes::read_extension"
    )]
    remaining_times: RemainingTimes,
}

impl LeaseTable {
    /// Builds the next update for the peer from a batch of unacknowledged bindings and `claims`.
    pub(crate) fn next_update(
        &mut self,
        claims: Vec<(Ipv4Addr, Host)>,
        now_ms: u64,
    ) -> LeaseUpdate {
        let batch = self.unacknowledged.iter().take(MAX_UPDATE_BINDINGS);
        let addresses: Vec<_> = batch.copied().collect();
        let bindings = addresses
            .iter()
            .filter_map(|it| self.take_binding_for_peer_update(*it));
        let bindings = bindings.collect();
        let is_last = self.unacknowledged.len() <= MAX_UPDATE_BINDINGS;
        let mut update = LeaseUpdate {
            share: self.durable.share,
            bindings,
            client_leases: self.durable.client_leases.clone(),
            client_details: ClientLeaseDetails::of(&self.durable.client_leases),
            claims,
            completes_sync_for: self.peer_incarnation.filter(|_| is_last),
            remaining_times: RemainingTimes::default(),
        };
        update.remaining_times = RemainingTimes::from_timers(update.timers(), now_ms);
        update
    }

    /// Merges the peer's update, and returns its acknowledgement; `None` if they disagree on who owns which addresses.
    pub(crate) fn receive_update(
        &mut self,
        update: &LeaseUpdate,
        now: Now,
    ) -> Option<Acknowledgement> {
        if !matches!(
            (self.durable.share, update.share),
            (OwnedPoolShare::Even, OwnedPoolShare::Odd)
                | (OwnedPoolShare::Odd, OwnedPoolShare::Even)
        ) {
            return None;
        }
        let mut timed = update.clone();
        update.remaining_times.restore_timers(timed.timers(), now);
        self.merge_bindings(
            timed.bindings,
            update.remaining_times.has_entries(),
            now.monotonic_ms,
        );
        timed.client_details.restore(&mut timed.client_leases);
        self.merge_client_leases(timed.client_leases);
        if update.completes_sync_for == Some(self.incarnation) {
            self.record_lease_batch_from_peer(true, now.monotonic_ms);
            self.retire_expired_peer_bindings(now.monotonic_ms);
        } else if update.bindings.len() == MAX_UPDATE_BINDINGS {
            self.record_lease_batch_from_peer(false, now.monotonic_ms);
        }
        let mut bindings = Vec::new();
        for (address, host) in &update.claims {
            if self.availability(*address, &host.id, now.monotonic_ms) == Availability::Free {
                self.grant(*address, host, now, 0);
            }
            bindings.extend(self.take_binding_for_peer_update(*address));
        }
        Some(Acknowledgement {
            incarnation: self.incarnation,
            remaining_times: RemainingTimes::from_timers(
                binding_timers(&mut bindings),
                now.monotonic_ms,
            ),
            bindings,
        })
    }

    /// Records the peer's acknowledgement of `update`, and returns whether the peer is up to date.
    pub(crate) fn record_ack(
        &mut self,
        update: &LeaseUpdate,
        mut answer: Acknowledgement,
        now: Now,
    ) -> bool {
        if self.peer_incarnation.replace(answer.incarnation) != Some(answer.incarnation) {
            self.unacknowledged = self.durable.bindings.keys().copied().collect();
        }
        for (address, sent) in &update.bindings {
            if self.get(*address) == Some(sent) {
                self.unacknowledged.remove(address);
            }
        }
        let times = answer.remaining_times;
        times.restore_timers(binding_timers(&mut answer.bindings), now);
        self.merge_bindings(answer.bindings, times.has_entries(), now.monotonic_ms);
        let is_complete = update.completes_sync_for == Some(answer.incarnation);
        self.is_peer_up_to_date |= is_complete;
        is_complete
    }

    fn take_binding_for_peer_update(&mut self, address: Ipv4Addr) -> Option<(Ipv4Addr, Binding)> {
        self.is_saved &= !self.durable.unreplicated.remove(&address);
        Some((address, self.get(address)?.clone()))
    }

    pub(super) fn merge_bindings(
        &mut self,
        bindings: impl IntoIterator<Item = (Ipv4Addr, Binding)>,
        is_measured: bool,
        now_ms: u64,
    ) {
        let own = usize::from(self.durable.share == OwnedPoolShare::Odd);
        for (address, theirs) in bindings {
            let is_known = self.get(address) == Some(&theirs);
            let entry = self.durable.bindings.entry(address);
            let ours = entry.or_insert_with(|| theirs.clone());
            if !self.recovery.unconfirmed_addresses.contains(&address) {
                ours.raise_versions_above(&theirs, own, now_ms);
            }
            ours.merge(&theirs, is_measured);
            if *ours != theirs {
                self.unacknowledged.insert(address);
            }
            let was_private = self.durable.unreplicated.remove(&address);
            self.is_saved &= is_known && !was_private;
        }
    }

    /// Marks expired bindings of the peer's addresses as retired, so that the peer may reassign them. Gives a new
    /// generation to live bindings of local addresses that the peer retired before it saw a renewal. An isolated node
    /// retires nothing, so it can renew every known lease.
    fn retire_expired_peer_bindings(&mut self, now_ms: u64) {
        for (address, binding) in &mut self.durable.bindings {
            let is_owner = self.durable.share.owns(*address);
            match (is_owner, binding.is_retired, binding.is_live(now_ms)) {
                (false, false, false) => binding.is_retired = true,
                (true, true, true) => {
                    binding.generation += 1;
                    binding.is_retired = false;
                }
                _ => continue,
            }
            self.unacknowledged.insert(*address);
            self.is_saved = false;
        }
    }
}
