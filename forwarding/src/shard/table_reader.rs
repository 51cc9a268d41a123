//! Reads a shard's session table for listings and audits, in pieces small enough not to delay
//! packets.

use session::table::AuditEntry;
use types::{Direction, Instant, SessionId, SessionRecord, ShardSet, TrafficCounts};

use crate::pipeline::{ShardState, fast_path_traffic};
use crate::shard::replicate::SessionTableReport;
use crate::state::outbox::Outbox;

/// The number of table slots scanned per chunk of a session list. One chunk takes a worker a few hundred microseconds.
const TABLE_SLOTS_PER_LIST_CHUNK: u32 = 512;

/// The number of table slots scanned per chunk of an audit listing. One chunk takes a worker about 50 microseconds.
const TABLE_SLOTS_PER_AUDIT_CHUNK: u32 = 1024;

/// One row of the session list.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SessionRow {
    /// The session's record. For a closing connection, its timeouts are this node's effective ones.
    pub record: SessionRecord,
    /// The session's recent rate on this node, in bits per second over both directions.
    pub bandwidth_bps: u64,
}

/// The traffic counters and state of a session on this node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SessionTraffic {
    /// Packets and bytes sent by the session's initiator.
    pub forward: TrafficCounts,
    /// Packets and bytes sent to the session's initiator.
    pub reverse: TrafficCounts,
    /// When the session expires unless a packet arrives; `None` on a standby.
    pub expires_at: Option<Instant>,
    /// The state of the SVR handshake, if the session has a peer.
    pub svr_handshake_state: Option<svr::session_handshake::State>,
}

/// Read-only queries of one shard's session table.
pub struct SessionTableReader<'a>(pub(super) &'a ShardState);

impl SessionTableReader<'_> {
    /// Returns one chunk of the session list, starting at slot `from`, and the start of the next chunk.
    pub fn list_chunk(&self, from: u32) -> (Vec<SessionRow>, Option<u32>) {
        let table = &self.0.sessions.table;
        let slot_count = table.slot_count();
        let until = from
            .saturating_add(TABLE_SLOTS_PER_LIST_CHUNK)
            .min(slot_count);
        let slots = (from..until).filter_map(|index| table.occupied_slot_at(index));
        let listed = |slot| {
            let session = table.get(slot)?;
            let mut record = session.to_record();
            let timeout = session.effective_idle_timeout(table.limits());
            if timeout < record.idle_timeout() {
                record.timeout_ms = u32::try_from(timeout.as_millis()).ok()?;
                record.initial_timeout_ms = record.timeout_ms;
            }
            Some(SessionRow {
                record,
                bandwidth_bps: table.bandwidth_bps(slot),
            })
        };
        let next = (until < slot_count).then_some(until);
        (slots.filter_map(listed).collect(), next)
    }

    /// The traffic counters, including the fast path's, of each of `sessions` that is in this shard.
    pub fn session_traffic(
        &self,
        sessions: &[SessionId],
        out: &impl Outbox,
    ) -> Vec<(SessionId, SessionTraffic)> {
        let table = &self.0.sessions.table;
        let volumes = |id: &SessionId| {
            let session = table.get(table.find(*id)?)?;
            let mut last = None;
            let mut volume = |direction| {
                let mut volume = session.traffic_counts(direction);
                if session.is_offloaded(direction) {
                    let usage = fast_path_traffic(out, session, direction);
                    volume.add(usage.volume);
                    last = last.max(usage.last_packet_at);
                }
                volume
            };
            let volumes = SessionTraffic {
                forward: volume(Direction::Forward),
                reverse: volume(Direction::Reverse),
                expires_at: table.expiry_time(session, last),
                svr_handshake_state: session.svr_state().map(|it| it.handshake.state()),
            };
            Some((*id, volumes))
        };
        sessions.iter().filter_map(volumes).collect()
    }

    /// The digest and replication counters of this shard's table.
    pub fn report(&self) -> SessionTableReport {
        let table = &self.0.sessions.table;
        SessionTableReport {
            digest: table.digest().clone(),
            unpublished_changes: (table.unpublished_change_count()
                + self.0.replication.changes_awaiting_retry_count())
                as u64,
            discarded_session_removals: table.discarded_removal_count(),
            commit_to_install_delays: Vec::new(),
            nat_port_collisions: table.nat_port_collision_count(),
        }
    }

    /// Lists the sessions of `shards` for a consistency audit, in one chunk starting at slot `from`. Also returns the
    /// start of the next chunk.
    pub fn audit_chunk(&self, shards: &ShardSet, from: u32) -> (Vec<AuditEntry>, Option<u32>) {
        let (table, mut held) = (&self.0.sessions.table, Vec::new());
        let next = table.list_for_audit(shards, from, TABLE_SLOTS_PER_AUDIT_CHUNK, &mut held);
        (held, next)
    }
}
