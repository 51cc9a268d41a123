//! A shard's sessions, from their admission to their end.

pub(super) mod admission;
pub(super) mod marking;
pub(super) mod offload;
pub(super) mod open;
pub(super) mod port_choice;
mod reporting;
mod source_nat;

use std::collections::VecDeque;

use ahash::RandomState;
use session::table::{MigratingSession, Session, SessionMatch, SessionTable, Slot};
use session::{SegmentKind, SessionIdGenerator};
use types::{Direction, DropReason, Instant, SessionRecord, SvrSessionInfo};
use wire::Payload;

use self::reporting::ReportingConnections;
use super::output::Output;
use super::packet::Packet;
use crate::model::plan::{Interface, Plan};
use crate::state::env::BatchEnv;
use crate::state::first_packets::FirstPacketQueue;
use crate::state::migration::Migration;
use crate::state::names::ShardNames;
use crate::state::outbox::Outbox;
use crate::state::revalidation::Revalidation;
use crate::state::router_sessions::{is_opened_by_router, is_redirected, tunnel_of_session};
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::stats::orphans::RecentConnections;
use crate::stats::sessions::{Ending, PendingSetupTiming};

/// The session table, with the state that opening, ending and offloading a session needs.
pub(crate) struct Sessions {
    pub(crate) table: SessionTable,
    /// The number of shards at the time that the session table was created.
    pub(crate) shard_count: usize,
    pub(crate) revalidation: Revalidation,
    pub(crate) resharding_migration: Migration,
    pub(crate) first_packet_queue: FirstPacketQueue,
    /// Whether the shard is overloaded, so that first packets are queued.
    pub(crate) is_overloaded: bool,
    /// The session setups of this loop iteration whose durations are not recorded yet.
    pub(crate) pending_setup_timings: Vec<PendingSetupTiming>,
    pub(super) session_id_generator: SessionIdGenerator,
    pub(crate) names: ShardNames,
    sessionless_tcp_connections: RecentConnections,
    pub(crate) reporting: ReportingConnections,
    /// The sessions that test an uplink, each with the time by which it must be answered.
    pub(crate) trials: VecDeque<(types::SessionId, Instant)>,
    /// A reusable buffer of ended sessions whose NAT mappings are still to be released.
    pub(crate) ended: Vec<SessionRecord>,
}

impl Sessions {
    pub(super) fn new(shared: &SharedState, plan: &Plan, hashers: [RandomState; 2]) -> Self {
        let ([for_table, for_connections], shard_count) = (hashers, shared.steering.shard_count());
        let max_sessions = per_shard_limit(plan.limits.max_sessions, shard_count);
        Self {
            table: SessionTable::new(max_sessions, for_table),
            shard_count,
            revalidation: Revalidation::default(),
            resharding_migration: Migration::default(),
            first_packet_queue: FirstPacketQueue::default(),
            is_overloaded: false,
            pending_setup_timings: Vec::new(),
            session_id_generator: SessionIdGenerator::new(
                plan.node,
                shared.allocate_unique_shard_id(),
                plan.seed,
            ),
            names: ShardNames::default(),
            sessionless_tcp_connections: RecentConnections::new(for_connections),
            reporting: ReportingConnections::new(),
            trials: VecDeque::new(),
            ended: Vec::new(),
        }
    }

    /// The session of a packet that has matched it. If the session has ended since, the packet has no route.
    #[inline]
    pub(super) fn matched(&self, slot: Slot) -> Result<&Session, DropReason> {
        self.table.get(slot).ok_or(DropReason::NoRoute)
    }

    /// Whether a tunnel may receive a flow that has the session `known`. A host's ESP session takes precedence over a
    /// tunnel that accepts any address.
    pub(super) fn may_tunnel_receive(&self, env: &BatchEnv, known: Option<SessionMatch>) -> bool {
        known.is_none_or(|it| self.is_tunnel_session(env, it))
    }

    /// Updates the TCP state, idle timer and traffic counters of the session of `packet`.
    #[inline]
    pub(super) fn record_packet(
        &mut self,
        env: &BatchEnv,
        packet: &Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) {
        let (volume, now) = (packet.volume(), env.now);
        let _progress = self.table.record_packets(hit, segment, volume, now);
    }

    #[inline]
    pub(super) fn is_local_service_session(&self, env: &BatchEnv, hit: SessionMatch) -> bool {
        let session = self.table.get(hit.slot);
        session.is_some_and(|it| is_opened_by_router(it) || is_redirected(&env.topology, it))
    }

    pub(super) fn update_session_unless_icmp_error(
        &mut self,
        env: &BatchEnv,
        packet: &Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) {
        if !matches!(packet.ip.payload, Payload::IcmpError(_)) {
            self.record_packet(env, packet, hit, segment);
        }
    }

    /// Ends a session. The other leg of a relayed connection ends too, unless a new session takes this one's place.
    pub(super) fn end_session(
        &mut self,
        output: &Output<'_, impl Outbox>,
        slot: Slot,
        reason: Ending,
    ) {
        let other_leg = self.other_leg_of(slot);
        if let Some(session) = self.table.get(slot) {
            output
                .env
                .log_session_end(session, Some(reason), &*output.out);
        }
        if let Some(record) = self.table.remove(slot) {
            output.env.count_session_end(&record, reason);
            self.ended.push(record);
        }
        self.release_nat_of_ended_sessions(output.env);
        if let Some(other) = other_leg.filter(|_| reason != Ending::Replaced) {
            self.end_session(output, other, reason);
        }
    }

    /// Refuses a session's packet that arrives on an unexpected interface, unless it passes the reverse path check
    /// there.
    #[inline]
    pub(super) fn check_arrival_interface(
        &self,
        env: &BatchEnv,
        hit: SessionMatch,
        interface: &Interface,
    ) -> Result<(), DropReason> {
        let session = self.table.get(hit.slot);
        let session = session.ok_or(DropReason::MartianSource)?;
        if session.ingress_interface(hit.direction) == interface.plan.giid {
            return Ok(());
        }
        if session.svr_state().is_some() || self.is_tunnel_session(env, hit) {
            return Err(DropReason::MartianSource);
        }
        let key = session.key(hit.direction);
        env.decider().relaxed_rpf_hop(interface, &key).map(drop)
    }

    #[inline]
    pub(super) fn peer_session(&self, slot: Slot) -> Option<(&Session, &SvrSessionInfo)> {
        let session = self.table.get(slot)?;
        Some((session, &session.svr_state()?.peering))
    }

    /// The other leg of the session in `slot`, if it is relayed and has one.
    pub(super) fn other_leg_of(&self, slot: Slot) -> Option<Slot> {
        let (session, peering) = self.peer_session(slot).filter(|(it, _)| it.is_relayed())?;
        let key = session.translated_key(peering.end.direction_from_peer());
        let other = self.table.lookup(&key)?.slot;
        let is_leg = other != slot && self.table.get(other)?.is_relayed();
        is_leg.then_some(other)
    }

    /// Whether `packet` belongs to a session, and goes to or comes from that session's peer. A missing route or
    /// neighbour is then no error for the hosts, because the session outlives it.
    pub(super) fn is_between_peers(&self, env: &BatchEnv, packet: &Packet<'_>) -> bool {
        let key = packet.ip.flow_key();
        let hit = key.and_then(|it| self.table.lookup(&it));
        let session = hit.and_then(|it| Some((self.peer_session(it.slot)?.0, it.direction)));
        session.map_or_else(
            || key.is_some_and(|it| env.is_multiplexed_flow(packet, &it)),
            |(session, direction)| session.goes_to_peer(direction) || session.is_encrypted(),
        )
    }

    pub(super) fn is_tunnel_session(&self, env: &BatchEnv, hit: SessionMatch) -> bool {
        let session = self.table.get(hit.slot);
        session.is_some_and(|it| tunnel_of_session(&env.topology, it).is_some())
    }

    /// Releases the NAT ports and steering aliases of `ended`, and empties that list.
    pub(crate) fn release_nat_of_ended_sessions(&mut self, env: &BatchEnv) {
        let ended = &mut self.ended;
        env.shared.release_nat_state(ended, env.now);
    }

    /// Sends migrating sessions to the shard `owner`, which may be this one. If that shard's queue is full, puts
    /// them back into the old table and returns `false`.
    pub(crate) fn send_sessions(
        &mut self,
        owner: ShardIndex,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) -> bool {
        if owner == env.shard_index {
            self.accept_migrated(sessions, env, out);
            return true;
        }
        let Err(refused) = out.hand_over_sessions(owner, sessions) else {
            return true;
        };
        self.resharding_migration
            .requeue_sessions(refused, env.now, &mut self.ended);
        false
    }

    pub(crate) fn accept_migrated(
        &mut self,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) {
        for session in sessions {
            self.table
                .insert_migrated(session, env.now, &mut self.ended);
        }
        self.evict_pending_fast_path_flows(out);
        self.release_nat_of_ended_sessions(env);
    }
}

pub(super) const fn forward_direction_match(slot: Slot) -> SessionMatch {
    let direction = Direction::Forward;
    SessionMatch { slot, direction }
}

/// A shard's share of a node-wide limit: an eighth more than an equal share, because hashing is never perfectly even.
pub(crate) fn per_shard_limit(max_sessions: usize, workers: usize) -> usize {
    match workers {
        0 | 1 => max_sessions,
        workers => max_sessions / workers + max_sessions / workers / 8 + 1,
    }
}
