//! Applies peer path changes to a shard, and runs its path timers and session monitor.

use core::time::Duration;
use std::sync::Arc;

use types::{DropReason, Instant};

use crate::peers::Peers;
use crate::shard::Shard;
use crate::state::outbox::Outbox;
use crate::state::svr::ROUND;

/// Places of the table that are looked at between two batches of packets.
const PLACES_A_TURN: u32 = 256;

/// For each packet that the watch makes: a peer opens a hundred thousand sessions a second on one processor.
const PACE: Duration = Duration::from_micros(20);

impl Shard {
    /// Takes over the paths as they are now; the first shard makes them so.
    pub(crate) fn follow_peers(&mut self, out: &mut impl Outbox) {
        if self.env.index.0 == 0 {
            self.pipeline(out).keep_paths();
        }
        let peers = self.env.shared.peers.load();
        if Arc::ptr_eq(&peers, &self.env.peers) {
            return;
        }
        let before = std::mem::replace(&mut self.env.peers, Arc::clone(&peers));
        drop(peers);
        let (peers, now) = (&self.env.peers, self.env.now);
        if self.state.svr.inventory.start(peers) {
            self.state.svr.watch = Some((0, now));
        }
        if peers.losses().ne(before.losses()) {
            self.state.svr.keep_watch(now);
            self.state.svr.watch = Some((0, now));
        }
        if let Some(pause) = monitor_pause(peers) {
            let (_, due) = self.state.svr.watch.get_or_insert((0, now));
            *due = (*due).min(now + pause);
        }
        if self.is_other_choice(&before) {
            self.revalidate_all();
        }
    }

    /// Whether some session may want another path than under `before`.
    fn is_other_choice(&self, before: &Peers) -> bool {
        let (now, policy) = (&self.env.peers, &self.env.topology.plan.policy);
        if !Arc::ptr_eq(&now.plan, &before.plan) {
            return !(now.paths.is_empty() && before.paths.is_empty());
        }
        now.paths.iter().zip(&before.paths).any(|(now, before)| {
            let (now, before) = (&now.state, &before.state);
            let is_met = |sla: svr::Sla| {
                [now, before].map(|it| it.quality.is_none_or(|it| sla.is_met_by(it)))
            };
            let place = |it: &svr::PathState| {
                (
                    it.status,
                    it.remote.ip,
                    it.observed.map(|it| it.ip),
                    it.capabilities,
                )
            };
            place(now) != place(before)
                || policy.slas().map(is_met).any(|[now, before]| now != before)
        })
    }

    /// Timers of paths, and a piece of the watch over sessions.
    pub(crate) fn run_svr_timers(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        self.pipeline(out).tick_paths();
        while let Some(input) = self.state.svr.early.next_overdue(now) {
            self.env.counters.drops.count(DropReason::UnknownWaypoint);
            self.env
                .capture_drop(input.ingress, &input.frame, DropReason::UnknownWaypoint);
            self.env.shared.pool.give_back(input.frame);
        }
        let Some((next, _)) = self.state.svr.watch.filter(|(_, due)| *due <= now) else {
            return;
        };
        let places = self.state.table.places();
        let until = places.min(next + PLACES_A_TURN);
        let mut pipeline = self.pipeline(out);
        let said = (next..until).filter(|place| pipeline.watch(*place));
        let said = u32::try_from(said.count()).unwrap_or(u32::MAX);
        if until == places {
            pipeline.finish_inventory();
        }
        self.state.evict_offloaded(out);
        let svr = &mut self.state.svr;
        svr.watch = if until < places {
            Some((until, now + PACE * said))
        } else if now < svr.watches_until || svr.inventory.holds_lists() {
            Some((0, now + ROUND))
        } else {
            monitor_pause(&self.env.peers).map(|pause| (0, now + pause))
        };
    }

    /// When that is due.
    pub(crate) fn peers_deadline(&self) -> Option<Instant> {
        let svr = &self.state.svr;
        let paths = svr.machines.iter().filter_map(|(it, _)| it.next_deadline());
        let watch = svr.watch.map(|(_, due)| due);
        paths.chain(watch).chain(svr.early.next_deadline()).min()
    }
}

/// The time between passes over the table while no session awaits an answer; `None` if none are needed.
fn monitor_pause(peers: &Peers) -> Option<Duration> {
    if !peers.paths.is_empty() && peers.plan.recovery.timeout().is_some() {
        return Some(ROUND);
    }
    peers.keepalive().map(|interval| ROUND.max(interval / 10))
}
