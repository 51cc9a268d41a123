//! Decides when a flow is offloaded to the fast path and when it is evicted.
//!
//! A direction is offloaded once the session state is stable and a second packet has arrived, so a single request and
//! reply pay no offload cost. After that the table sees only packets that XDP passes on, such as FINs and fragments.
//!
//! A TCP connection may get *reporting* flows at its SYN. They report every segment and keep no counters, so they suit
//! every TCP state, and the session does not count as offloaded.

use core::num::NonZeroU8;

use types::shaping::Marking;
use types::{Direction, FlowKey, Giid, Instant, SessionId, TrafficCounts};

use super::{Session, SessionMatch, SessionTable, Slot};

const MIN_PACKETS_TO_OFFLOAD: u64 = 2;
/// The maximum number of packets of an offloaded flow that user space handles before it rechecks its BPF map entry.
const PACKETS_BETWEEN_BPF_ENTRY_CHECKS: u64 = 1_024;

/// For each direction of a session, the configuration generation (a counter of changes) in which it was offloaded,
/// reduced to one of 254 values; [`REPORTING`] for a reporting flow; `None` if it has no flow.
///
/// Two generations may share a value. The flow is then offloaded again a few packets later.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct OffloadedDirections {
    forward: Option<ConfigGenerationTag>,
    reverse: Option<ConfigGenerationTag>,
}

type ConfigGenerationTag = NonZeroU8;

const REPORTING: ConfigGenerationTag = NonZeroU8::MAX;

fn config_generation_tag(generation: u16) -> Option<ConfigGenerationTag> {
    let number = generation % u16::from(REPORTING.get() - 1);
    ConfigGenerationTag::MIN.checked_add(u8::try_from(number).ok()?)
}

impl OffloadedDirections {
    pub(super) const fn is_any_offloaded(self) -> bool {
        self.for_direction(Direction::Forward).is_some()
            || self.for_direction(Direction::Reverse).is_some()
    }

    pub(super) const fn for_direction(self, direction: Direction) -> Option<ConfigGenerationTag> {
        match self.tag(direction) {
            Some(REPORTING) => None,
            generation => generation,
        }
    }

    const fn is_reporting(self, direction: Direction) -> bool {
        matches!(self.tag(direction), Some(REPORTING))
    }

    const fn tag(self, direction: Direction) -> Option<ConfigGenerationTag> {
        match direction {
            Direction::Forward => self.forward,
            Direction::Reverse => self.reverse,
        }
    }

    const fn set(&mut self, direction: Direction, tag: Option<ConfigGenerationTag>) {
        match direction {
            Direction::Forward => self.forward = tag,
            Direction::Reverse => self.reverse = tag,
        }
    }
}

/// A flow that must be removed from the fast path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EvictedFlow {
    /// The flow's ingress interface.
    pub ingress: Giid,
    /// The flow's ingress key.
    pub key: FlowKey,
    /// The session that gets the flow's counters; `None` for a reporting flow, which has none.
    pub(super) session: Option<SessionId>,
    direction: Direction,
}

/// The traffic that the fast path has forwarded for a flow since it was offloaded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct OffloadUsage {
    /// The packets and bytes forwarded.
    pub volume: TrafficCounts,
    /// When the last packet was forwarded; `None` before the first.
    pub last_packet_at: Option<Instant>,
}

impl Session {
    /// Whether a direction has a reporting flow.
    pub const fn has_reporting_flow(&self) -> bool {
        self.offloaded.is_reporting(Direction::Forward)
            || self.offloaded.is_reporting(Direction::Reverse)
    }

    /// Whether the session waits for a SYN-ACK, has no flows yet, and does not run through an SVR peer.
    pub fn can_get_reporting_flows(&self) -> bool {
        self.tcp_state() == Some(types::TcpState::SynSent)
            && self.offloaded == OffloadedDirections::default()
            && self.svr_state.is_none()
    }
}

impl SessionTable {
    /// Records that both directions have got reporting flows; see [`Session::can_get_reporting_flows`].
    pub fn mark_reporting(&mut self, slot: Slot) {
        if let Some(session) = self.sessions.get_mut(slot.0) {
            session.offloaded = OffloadedDirections {
                forward: Some(REPORTING),
                reverse: Some(REPORTING),
            };
        }
    }

    /// Queues a session's reporting flows for eviction. Its other flows stay.
    pub fn evict_reporting_flows(&mut self, slot: Slot) {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return;
        };
        for direction in [Direction::Forward, Direction::Reverse] {
            if session.offloaded.is_reporting(direction) {
                queue_fast_path_flow_removal(session, direction, &mut self.evicted_flows);
                session.offloaded.set(direction, None);
            }
        }
    }

    /// Decides whether to offload the direction of `hit` to the fast path now, and if so marks it as offloaded. Call
    /// this after counting a frame of `added` packets; the caller evicts the previous entry first.
    ///
    /// While packets of an offloaded flow still arrive, `is_installed` occasionally checks whether its entry is present
    /// and correct. Replacing a correct entry would send more packets here, which would cause the next replacement.
    pub fn try_mark_offloaded(
        &mut self,
        hit: SessionMatch,
        added: u64,
        generation: u16,
        is_installed: impl FnOnce(&Session) -> bool,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(hit.slot.0) else {
            return false;
        };
        let packets = session.traffic_counts(hit.direction).packets;
        let known =
            session.offloaded.for_direction(hit.direction) == config_generation_tag(generation);
        // A merged frame may jump over a power of two or a multiple of the interval.
        let is_recheck = packets % PACKETS_BETWEEN_BPF_ENTRY_CHECKS < added;
        let has_doubled = packets.checked_ilog2() != packets.saturating_sub(added).checked_ilog2();
        let again = has_doubled || is_recheck;
        let due = packets >= MIN_PACKETS_TO_OFFLOAD && (!known || again);
        // Most half-closed connections end at once. One that continues returns to the fast path.
        let state = session.tcp_state_and_established();
        let is_half_closed = matches!(state, (Some(types::TcpState::FinWait(_)), true));
        let continues = is_half_closed && is_recheck && session.needs_only_header_rewrite();
        let offloads =
            due && (session.is_offloadable() || continues) && !(known && is_installed(session));
        if offloads {
            mark_offloaded(session, hit.direction, generation, &mut self.evicted_flows);
        }
        offloads
    }

    /// Decides whether to offload this direction of a replicated session, and if so marks it as offloaded. It then
    /// takes the fast path right after a takeover.
    pub fn try_mark_replicated_offloaded(
        &mut self,
        slot: Slot,
        direction: Direction,
        generation: u16,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return false;
        };
        let (_, established) = session.tcp_state_and_established();
        let answers = established || matches!(direction, Direction::Forward);
        let offloads = answers
            && session.is_offloadable()
            && session.offloaded.for_direction(direction) != config_generation_tag(generation);
        if offloads {
            mark_offloaded(session, direction, generation, &mut self.evicted_flows);
        }
        offloads
    }

    /// Stores a session's priority and DSCP, and evicts its flows from the fast path if they have others.
    pub fn set_marking(&mut self, slot: Slot, marking: Marking) {
        if let Some(session) = self.sessions.get_mut(slot.0)
            && session.marking.replace(marking).unwrap_or_default() != marking
        {
            queue_fast_path_session_removal(session, &mut self.evicted_flows);
        }
    }

    /// Dequeues a flow that must be removed from the fast path. If [`SessionTable::wants_counters_of`] says so, the
    /// caller passes the flow's traffic to [`SessionTable::credit_evicted_flow`].
    pub fn pop_fast_path_removal(&mut self) -> Option<EvictedFlow> {
        self.evicted_flows.pop()
    }

    /// Whether the traffic of an evicted flow counts towards a session, which may just have ended.
    pub fn wants_counters_of(&self, flow: &EvictedFlow) -> bool {
        let is_known = |id| self.find(id).is_some() || self.traffic_scan.ended.contains_key(&id);
        flow.session.is_some_and(is_known)
    }

    /// Adds an evicted flow's fast path traffic to its session. That is looked up by ID, so it is found even if its SVR
    /// waypoints, and thus its keys, have changed.
    pub fn credit_evicted_flow(&mut self, flow: &EvictedFlow, usage: OffloadUsage) {
        let Some((id, last)) = flow.session.zip(usage.last_packet_at) else {
            return;
        };
        let open = self.find(id).and_then(|slot| self.sessions.get_mut(slot.0));
        let ended = self.traffic_scan.ended.get_mut(&id).map(|(it, _)| it);
        if let Some(session) = open.or(ended) {
            session.add_traffic(flow.direction, usage.volume, last);
        }
    }
}

/// Marks a direction as offloaded, and queues its former entry for eviction. A reporting flow is overwritten instead,
/// so that no packet takes the slow path in between and is reordered.
fn mark_offloaded(
    session: &mut Session,
    direction: Direction,
    generation: u16,
    evicted_flows: &mut Vec<EvictedFlow>,
) {
    if session.is_offloaded(direction) {
        queue_fast_path_flow_removal(session, direction, evicted_flows);
    }
    session
        .offloaded
        .set(direction, config_generation_tag(generation));
}

fn queue_fast_path_flow_removal(
    session: &Session,
    direction: Direction,
    evicted_flows: &mut Vec<EvictedFlow>,
) {
    if session.offloaded.tag(direction).is_some() {
        evicted_flows.push(EvictedFlow {
            ingress: session.ingress_interface(direction),
            key: session.key(direction),
            session: session.is_offloaded(direction).then(|| session.id()),
            direction,
        });
    }
}

/// Queues the session's offloaded flows for [`SessionTable::pop_fast_path_removal`].
pub(super) fn queue_fast_path_session_removal(
    session: &mut Session,
    evicted_flows: &mut Vec<EvictedFlow>,
) {
    for direction in [Direction::Forward, Direction::Reverse] {
        queue_fast_path_flow_removal(session, direction, evicted_flows);
    }
    session.offloaded = OffloadedDirections::default();
}
