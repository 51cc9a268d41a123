//! Another number of session processors, while packets go on.
//!
//! ```text
//!  Steering::cut_anew ─► each shard begins a new table; its former one is emptied
//!     by packets:     owner ── packet ──► former owner ── session, packet ──► owner
//!     in between:                         former owner ── sessions ─────────► owner
//!  all former tables are empty, nothing is on its way ─► Steering::settle
//! ```
//!
//! What one shard gives another arrives in order, sessions and frames alike: so a packet that comes back without its
//! session has none, and may open it. Nobody waits for the whole of a table: neither a packet nor a takeover, which the
//! sessions of both tables go through like any other.

use core::sync::atomic::Ordering;

use session::table::{Moving, Table};
use types::{FlowKey, Instant, Part, PerGroup};

use crate::state::outbox::{Outbox, Stage};
use crate::shard::{Env, Shard, State, share};
use crate::state::steering::{Arrival, ShardIndex};

/// Places of a former table that are looked at between two batches of packets: some hundred microseconds.
const PLACES_A_TURN: u32 = 256;

/// The table that a shard had before the flows were cut anew.
#[derive(Debug)]
pub(crate) struct Former {
    table: Table,
    /// Places before this one are empty.
    next: u32,
}

impl Shard {
    /// Takes over the number of shards, if it is another one. Nothing moves yet.
    pub(crate) fn follow_cut(&mut self) {
        let shards = self.env.shared.steering.shards();
        if shards == self.state.shards {
            return;
        }
        self.state.shards = shards;
        let limit = share(self.env.topology.plan.limits.max_sessions, shards);
        let epochs = PerGroup(self.env.parts.0.map(Part::epoch));
        let table = self.state.table.begin_anew(limit, epochs, self.env.now);
        self.state.former = Some(Former { table, next: 0 });
        self.apply_limits();
        // Some of the sessions to come may not have followed the plan where they were.
        self.modify_all();
        // Their flows may be others' now.
        for parcel in self.state.first_packets.iter_mut() {
            if let Stage::Home(key) = parcel.stage {
                parcel.stage = Stage::Flow(key);
            }
        }
    }

    /// Sends some sessions of the former table to where they belong. Returns whether there may be more.
    pub fn move_on(&mut self, out: &mut impl Outbox) -> bool {
        let Self { env, state } = self;
        let Some(former) = &mut state.former else {
            return false;
        };
        // Packets go between sessions: no owner shall have more to take in than it has time for.
        if env.shared.on_their_way.load(Ordering::Relaxed) >= state.shards {
            return true;
        }
        let until = former.table.places().min(former.next + PLACES_A_TURN);
        let mut by_owner: Vec<Vec<Moving>> = Vec::new();
        by_owner.resize_with(state.shards, Vec::new);
        for place in former.next..until {
            if let Some(session) = former.table.give_place(place) {
                let ShardIndex(owner) = env.shared.steering.shard(&session.key(), Arrival::Inside);
                if let Some(sessions) = by_owner.get_mut(owner) {
                    sessions.push(session);
                }
            }
        }
        former.next = until;
        for (owner, sessions) in by_owner.into_iter().enumerate() {
            if !sessions.is_empty()
                && let Err(refused) = state.send(ShardIndex(owner), sessions, env, out)
            {
                state.take_back(refused, env.now);
            }
        }
        self.count_sessions();
        let former = self.state.former.as_ref();
        former.is_some_and(|former| former.next < former.table.places())
    }

    /// The former table, once it is empty.
    pub fn take_emptied(&mut self) -> Option<Table> {
        let former = self.state.former.take_if(|former| former.table.is_empty());
        former.map(|former| former.table)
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

impl State {
    /// Takes a session out of the former table.
    pub(crate) fn give_former(&mut self, key: &FlowKey) -> Option<Moving> {
        self.former.as_mut()?.table.give(key)
    }

    /// Puts sessions that their owner had no room for back into the former table.
    pub(crate) fn take_back(&mut self, sessions: Vec<Moving>, now: Instant) {
        if let Some(former) = &mut self.former {
            for session in sessions {
                let taken = former.table.take_over(session, now, &mut self.gone);
                if let Some(place) = taken {
                    former.next = former.next.min(place);
                }
            }
        }
    }

    /// Gives sessions to their owner, which may be this shard.
    pub(crate) fn send(
        &mut self,
        owner: ShardIndex,
        sessions: Vec<Moving>,
        env: &Env,
        out: &mut impl Outbox,
    ) -> Result<(), Vec<Moving>> {
        if owner == env.index {
            self.take_over(sessions, env, out);
            return Ok(());
        }
        out.hand_sessions(owner, sessions)
    }

    /// Takes sessions over into the table.
    pub(crate) fn take_over(&mut self, sessions: Vec<Moving>, env: &Env, out: &mut impl Outbox) {
        for session in sessions {
            self.table.take_over(session, env.now, &mut self.gone);
        }
        self.unteach(out);
        env.shared.release(&mut self.gone, env.now);
    }

    /// Sessions that have not moved yet.
    pub(crate) fn unmoved(&self) -> Option<&Table> {
        self.former.as_ref().map(|former| &former.table)
    }
}
