//! What a shard does besides packets: replicated changes in, its own changes out, timers.

use std::time::Duration;

use session::FragmentKey;
use session::table::{Installed, Stamp, Table};
use types::{Direction, DropReason, Epoch, GroupId, Instant, Part, PerGroup, SessionChange};

use crate::stats::sessions::Ending;
use crate::state::outbox::Outbox;
use crate::state::unresolved::NeighborKey;
use crate::shard::{Shard, State};

/// Changes in one replication batch.
pub(crate) const CHANGES_A_BATCH: usize = 1024;
/// Changes whose places in the table are fetched together: of many more the processor forgets the first pages again.
const PREFETCHED: usize = 16;
/// Session timers looked at between two batches of packets.
const TIMERS_A_TURN: usize = 512;
/// Between two questions for the same neighbour to its actor, which knows how often to ask the link.
const ASK_AGAIN_INTERVAL: Duration = Duration::from_millis(500);

impl Shard {
    /// Takes over what the cluster says of sessions, with their NAT mappings. Both roles do this; what
    /// is not newer than this shard's own knowledge changes nothing.
    pub fn install(&mut self, changes: &[SessionChange], out: &mut impl Outbox) {
        if !self.env.parts[GroupId::First].has_role() {
            self.env.shared.heritage.hear(changes);
        }
        let now = self.env.now;
        let (collisions, moves_in) = (self.state.table.collisions(), self.state.table.moves_in());
        let mut nat = None;
        let mut ahead = changes.chunks(PREFETCHED);
        for (number, change) in changes.iter().enumerate() {
            if number % PREFETCHED == 0 {
                self.state
                    .table
                    .prefetch_changes(ahead.next().unwrap_or_default());
            }
            let installed = self.state.table.install(change, now, &mut self.state.gone);
            // Before anything is taught: a new session may have the keys of one that has ended.
            self.state.unteach(out);
            if let Installed::Added(slot) | Installed::Updated(slot) = installed {
                self.state.teach_known(&self.env, slot, out);
            }
            let added = match installed {
                Installed::Added(slot) => self.state.table.get(slot),
                Installed::Updated(_) | Installed::Removed | Installed::Stale => None,
                Installed::Full => {
                    self.env.counters.unheld.add(1);
                    self.env.counters.drops.count(DropReason::SessionTableFull);
                    None
                }
            };
            let mapping = added.and_then(|session| Some((session.context(), session.mapping()?.1)));
            if self.state.gone.is_empty() && mapping.is_none() {
                continue;
            }
            // One lock for the whole batch, and none for changes that touch no mapping.
            let nat = nat.get_or_insert_with(|| self.env.shared.nat.lock());
            for record in self.state.gone.drain(..) {
                if let Some(outside) = record.source_nat() {
                    nat.release_flow(&record.context(), outside, now);
                }
            }
            if let Some((key, outside)) = mapping {
                let reserved = nat.reserve_flow(&key, outside, now);
                if let nat::Reserved::Conflict { holder } = reserved {
                    tracing::warn!(inside = %key.src, %outside, %holder, "two inside endpoints claim one port");
                }
            }
        }
        drop(nat);
        let collisions = self.state.table.collisions() - collisions;
        self.env.counters.collisions.add(collisions);
        self.env.counters.lives.end(Ending::Failover, collisions);
        self.env
            .counters
            .moved_in
            .add(self.state.table.moves_in() - moves_in);
        self.env.counters.installed.add(changes.len() as u64);
        self.count_sessions();
    }

    /// Offers this shard's changes to the cluster, at most 1024 at once. What `offer` gives
    /// back is kept as it is, and the sessions behind it stay marked and merge until it is taken.
    pub fn replicate(
        &mut self,
        mut offer: impl FnMut(Vec<SessionChange>) -> Result<(), Vec<SessionChange>>,
    ) {
        if self.state.unsent.is_empty() && self.was_active() {
            let stamps = PerGroup::from_fn(|group| Stamp {
                owner: self.env.topology.plan.node,
                epoch: self.state.last_epochs[group].unwrap_or(Epoch::NONE),
            });
            let waiting = self.state.table.pending_changes();
            let mut changes = Vec::with_capacity(waiting.min(CHANGES_A_BATCH));
            self.state
                .table
                .take_changes(&stamps, CHANGES_A_BATCH, &mut changes);
            self.state.unsent = changes;
        }
        if self.state.unsent.is_empty() {
            return;
        }
        if let Err(refused) = offer(std::mem::take(&mut self.state.unsent)) {
            self.env.counters.replication_refused.add(1);
            self.state.unsent = refused;
        }
    }

    /// Whether there is something to replicate.
    pub fn is_dirty(&self) -> bool {
        !self.state.unsent.is_empty()
            || (self.was_active() && self.state.table.pending_changes() > 0)
    }

    fn was_active(&self) -> bool {
        self.state.last_epochs.any(Option::is_some)
    }

    /// Ends what has waited or idled too long. Returns whether more is due already.
    pub fn expire(&mut self, out: &mut impl Outbox) -> bool {
        let now = self.env.now;
        let forgotten_at = self.state.forgotten_at;
        let State { table, gone, .. } = &mut self.state;
        // Packets that go through the next active node are not seen here.
        let is_leaving = self.env.parts.any(|part| matches!(part, Part::Leaving(_)));
        let more = !is_leaving
            && table.expire(now, TIMERS_A_TURN, gone, |session| {
                let ways = [Direction::Forward, Direction::Reverse];
                let repeated = |way| out.repeated(session.arrives_at(way), &session.key(way));
                let seen = ways.map(|way| repeated(way).last);
                // One of the two may have been forgotten since.
                seen.into_iter().flatten().chain([forgotten_at]).max()
            });
        self.state.unteach(out);
        for record in &self.state.gone {
            let why = Ending::of_expired(record);
            self.env.counters.lives.close(record, why, self.env.unix_ms);
        }
        self.env.shared.release(&mut self.state.gone, now);
        for (neighbor, held) in self.state.pending.expire(now) {
            self.end_held(neighbor, held, out);
        }
        self.drain_next(out);
        self.ask_again(out);
        self.expire_fragments();
        self.attend_to_peers(out);
        self.count_sessions();
        more
    }

    /// The neighbour actor may have been too busy to hear that somebody is waited for.
    fn ask_again(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        if self.state.pending.is_empty() || now < self.state.ask_again_at {
            return;
        }
        self.state.ask_again_at = now + ASK_AGAIN_INTERVAL;
        for NeighborKey { interface, ip } in self.state.pending.neighbors() {
            out.tell_neighbors(neighbor::Event::Needed { interface, ip });
        }
    }

    fn expire_fragments(&mut self) {
        let state = &mut self.state;
        let counters = &self.env.counters;
        let held = &mut state.held_fragments;
        state
            .fragments
            .expire(self.env.now, |datagram: FragmentKey| {
                for _ in held.take(&datagram) {
                    counters.drops.count(DropReason::FragmentWithoutFirst);
                }
            });
    }

    /// Addresses whose port blocks run out, each until `offer` has taken it.
    pub fn report_low_blocks(&mut self, mut offer: impl FnMut(std::net::IpAddr) -> bool) {
        self.state.low_blocks.retain(|address| !offer(*address));
    }

    /// When the shard next wants [`Shard::expire`], beside the regular tick.
    pub fn next_deadline(&self) -> Option<Instant> {
        let pending = self.state.pending.next_deadline();
        let fragments = self.state.fragments.next_deadline();
        let peers = self.peers_deadline();
        [pending, fragments, peers].into_iter().flatten().min()
    }

    pub(crate) fn count_sessions(&self) {
        let counters = &self.env.counters;
        let unmoved = self.state.unmoved();
        let sessions = self.state.table.len() + unmoved.map_or(0, Table::len);
        counters.sessions.set(sessions as u64);
        counters.waiting.set(self.state.pending.len() as u64);
        let digest = |table: &Table| table.digest().total().sum;
        let sum = digest(&self.state.table).wrapping_add(unmoved.map_or(0, digest));
        counters.digest.set(sum);
    }
}
