//! Measures traffic by scanning the table incrementally and comparing each session's counters with
//! the previous round. This adds no per-packet work and includes the fast path, which counts only
//! per flow.
//!
//! A round takes one second, or longer at about 8,000 offloaded sessions per second. Offloaded
//! traffic between a session's last scan and its end is not counted, unless a FIN evicted the flow
//! first.

use core::time::Duration;

use types::{Direction, Instant, Volume};

use super::{Session, Slot, Table};
use crate::slab::Chunked;

/// From the beginning of one round to that of the next, at least.
const ROUND: Duration = Duration::from_secs(1);
/// Between two pieces of a round.
const PAUSE: Duration = Duration::from_millis(8);
/// A piece ends after so many places, or so many questions to the fast path: about a tenth of a millisecond either way.
const PLACES: u32 = 1_024;
const QUESTIONS: usize = 128;

const BOTH: [Direction; 2] = [Direction::Forward, Direction::Reverse];

/// What some sessions have carried; bytes are counted from the IP header.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// From their openers.
    pub forward_bytes: u64,
    /// Back to them.
    pub reverse_bytes: u64,
    /// Of both directions.
    pub packets: u64,
}

impl Traffic {
    pub(super) const fn add(&mut self, more: Self) {
        self.forward_bytes += more.forward_bytes;
        self.reverse_bytes += more.reverse_bytes;
        self.packets += more.packets;
    }
}

/// A session's counters at its last turn. It is beside the session, so that a standby has none.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Mark {
    bytes: [u64; 2],
    /// The low bits.
    packets: u32,
    bytes_a_second: u32,
}

impl Mark {
    /// Moves on to these counters, and says what has come in between. Those of a flow that the fast path has lost begin anew.
    fn advance(&mut self, [forward, reverse]: [Volume; 2]) -> Traffic {
        let packets = (forward.packets + reverse.packets) & u64::from(u32::MAX);
        let packets = u32::try_from(packets).unwrap_or_default();
        let [forward_before, reverse_before] = self.bytes;
        let goes_on = forward.bytes >= forward_before && reverse.bytes >= reverse_before;
        let traffic = Traffic {
            forward_bytes: forward.bytes.saturating_sub(forward_before),
            reverse_bytes: reverse.bytes.saturating_sub(reverse_before),
            packets: if goes_on {
                packets.wrapping_sub(self.packets).into()
            } else {
                0
            },
        };
        (self.bytes, self.packets) = ([forward.bytes, reverse.bytes], packets);
        traffic
    }

    /// What the table has seen of `session`, which ends, since its last turn.
    pub(super) fn rest(mut self, session: &Session) -> Traffic {
        self.advance(BOTH.map(|direction| session.volume(direction)))
    }
}

/// The position of the traffic scan.
#[derive(Debug)]
pub(super) struct TrafficScan {
    marks: Chunked<Mark>,
    /// Whose turn it is; 0 between two rounds.
    place: u32,
    began: Instant,
    /// From the beginning of the last round to that of this one.
    cycle: Duration,
    ended: Instant,
}

impl TrafficScan {
    pub(super) const fn new() -> Self {
        Self {
            marks: Chunked::new(),
            place: 0,
            began: Instant::START,
            cycle: ROUND,
            ended: Instant::START,
        }
    }

    /// The mark of a session that leaves `place`.
    pub(super) fn take(&mut self, place: u32) -> Mark {
        self.marks
            .get_mut(place)
            .map(core::mem::take)
            .unwrap_or_default()
    }

    /// For a place that has none.
    pub(super) fn put(&mut self, place: u32, mark: Mark) {
        while mark != Mark::default() && self.marks.len() <= place {
            self.marks.push(Mark::default());
        }
        if let Some(known) = self.marks.get_mut(place) {
            *known = mark;
        }
    }

    /// How long ago the last turn of a session was whose turn it is now. While rounds become longer or shorter it is rather
    /// too long, so that no rate is too high.
    fn span(&self, now: Instant) -> Duration {
        self.cycle.max(now.saturating_since(self.ended))
    }
}

impl Table {
    /// Looks at the next few sessions; returns when to go on. `repeated` says what the fast path has counted of a direction.
    pub fn survey(
        &mut self,
        now: Instant,
        mut repeated: impl FnMut(&Session, Direction) -> Volume,
    ) -> Instant {
        if self.survey.place == 0 {
            self.survey.cycle = now.saturating_since(self.survey.began).max(ROUND);
            self.survey.began = now;
        }
        let places = if self.owns_any() { self.places() } else { 0 };
        let (span, mut questions) = (self.survey.span(now), 0);
        let until = self.survey.place.saturating_add(PLACES).min(places);
        while self.survey.place < until && questions < QUESTIONS {
            self.read(self.survey.place, span, |session, direction| {
                questions += 1;
                repeated(session, direction)
            });
            self.survey.place += 1;
        }
        if self.survey.place < places {
            return now + PAUSE;
        }
        self.tally.end_round(span);
        (self.survey.place, self.survey.ended) = (0, now);
        (self.survey.began + ROUND).max(now + PAUSE)
    }

    /// The turn of the session at `place`, if that is one that this node forwards.
    fn read(
        &mut self,
        place: u32,
        span: Duration,
        mut repeated: impl FnMut(&Session, Direction) -> Volume,
    ) {
        let Some(session) = self.sessions.get(place).filter(|it| self.owns(it.id())) else {
            return;
        };
        let mut mark = self.survey.take(place);
        let traffic = mark.advance(BOTH.map(|direction| {
            let mut volume = session.volume(direction);
            if session.is_offloaded(direction) {
                volume.add(repeated(session, direction));
            }
            volume
        }));
        let bytes = u128::from(traffic.forward_bytes + traffic.reverse_bytes);
        mark.bytes_a_second = u32::try_from(bytes * 1_000 / span.as_millis()).unwrap_or(u32::MAX);
        self.survey.put(place, mark);
        self.tally.count(session, traffic);
    }

    /// What a session has carried between its last two turns, in bits a second; 0 if the other node forwards it.
    pub fn bandwidth(&self, slot: Slot) -> u64 {
        let is_ours = self.get(slot).is_some_and(|it| self.owns(it.id()));
        let mark = self.survey.marks.get(slot.0).filter(|_| is_ours);
        mark.map_or(0, |it| u64::from(it.bytes_a_second) * 8)
    }
}
