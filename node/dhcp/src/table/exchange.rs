//! The messages that merge two lease tables. They may be lost, delayed, repeated or reordered.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use types::Giid;

use super::{Availability, Binding, Host, Share, Table, Uplink};
use crate::time::{Now, Remaining, Timed};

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
    #[serde(
        serialize_with = "Remaining::write_extension",
        deserialize_with = "Remaining::read_extension"
    )]
    remaining: Remaining,
}

impl Update {
    fn timers(&mut self) -> impl Iterator<Item = Timed<'_>> {
        timers(&mut self.bindings).chain(self.uplinks.values_mut().map(Uplink::timed))
    }
}

fn timers(bindings: &mut [(Ipv4Addr, Binding)]) -> impl Iterator<Item = Timed<'_>> {
    bindings.iter_mut().flat_map(|(_, it)| it.timers())
}

/// Confirms that the peer has merged an [`Update`], and saved it if its disk works.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Acknowledgement {
    incarnation: u64,
    /// The bindings of the claimed addresses.
    bindings: Vec<(Ipv4Addr, Binding)>,
    #[serde(
        serialize_with = "Remaining::write_extension",
        deserialize_with = "Remaining::read_extension"
    )]
    remaining: Remaining,
}

impl Table {
    /// The next message for the peer.
    pub(crate) fn update(&mut self, claims: Vec<(Ipv4Addr, Host)>, now_ms: u64) -> Update {
        let addresses: Vec<_> = self.pending.iter().copied().take(BATCH).collect();
        let bindings = addresses.into_iter().filter_map(|it| self.export(it));
        let bindings = bindings.collect();
        let is_last = self.pending.len() <= BATCH;
        let mut update = Update {
            share: self.durable.share,
            bindings,
            uplinks: self.durable.uplinks.clone(),
            claims,
            completes: self.peer_incarnation.filter(|_| is_last),
            remaining: Remaining::default(),
        };
        update.remaining = Remaining::of(update.timers(), now_ms);
        update
    }

    /// Merges the peer's update. Returns `None` if the nodes disagree about their shares.
    pub(crate) fn receive(&mut self, update: &Update, now: Now) -> Option<Acknowledgement> {
        if !matches!(
            (self.durable.share, update.share),
            (Share::Even, Share::Odd) | (Share::Odd, Share::Even)
        ) {
            return None;
        }
        let mut timed = update.clone();
        update.remaining.start(timed.timers(), now);
        self.merge(timed.bindings, update.remaining.is_measured(), now.ms);
        self.merge_uplinks(timed.uplinks);
        if update.completes == Some(self.incarnation) {
            self.record_progress(true, now.ms);
            self.review_retirements(now.ms);
        } else if update.bindings.len() == BATCH {
            self.record_progress(false, now.ms);
        }
        let mut bindings = Vec::new();
        for (address, host) in &update.claims {
            if self.availability(*address, &host.id, now.ms) == Availability::Free {
                self.grant(*address, host, now, 0);
            }
            bindings.extend(self.export(*address));
        }
        Some(Acknowledgement {
            incarnation: self.incarnation,
            remaining: Remaining::of(timers(&mut bindings), now.ms),
            bindings,
        })
    }

    /// Records the peer's answer to `update`, and returns whether the peer is up to date.
    pub(crate) fn acknowledged(
        &mut self,
        update: &Update,
        mut answer: Acknowledgement,
        now: Now,
    ) -> bool {
        if self.peer_incarnation.replace(answer.incarnation) != Some(answer.incarnation) {
            self.pending = self.durable.bindings.keys().copied().collect();
        }
        for (address, sent) in &update.bindings {
            if self.get(*address) == Some(sent) {
                self.pending.remove(address);
            }
        }
        answer.remaining.start(timers(&mut answer.bindings), now);
        self.merge(answer.bindings, answer.remaining.is_measured(), now.ms);
        let is_complete = update.completes == Some(answer.incarnation);
        self.is_synchronized |= is_complete;
        is_complete
    }

    fn export(&mut self, address: Ipv4Addr) -> Option<(Ipv4Addr, Binding)> {
        self.is_saved &= !self.durable.private.remove(&address);
        Some((address, self.get(address)?.clone()))
    }

    pub(super) fn merge(
        &mut self,
        bindings: impl IntoIterator<Item = (Ipv4Addr, Binding)>,
        is_measured: bool,
        now_ms: u64,
    ) {
        let own = usize::from(self.durable.share == Share::Odd);
        for (address, theirs) in bindings {
            let is_known = self.get(address) == Some(&theirs);
            let entry = self.durable.bindings.entry(address);
            let ours = entry.or_insert_with(|| theirs.clone());
            if !self.recovery.unconfirmed.contains(&address) {
                ours.supersede(&theirs, own, now_ms);
            }
            ours.merge(&theirs, is_measured);
            if *ours != theirs {
                self.pending.insert(address);
            }
            let was_private = self.durable.private.remove(&address);
            self.is_saved &= is_known && !was_private;
        }
    }

    /// Retires the peer's expired bindings, and reissues own ones that the peer retired before it
    /// saw a renewal. A node that is alone retires nothing, so it can renew all that it knows.
    fn review_retirements(&mut self, now_ms: u64) {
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
            self.pending.insert(*address);
            self.is_saved = false;
        }
    }
}
