//! Session records for export, and each worker's bounded queue of them.

use session::Translation;
use types::{DropReason, FlowKey, Giid, Name, SessionId, SessionRecord, Volume};

use super::recent_drops::RecentDrop;
use super::sessions::Ending;

/// Records that wait for the exporter, per worker. Further ones are counted as lost.
const CAPACITY: usize = 32_768;
/// The rate limit for denial records, per worker. Any sender can cause denials, which must not displace session
/// records.
const DENIALS_PER_SECOND: u32 = 1_000;

/// Selects which kinds of session records the workers produce.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RecordSelection {
    /// Record session starts and takeovers.
    pub starts: bool,
    /// Record session ends.
    pub ends: bool,
    /// Record refused first packets.
    pub denials: bool,
}

/// The event that a session record reports.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FlowEvent {
    /// This node opened the session.
    Start,
    /// This node became active for the session.
    Takeover,
    /// The session ended, with the traffic that this node forwarded from and to its initiator.
    End(Ending, [Volume; 2]),
    /// A first packet was refused, with the name of the access rule if one matched.
    Denial(DropReason, Option<Name>),
}

/// One event of a flow. It is complete without earlier records, which a failed node may have lost.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FlowRecord {
    /// The reported event.
    pub event: FlowEvent,
    /// When the event occurred.
    pub unix_ms: u64,
    /// When the session was opened, on either node.
    pub opened_unix_ms: u64,
    /// The session's ID; `None` for a denial.
    pub session: Option<SessionId>,
    /// The flow as its initiator sends it.
    pub key: FlowKey,
    /// The flow key after NAT.
    pub translated: FlowKey,
    /// The ingress interface.
    pub ingress: Giid,
    /// The egress interface; `None` for a denial.
    pub egress: Option<Giid>,
    /// The flow's tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The service of the destination.
    pub service: Option<Name>,
}

impl FlowRecord {
    pub(crate) fn of_session(event: FlowEvent, session: SessionRecord, unix_ms: u64) -> Self {
        let Translation { inside, source, .. } = Translation::of(&session);
        Self {
            event,
            unix_ms,
            opened_unix_ms: session.opened_unix_ms,
            session: Some(session.id),
            key: session.context(),
            translated: FlowKey {
                src: source.unwrap_or(inside.src),
                ..inside
            },
            ingress: session.ingress,
            egress: Some(session.forward_hop.interface),
            tenant: session.tenant,
            service: Some(session.service),
        }
    }
}

/// Records that never reached the exporter.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RecordLosses {
    /// Records dropped because a worker's queue was full.
    pub overflowed: u64,
    /// Denials beyond the rate limit.
    pub suppressed: u64,
}

#[derive(Debug, Default)]
pub(crate) struct RecordQueue {
    pub(crate) records: Vec<FlowRecord>,
    pub(crate) losses: RecordLosses,
    /// The exporter, while it waits for a record.
    pub(crate) waker: Option<std::task::Waker>,
    /// The current second of Unix time, and the number of denials recorded in it.
    denials: (u64, u32),
}

impl RecordQueue {
    pub(crate) fn push(&mut self, record: FlowRecord) {
        if self.records.len() < CAPACITY {
            self.records.push(record);
            if let Some(waker) = self.waker.take() {
                waker.wake();
            }
        } else {
            self.losses.overflowed += 1;
        }
    }

    pub(crate) fn push_denial(&mut self, drop: &RecentDrop) {
        if self.denials.0 != drop.unix_ms / 1_000 {
            self.denials = (drop.unix_ms / 1_000, 0);
        }
        if self.denials.1 >= DENIALS_PER_SECOND {
            self.losses.suppressed += 1;
            return;
        }
        self.denials.1 += 1;
        self.push(FlowRecord {
            event: FlowEvent::Denial(drop.reason, drop.rule.clone()),
            unix_ms: drop.unix_ms,
            opened_unix_ms: drop.unix_ms,
            session: None,
            key: drop.key,
            translated: drop.key,
            ingress: drop.ingress,
            egress: None,
            tenant: drop.tenant.clone(),
            service: drop.service.clone(),
        });
    }

    /// Whether the queue is at least a quarter full, so that deferrable records should wait.
    pub(crate) const fn is_busy(&self) -> bool {
        self.records.len() >= CAPACITY / 4
    }
}
