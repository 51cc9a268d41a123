//! Reads a shard's session table for listings and audits, in pieces small enough not to delay
//! packets.

use session::table::Held;
use types::{Direction, Instant, SessionId, SessionRecord, ShardSet, Volume};

use crate::shard::replicate::TableReport;
use crate::state::local::State;
use crate::state::outbox::Outbox;

/// Places that are looked at for one piece of a list: some hundred microseconds of a worker's time.
const PLACES: u32 = 512;

/// Places that are looked at for one listing: some fifty microseconds of a worker's time.
const AUDIT_PLACES: u32 = 1024;

/// One row of the session list.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SessionRow {
    /// The session. The timeouts of a closing connection are those that apply on this node.
    pub record: SessionRecord,
    /// What this node has forwarded of it lately, in bits a second of both directions.
    pub bandwidth: u64,
}

/// What a node has seen of a session, in both directions.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Volumes {
    /// From the side that opened it.
    pub forward: Volume,
    /// Back to it.
    pub reverse: Volume,
    /// When it expires unless a packet arrives; `None` on a standby.
    pub expiry: Option<Instant>,
    /// Where its dialogue with a peer stands, if it has one.
    pub dialogue: Option<svr::dialogue::State>,
}

/// Read-only queries of one shard's session table.
pub struct TableReader<'a>(pub(super) &'a State);

impl TableReader<'_> {
    /// A piece of the list of sessions, and where the next one begins.
    pub fn records(&self, from: u32) -> (Vec<SessionRow>, Option<u32>) {
        let table = &self.0.table;
        let until = from.saturating_add(PLACES).min(table.places());
        let slots = (from..until).filter_map(|place| table.at(place));
        let listed = |slot| {
            let session = table.get(slot)?;
            let mut record = session.record();
            let timeout = session.idle_timeout_under(table.limits());
            if timeout < record.idle_timeout() {
                record.timeout_ms = u32::try_from(timeout.as_millis()).ok()?;
                record.initial_timeout_ms = record.timeout_ms;
            }
            Some(SessionRow {
                record,
                bandwidth: table.bandwidth(slot),
            })
        };
        (
            slots.filter_map(listed).collect(),
            (until < table.places()).then_some(until),
        )
    }

    /// What has gone by of those sessions that are here, by this shard and by the fast path.
    pub fn volumes(&self, sessions: &[SessionId], out: &impl Outbox) -> Vec<(SessionId, Volumes)> {
        let table = &self.0.table;
        let volumes = |id: &SessionId| {
            let session = table.get(table.find(*id)?)?;
            let mut last = None;
            let mut volume = |direction| {
                let mut volume = session.volume(direction);
                if session.is_offloaded(direction) {
                    let (ingress, key) = (session.arrives_at(direction), session.key(direction));
                    let usage = out.repeated(ingress, &key);
                    volume.add(usage.volume);
                    last = last.max(usage.last);
                }
                volume
            };
            let volumes = Volumes {
                forward: volume(Direction::Forward),
                reverse: volume(Direction::Reverse),
                expiry: table.expiry(session, last),
                dialogue: session.peered().map(|it| it.dialogue.state()),
            };
            Some((*id, volumes))
        };
        sessions.iter().filter_map(volumes).collect()
    }

    /// What this shard's table sums up to.
    pub fn report(&self) -> TableReport {
        let table = &self.0.table;
        TableReport {
            digest: table.digest().clone(),
            waiting: (table.pending_changes() + self.0.replication.unsent()) as u64,
            lost_removals: table.lost_removals(),
            lags: Vec::new(),
            collisions: table.collisions(),
        }
    }

    /// A piece of a listing, and where the next one begins.
    pub fn held(&self, shards: &ShardSet, from: u32) -> (Vec<Held>, Option<u32>) {
        let mut held = Vec::new();
        let next = self.0.table.held(shards, from, AUDIT_PLACES, &mut held);
        (held, next)
    }
}
