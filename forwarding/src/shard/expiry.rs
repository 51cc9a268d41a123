//! Periodic work of a shard: expires sessions, queued frames and fragments, and samples traffic.

use std::time::Duration;

use session::FragmentKey;
use types::{Direction, DropReason, Instant, Part};

use crate::neighbors::table::NeighborKey;
use crate::shard::Shard;
use crate::state::local::State;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// Session timers looked at between two batches of packets.
const TIMERS_A_TURN: usize = 512;
/// Between two questions for the same neighbour to its actor, which knows how often to ask the link.
const ASK_AGAIN_INTERVAL: Duration = Duration::from_millis(500);

impl Shard {
    /// Ends what has waited or idled too long. Returns whether more is due already.
    pub fn expire(&mut self, out: &mut impl Outbox) -> bool {
        let now = self.env.now;
        let forgotten_at = self.state.forgotten_at;
        let State { table, gone, .. } = &mut self.state;
        // Packets that go through the next active node are not seen here.
        let is_leaving = self.env.parts.any(|part| matches!(part, Part::Leaving(_)));
        let more = !is_leaving
            && table.expire_with(
                now,
                TIMERS_A_TURN,
                gone,
                |session| {
                    let ways = [Direction::Forward, Direction::Reverse];
                    let repeated = |way| out.repeated(session.arrives_at(way), &session.key(way));
                    let seen = ways.map(|way| repeated(way).last);
                    // One of the two may have been forgotten since.
                    seen.into_iter().flatten().chain([forgotten_at]).max()
                },
                |session| self.env.log_end(session, None, &*out),
            );
        self.state.evict_offloaded(out);
        for record in &self.state.gone {
            let why = Ending::of_expired(record);
            self.env
                .counters
                .session_stats
                .close(record, why, self.env.unix_ms);
        }
        self.env.shared.release(&mut self.state.gone, now);
        for (neighbor, held) in self.state.pending.expire(now) {
            self.end_held(neighbor, held, out);
        }
        self.drain_next(out);
        self.ask_again(out);
        self.expire_fragments();
        self.log_takeovers();
        self.run_svr_timers(out);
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
            out.notify_neighbors(neighbor::Event::Needed { interface, ip });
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

    /// Looks at what the next few sessions have carried; returns when to go on.
    pub(crate) fn survey(&mut self, out: &impl Outbox) -> Instant {
        self.state.table.survey(self.env.now, |session, direction| {
            out.repeated(session.arrives_at(direction), &session.key(direction))
                .volume
        })
    }
}
