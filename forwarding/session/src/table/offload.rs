//! Decides when a flow is offloaded to the fast path and when it is evicted.
//!
//! A direction is offloaded once the session state is stable and a second packet has arrived, so a
//! single request and reply pay no offload cost. After that the table sees only packets that XDP
//! passes on, such as FINs and fragments.

use core::num::NonZeroU8;

use types::{Direction, FlowKey, Giid, Instant, SessionId, Volume};

use super::{Hit, Session, Slot, Table};

/// Packets of a direction before it is offloaded.
const FIRST: u64 = 2;
/// The most packets in user space between two checks of an offloaded flow.
const AGAIN: u64 = 1_024;

/// The configuration generation in which each direction was offloaded, as one of 255 marks, or `None`.
///
/// Two generations may share a mark. The flow is then offloaded again a few packets later.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct OffloadMarks {
    forward: Option<Mark>,
    reverse: Option<Mark>,
}

type Mark = NonZeroU8;

fn mark(generation: u16) -> Option<Mark> {
    let number = generation % u16::from(u8::MAX);
    Mark::MIN.checked_add(u8::try_from(number).ok()?)
}

impl OffloadMarks {
    /// Whether the fast path may know anything of the session.
    pub(super) const fn is_any(self) -> bool {
        self.forward.is_some() || self.reverse.is_some()
    }

    pub(super) const fn of(self, direction: Direction) -> Option<Mark> {
        match direction {
            Direction::Forward => self.forward,
            Direction::Reverse => self.reverse,
        }
    }

    fn set(&mut self, direction: Direction, generation: u16) {
        match direction {
            Direction::Forward => self.forward = mark(generation),
            Direction::Reverse => self.reverse = mark(generation),
        }
    }
}

/// A flow that must be removed from the fast path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EvictedFlow {
    /// Where it arrives.
    pub ingress: Giid,
    /// With which key.
    pub key: FlowKey,
    session: SessionId,
    direction: Direction,
}

/// The traffic that the fast path has forwarded for a flow since it was offloaded.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct OffloadUsage {
    /// How much.
    pub volume: Volume,
    /// When a packet came last; `None` before the first.
    pub last: Option<Instant>,
}

impl Table {
    /// Whether to offload this direction now, after one of its packets has been counted. The caller evicts the former entry first.
    ///
    /// While packets of an offloaded flow still arrive, `is_installed` is asked now and then whether its entry is present and
    /// correct. Replacing a correct entry would send more packets here, which would cause the next replacement.
    pub fn offload_flow(
        &mut self,
        hit: Hit,
        generation: u16,
        is_installed: impl FnOnce(&Session) -> bool,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(hit.slot.0) else {
            return false;
        };
        let packets = session.volume(hit.direction).packets;
        let known = session.offloaded.of(hit.direction) == mark(generation);
        let again = packets.is_power_of_two() || packets.is_multiple_of(AGAIN);
        let due = packets >= FIRST && (!known || again);
        // Most half-closed connections end at once. One that goes on returns to the fast path.
        let is_half_closed = matches!(
            session.progress(),
            (Some(types::TcpState::FinWait(_)), true)
        );
        let goes_on = is_half_closed && packets.is_multiple_of(AGAIN) && session.is_plain();
        let offloads =
            due && (session.is_settled() || goes_on) && !(known && is_installed(session));
        if offloads {
            renew(session, hit.direction, generation, &mut self.evicted_flows);
        }
        offloads
    }

    /// Whether to offload this direction of a replicated session, so that it takes the fast path right after a takeover.
    pub fn offload_replicated(
        &mut self,
        slot: Slot,
        direction: Direction,
        generation: u16,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(slot.0) else {
            return false;
        };
        let (_, established) = session.progress();
        let answers = established || matches!(direction, Direction::Forward);
        let offloads =
            answers && session.is_settled() && session.offloaded.of(direction) != mark(generation);
        if offloads {
            renew(session, direction, generation, &mut self.evicted_flows);
        }
        offloads
    }

    /// A flow that needs this table again, as long as there are any. If its session [goes on](Table::goes_on), it wants to
    /// know what the fast path has repeated of it.
    pub fn next_evicted_flow(&mut self) -> Option<EvictedFlow> {
        self.evicted_flows.pop()
    }

    /// The session that a flow was of, if it is still there, be it between other waypoints.
    pub fn goes_on(&self, flow: &EvictedFlow) -> Option<Hit> {
        Some(Hit {
            slot: self.find(flow.session)?,
            direction: flow.direction,
        })
    }

    /// Counts what the fast path has repeated, once that is taken back.
    pub fn credit(&mut self, hit: Hit, repeated: OffloadUsage) {
        if let (Some(session), Some(last)) = (self.sessions.get_mut(hit.slot.0), repeated.last) {
            session.count(hit.direction, repeated.volume, last);
        }
    }
}

/// Marks a direction as offloaded, and queues its former entry for eviction.
fn renew(
    session: &mut Session,
    direction: Direction,
    generation: u16,
    evicted_flows: &mut Vec<EvictedFlow>,
) {
    if session.is_offloaded(direction) {
        evicted_flows.push(flow(session, direction));
    }
    session.offloaded.set(direction, generation);
}

fn flow(session: &Session, direction: Direction) -> EvictedFlow {
    EvictedFlow {
        ingress: session.arrives_at(direction),
        key: session.key(direction),
        session: session.id(),
        direction,
    }
}

/// Notes the session's flows for [`Table::next_evicted_flow`].
pub(super) fn evict_offloaded(session: &mut Session, evicted_flows: &mut Vec<EvictedFlow>) {
    for direction in [Direction::Forward, Direction::Reverse] {
        if session.is_offloaded(direction) {
            evicted_flows.push(flow(session, direction));
        }
    }
    session.offloaded = OffloadMarks::default();
}
