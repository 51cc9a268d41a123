//! Moves sessions between shards when the number of workers changes.
//!
//! ```text
//!  Steering::start_resharding ─► each shard starts a new table and drains the old one
//!     on demand:      owner ── packet ──► previous owner ── session, packet ──► owner
//!     in background:                      previous owner ── sessions ─────────► owner
//!  old tables empty, nothing in flight ─► Steering::finish_resharding
//! ```
//!
//! Sessions and frames between two shards stay in order, so a packet that returns without a session
//! may open one. Neither packets nor a takeover wait for the migration: a takeover applies to the
//! sessions of both tables.

use core::sync::atomic::Ordering;

use session::table::{MigratingSession, SessionTable};
use types::{ForwardingState, PerGroup};

use crate::pipeline::per_shard_limit;
use crate::shard::Shard;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::ShardIndex;

impl Shard {
    /// If the shard count has changed, starts a new table and marks the old one for migration.
    pub(crate) fn apply_shard_count(&mut self, out: &mut impl Outbox) {
        let shards = self.env.shared.steering.shard_count();
        if shards == self.state.sessions.shard_count {
            return;
        }
        self.state
            .sessions
            .offload(&self.env, out)
            .stop_all_reporting();
        self.state.sessions.shard_count = shards;
        let limit = per_shard_limit(self.env.topology.plan.limits.max_sessions, shards);
        let epochs = PerGroup(self.env.roles.0.map(ForwardingState::epoch));
        let now = self.env.now;
        let table = self
            .state
            .sessions
            .table
            .replace_with_empty(limit, epochs, now);
        self.state.sessions.resharding_migration.start(table);
        self.apply_table_settings();
        // Incoming sessions may not have been revalidated by their previous shard.
        self.revalidate_all();
        // Queued first packets may now belong to other shards, so they must be steered again.
        for input in self.state.sessions.first_packet_queue.iter_mut() {
            if let PipelineStage::AtOwner(key) = input.stage {
                input.stage = PipelineStage::Flow(key);
            }
        }
    }

    /// Sends a batch of sessions from the old table to their new shards. Returns whether there may be more.
    pub fn migrate_next_batch(&mut self, out: &mut impl Outbox) -> bool {
        let Self { env, state } = self;
        if state
            .sessions
            .resharding_migration
            .unmigrated_sessions()
            .is_none()
        {
            return false;
        }
        // Limits the batches in flight, so that the receiving shards still have time for packets.
        if env.shared.migrations_in_flight.load(Ordering::Relaxed) >= state.sessions.shard_count {
            return true;
        }
        let steering = &env.shared.steering;
        let by_owner = state
            .sessions
            .resharding_migration
            .take_batch(steering, state.sessions.shard_count);
        for (owner, sessions) in by_owner.into_iter().enumerate() {
            if !sessions.is_empty() {
                state
                    .sessions
                    .send_sessions(ShardIndex(owner), sessions, env, out);
            }
        }
        self.update_session_gauges();
        self.state
            .sessions
            .resharding_migration
            .has_unscanned_slots()
    }

    /// Takes the session table from before a change of the shard count, once all its sessions have migrated.
    pub fn take_old_table_if_migrated(&mut self) -> Option<SessionTable> {
        self.state.sessions.resharding_migration.finish()
    }

    /// Inserts sessions that have migrated from another shard.
    pub fn accept_migrated(&mut self, sessions: Vec<MigratingSession>, out: &mut impl Outbox) {
        self.state
            .sessions
            .accept_migrated(sessions, &self.env, out);
        self.update_session_gauges();
    }

    /// Steers the frames queued for neighbour resolution again, so that they move to their new shards.
    pub fn hand_over_pending_frames(&mut self, out: &mut impl Outbox) {
        let Self { env, state } = self;
        for held in state
            .output
            .frames_awaiting_neighbor
            .take_resolved(|_| true)
        {
            state.output.requeue_frame(held, env.now);
        }
        self.process_requeued_frames(out);
    }

    /// Whether the shard has no queued frames or unreplicated changes.
    pub(crate) fn is_idle(&self) -> bool {
        let state = &self.state;
        let waits = !state.output.frames_awaiting_neighbor.is_empty()
            || !state.sessions.first_packet_queue.is_empty();
        !waits && !self.has_unpublished_changes()
    }
}
