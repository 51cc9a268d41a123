//! Applies replicated changes idempotently. The record with the newest rank wins.

use core::cmp::Ordering;

use types::{Direction, Epoch, FlowKey, Instant, SessionChange, SessionId, SessionRecord};

use super::session::{Hops, Session};
use super::{Slot, Table, group_transfer, offload};

/// What a replicated change did.
///
/// Sessions that left the table on the way are in `gone`: release their NAT mappings before you
/// reserve the one of `Added`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Installed {
    /// A new session, or a known one whose keys changed: reserve its mapping.
    Added(Slot),
    /// A known session with the keys it had.
    Updated(Slot),
    /// The session ended.
    Removed,
    /// Not newer than what is known: nothing changed.
    Stale,
    /// The table has reached its limit: this session will not survive a takeover.
    Full,
}

impl Table {
    /// Applies a replicated change; records that leave the table on the way are appended to `gone`.
    ///
    /// Both roles call this: late words of the node that was active before count on the active one too.
    /// What this table has told itself comes back from the cluster and changes nothing.
    pub fn install(
        &mut self,
        change: &SessionChange,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> Installed {
        if self.is_echo(change) {
            return Installed::Stale;
        }
        let known = self.find(change.id());
        let known_rank = known.and_then(|slot| self.get(slot)).map(Session::rank);
        if known_rank.is_some_and(|rank| rank >= change.rank()) {
            return Installed::Stale;
        }
        match (change, known) {
            (SessionChange::Put(record), None) => self.install_new(record, now, gone),
            (SessionChange::Put(record), Some(slot)) => self.install_known(slot, record, now, gone),
            (SessionChange::Remove { .. }, Some(slot)) => {
                gone.extend(self.take_out(slot.0));
                Installed::Removed
            }
            (SessionChange::Remove { .. }, None) => Installed::Stale,
        }
    }

    /// Whether this table has said so itself, of a session that is known in this form or a newer one, or that has ended here and must
    /// not rise again. (On standby the log alone decides, also about this node's own old words.)
    pub(super) fn is_echo(&self, change: &SessionChange) -> bool {
        let (epoch, _) = change.rank();
        self.ownership(change.id()).epoch == Some(epoch)
    }

    pub(super) fn install_new(
        &mut self,
        record: &SessionRecord,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> Installed {
        let holders = [self.lookup(&record.forward), self.lookup(&record.reverse)];
        // Two sessions claim the same keys: both nodes were active, or this node opened one before the
        // word of the older one arrived. The higher epoch is true; within one, the later word is.
        let outranked = holders
            .iter()
            .flatten()
            .filter_map(|hit| self.get(hit.slot))
            .any(|holder| self.outranks(holder, record));
        let owns = self.owns(record.id);
        // An offer is for its group's owner alone, and void once the session has ended.
        let mut held = holders
            .iter()
            .flatten()
            .filter_map(|hit| self.get(hit.slot));
        let is_void = record.is_offer() && !(owns && held.any(|it| it.id().is_akin_to(record.id)));
        if outranked || is_void || owns && self.tombstones.outlived(record) {
            if owns {
                // Nobody else would ever tell the cluster that this session is void.
                self.changes.removed(record);
            }
            return Installed::Stale;
        }
        for hit in holders.into_iter().flatten() {
            let ended = self.take_out(hit.slot.0);
            // The owner of the new one cannot end what is of another group, and who offers it ends nothing.
            let is_ours_to_end = |ended: &&SessionRecord| {
                let is_apart = ended.id.group() != record.id.group();
                (is_apart || ended.id.is_akin_to(record.id)) && self.owns(ended.id)
            };
            if let Some(ended) = ended.as_ref().filter(is_ours_to_end) {
                self.changes.removed(ended);
                if let Some(offer) = group_transfer::correction(ended, record) {
                    self.changes.offer(offer);
                }
            }
            // The same conversation only gets another number.
            let is_another = |ended: &SessionRecord| ended.context() != record.context();
            self.collisions += u64::from(ended.as_ref().is_some_and(is_another));
            self.moves_in += u64::from(ended.is_some() && record.is_offer());
            gone.extend(ended);
        }
        if self.sessions.len() >= self.limits.max_sessions {
            return Installed::Full;
        }
        let slot = self.insert(Session::replicated(record.clone(), now), now);
        if owns {
            // A late word, which the other node may have given up meanwhile for one of ours: as the
            // active one this node vouches for what it takes.
            self.changes.mark(slot.0);
        }
        Installed::Added(slot)
    }

    /// Sessions that ended here because both nodes had translated different ones to the same ports, while they were apart.
    pub const fn collisions(&self) -> u64 {
        self.collisions
    }

    /// Sessions that were offered to a group of this node, and taken.
    pub const fn moves_in(&self) -> u64 {
        self.moves_in
    }

    /// Whether `holder` keeps keys that `record` claims as well. Two groups have no epochs in common, and their owners may open
    /// the same conversation from both ends at once: then the first group is right, on both nodes and in any order.
    fn outranks(&self, holder: &Session, record: &SessionRecord) -> bool {
        if holder.id().is_akin_to(record.id) {
            // Both nodes may have made an offer at once.
            let age = |id: SessionId| (id.moves(), id.group());
            return age(holder.id()) > age(record.id);
        }
        match holder.id().group().cmp(&record.id.group()) {
            Ordering::Less => true,
            Ordering::Equal => self.epoch_of(holder) > record.epoch,
            Ordering::Greater => false,
        }
    }

    /// The epoch whose word a session is. One that has not been told yet is this node's, if it is active:
    /// under the epoch of its gate, which is the highest there is until changes have been stamped with it.
    fn epoch_of(&self, session: &Session) -> Epoch {
        let (epoch, _) = session.rank();
        let ownership = self.ownership(session.id());
        match epoch {
            Epoch::NONE if ownership.is_running => ownership.epoch.unwrap_or(Epoch(u64::MAX)),
            told => told,
        }
    }

    pub(super) fn install_known(
        &mut self,
        slot: Slot,
        record: &SessionRecord,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> Installed {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return Installed::Stale;
        };
        if keys(session) != (record.forward, record.reverse) {
            gone.extend(self.take_out(slot.0));
            return self.install_new(record, now, gone);
        }
        let old = session.fingerprint();
        let hops = Hops {
            forward: record.forward_hop,
            reverse: record.reverse_hop,
        };
        if session.hops() != hops {
            // The fast path knows its packets by where they arrived until now.
            offload::evict_offloaded(session, &mut self.evicted_flows);
        }
        self.tally
            .follow(session, |it| it.update(record.clone(), now));
        if !session.is_settled() {
            offload::evict_offloaded(session, &mut self.evicted_flows);
        }
        self.digest.remove(record.id, old);
        self.digest.add(record.id, session.fingerprint());
        let deadline = now + session.idle_timeout_under(&self.limits);
        self.wheel.arm(slot.0, deadline, now);
        if self.owns(record.id) {
            self.changes.mark(slot.0);
        } else {
            // Whatever this node wanted to tell about the session is outdated by the newer word.
            self.changes.forget(slot.0);
        }
        Installed::Updated(slot)
    }
}

fn keys(session: &Session) -> (FlowKey, FlowKey) {
    (
        session.key(Direction::Forward),
        session.key(Direction::Reverse),
    )
}
