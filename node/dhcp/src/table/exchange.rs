//! The messages that merge two lease tables. They may be lost, delayed, repeated or reordered.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use types::Giid;

use super::{Availability, Binding, Host, Share, Table, Uplink};

/// The most bindings in one message; heartbeats share the link.
const BATCH: usize = 512;

/// A node's changes, sent to its peer.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Update {
    share: Share,
    bindings: Vec<(Ipv4Addr, Binding)>,
    uplinks: BTreeMap<Giid, Uplink>,
    /// Addresses of the receiver that it is asked to assign.
    claims: Vec<(Ipv4Addr, Host)>,
    /// The incarnation of the receiver that has the sender's whole table after this message.
    completes: Option<u64>,
}

/// Confirms that an [`Update`] is on the peer's disk.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Acknowledgement {
    incarnation: u64,
    /// The bindings of the claimed addresses.
    bindings: Vec<(Ipv4Addr, Binding)>,
}

impl Table {
    /// The next message for the peer.
    pub(crate) fn update(&mut self, claims: Vec<(Ipv4Addr, Host)>) -> Update {
        let addresses: Vec<_> = self.pending.iter().copied().take(BATCH).collect();
        Update {
            share: self.durable.share,
            bindings: addresses
                .into_iter()
                .filter_map(|it| self.export(it))
                .collect(),
            uplinks: self.durable.uplinks.clone(),
            claims,
            completes: self
                .peer_incarnation
                .filter(|_| self.pending.len() <= BATCH),
        }
    }

    /// Merges the peer's update. Returns `None` if the nodes disagree about their shares.
    pub(crate) fn receive(&mut self, update: &Update, now_ms: u64) -> Option<Acknowledgement> {
        if !matches!(
            (self.durable.share, update.share),
            (Share::Even, Share::Odd) | (Share::Odd, Share::Even)
        ) {
            return None;
        }
        self.merge(&update.bindings);
        for (interface, theirs) in &update.uplinks {
            let ours = self.durable.uplinks.entry(*interface).or_default();
            if *theirs > *ours {
                ours.clone_from(theirs);
                self.is_saved = false;
            }
        }
        if update.completes == Some(self.incarnation) {
            self.is_saved &= std::mem::take(&mut self.durable.incomplete_until_ms) == 0;
            self.review_retirements(now_ms);
        }
        let mut bindings = Vec::new();
        for (address, host) in &update.claims {
            if self.availability(*address, &host.id, now_ms) == Availability::Free {
                self.grant(*address, host, now_ms, now_ms);
            }
            bindings.extend(self.export(*address));
        }
        Some(Acknowledgement {
            incarnation: self.incarnation,
            bindings,
        })
    }

    /// Records the peer's answer to `update`, and returns whether the peer is up to date.
    pub(crate) fn acknowledged(&mut self, update: &Update, answer: &Acknowledgement) -> bool {
        if self.peer_incarnation.replace(answer.incarnation) != Some(answer.incarnation) {
            self.pending = self.durable.bindings.keys().copied().collect();
        }
        for (address, sent) in &update.bindings {
            if self.get(*address) == Some(sent) {
                self.pending.remove(address);
            }
        }
        self.merge(&answer.bindings);
        let is_complete = update.completes == Some(answer.incarnation);
        self.is_synchronized |= is_complete;
        is_complete
    }

    fn export(&mut self, address: Ipv4Addr) -> Option<(Ipv4Addr, Binding)> {
        self.is_saved &= !self.durable.private.remove(&address);
        Some((address, self.get(address)?.clone()))
    }

    fn merge(&mut self, bindings: &[(Ipv4Addr, Binding)]) {
        for (address, theirs) in bindings {
            if self.get(*address) == Some(theirs) {
                continue;
            }
            let ours = self
                .durable
                .bindings
                .entry(*address)
                .or_insert_with(|| theirs.clone());
            ours.merge(theirs);
            if ours != theirs {
                self.pending.insert(*address);
            }
            self.durable.private.remove(address);
            self.is_saved = false;
        }
    }

    /// Retires the peer's expired bindings, and reissues own ones that the peer retired before it
    /// saw a renewal. A node that is alone retires nothing, so it can renew all that it knows.
    fn review_retirements(&mut self, now_ms: u64) {
        for (address, binding) in &mut self.durable.bindings {
            match (
                self.durable.share.owns(*address),
                binding.is_retired,
                binding.is_live(now_ms),
            ) {
                (false, false, false) => binding.is_retired = true,
                (true, true, true) => {
                    binding.generation += 1;
                    binding.is_retired = false;
                }
                _ => continue,
            }
            self.pending.insert(*address);
            self.is_saved = false;
        }
    }
}
