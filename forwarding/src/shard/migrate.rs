//! Moves sessions between shards when the number of workers changes.
//!
//! ```text
//!  Steering::begin_resharding ─► each shard starts a new table and drains the old one
//!     on demand:      owner ── packet ──► previous owner ── session, packet ──► owner
//!     in background:                      previous owner ── sessions ─────────► owner
//!  old tables empty, nothing in flight ─► Steering::settle
//! ```
//!
//! Sessions and frames between two shards stay in order, so a packet that returns without a session
//! may open one. Neither packets nor a takeover wait for the migration: a takeover applies to the
//! sessions of both tables.

use core::sync::atomic::Ordering;

use session::table::{Moving, Table};
use types::{Part, PerGroup};

use crate::shard::Shard;
use crate::state::local::share;
use crate::state::outbox::{Outbox, Stage};
use crate::state::steering::ShardIndex;

impl Shard {
    /// Takes over the number of shards, if it is another one. Nothing moves yet.
    pub(crate) fn follow_shard_count(&mut self) {
        let shards = self.env.shared.steering.shards();
        if shards == self.state.shards {
            return;
        }
        self.state.shards = shards;
        let limit = share(self.env.topology.plan.limits.max_sessions, shards);
        let epochs = PerGroup(self.env.parts.0.map(Part::epoch));
        let table = self
            .state
            .table
            .replace_with_empty(limit, epochs, self.env.now);
        self.state.migration.start(table);
        self.apply_limits();
        // Some of the sessions to come may not have followed the plan where they were.
        self.revalidate_all();
        // Their flows may be others' now.
        for input in self.state.first_packets.iter_mut() {
            if let Stage::Home(key) = input.stage {
                input.stage = Stage::Flow(key);
            }
        }
    }

    /// Sends some sessions of the former table to where they belong. Returns whether there may be more.
    pub fn migrate_some(&mut self, out: &mut impl Outbox) -> bool {
        let Self { env, state } = self;
        if state.migration.remaining().is_none() {
            return false;
        }
        // Packets go between sessions: no owner shall have more to take in than it has time for.
        if env.shared.migrations_in_flight.load(Ordering::Relaxed) >= state.shards {
            return true;
        }
        let by_owner = state
            .migration
            .take_batch(&env.shared.steering, state.shards);
        for (owner, sessions) in by_owner.into_iter().enumerate() {
            if !sessions.is_empty()
                && let Err(refused) = state.send(ShardIndex(owner), sessions, env, out)
            {
                state.migration.restore(refused, env.now, &mut state.gone);
            }
        }
        self.count_sessions();
        self.state.migration.has_more()
    }

    /// The former table, once it is empty.
    pub fn take_emptied(&mut self) -> Option<Table> {
        self.state.migration.finish()
    }

    /// Sessions that another shard had.
    pub fn take_over(&mut self, sessions: Vec<Moving>, out: &mut impl Outbox) {
        self.state.take_over(sessions, &self.env, out);
        self.count_sessions();
    }

    /// Sends what waits for a neighbour to whom it belongs now, to wait there.
    pub fn give_up_frames(&mut self, out: &mut impl Outbox) {
        let Self { env, state } = self;
        for held in state.pending.take_known(|_| true) {
            state.follow_up(held.ingress, held.frame, held.offload, held.stage, env.now);
        }
        self.drain_next(out);
    }

    /// Whether nothing is left to do but for packets that come.
    pub(crate) fn is_idle(&self) -> bool {
        let state = &self.state;
        let waits = !state.pending.is_empty() || !state.first_packets.is_empty();
        !waits && state.low_blocks.is_empty() && !self.is_dirty()
    }
}
