//! Associates the later fragments of a datagram with the flow of its first fragment.
//!
//! Only the first fragment carries ports. The tracker stores its flow key under the fields that all fragments share. A
//! fragment that arrives before the first must wait; the caller holds such frames, within its own limit.

use core::time::Duration;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

use types::{FlowKey, Instant, Protocol};

/// The time within which all fragments of a datagram normally arrive.
const FRAGMENT_ARRIVAL_WINDOW: Duration = Duration::from_millis(20);

/// The fields that all fragments of one datagram share (RFC 791 §3.2, RFC 8200 §4.5).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct FragmentKey {
    /// The source address.
    pub src: IpAddr,
    /// The destination address.
    pub dst: IpAddr,
    /// The IP Identification field.
    pub id: u32,
    /// The IP protocol. IPv6 does not need it, but including it is harmless.
    pub protocol: Protocol,
}

/// The size and time limits of a fragment tracker.
#[derive(Clone, Copy, Debug)]
pub struct FragmentLimits {
    /// The maximum number of tracked datagrams.
    pub max_datagrams: usize,
    /// How long a datagram is tracked after the earliest of its fragments arrived.
    pub datagram_timeout: Duration,
}

/// The default limits: 4096 datagrams for 30 s, roughly the reassembly timeout of hosts. RFC 1122 §3.3.2 recommends 60
/// s to 120 s and Linux uses 30 s; later fragments would not be reassembled anyway.
impl Default for FragmentLimits {
    fn default() -> Self {
        Self {
            max_datagrams: 4096,
            datagram_timeout: Duration::from_secs(30),
        }
    }
}

/// What to do with a non-first fragment.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LaterFragmentAction {
    /// Forward the fragment in the flow of its first fragment, which had this untranslated key.
    Forward(FlowKey),
    /// The first fragment has not arrived yet: hold the frame.
    Wait,
    /// The tracker is full: drop the fragment (`FragmentTableFull`).
    DropTrackerFull,
    /// The fragment would overwrite the transport header that policy has checked: drop it (`Malformed`).
    DropOverlap,
}

/// The result of tracking a first fragment.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FirstFragmentResult {
    /// The datagram is now tracked.
    Tracked,
    /// The datagram is now tracked, and its later fragments are already held: send them after the first.
    TrackedWithHeld,
    /// The tracker is full, so the later fragments will not find their flow.
    Full,
}

/// Tracks the flow of each fragmented datagram.
#[derive(Debug)]
pub struct FragmentTracker {
    datagrams: HashMap<FragmentKey, TrackedDatagram, ahash::RandomState>,
    /// The expiry queue, with one entry per tracked datagram. If an IP identification is reused, its entry is moved to
    /// the back only when it reaches the front.
    deadlines: VecDeque<(Instant, FragmentKey)>,
    limits: FragmentLimits,
    header_overlap_count: u64,
}

#[derive(Clone, Copy, Debug)]
struct TrackedDatagram {
    /// The flow of the datagram's first fragment; `None` until that has arrived.
    flow: Option<FlowKey>,
    deadline: Instant,
}

impl FragmentTracker {
    /// Creates an empty tracker. The hasher's seeds must be random, because senders choose the identifications.
    pub fn new(limits: FragmentLimits, hasher: ahash::RandomState) -> Self {
        Self {
            datagrams: HashMap::with_capacity_and_hasher(limits.max_datagrams, hasher),
            deadlines: VecDeque::with_capacity(limits.max_datagrams),
            limits,
            header_overlap_count: 0,
        }
    }

    /// Records the first fragment (offset 0, more fragments set) of a datagram of `flow`.
    ///
    /// Identifications are reused, on fast links within seconds, so a new first fragment starts a new datagram. This
    /// cannot bypass policy, because its own ports select its session.
    pub fn on_first_fragment(
        &mut self,
        key: FragmentKey,
        flow: FlowKey,
        now: Instant,
    ) -> FirstFragmentResult {
        let deadline = now + self.limits.datagram_timeout;
        let known = TrackedDatagram {
            flow: Some(flow),
            deadline,
        };
        let full = !self.try_make_room_for_datagram(&key, now);
        match self.datagrams.entry(key) {
            Entry::Occupied(mut datagram) => match datagram.insert(known).flow {
                None => FirstFragmentResult::TrackedWithHeld,
                Some(_) => FirstFragmentResult::Tracked,
            },
            Entry::Vacant(_) if full => FirstFragmentResult::Full,
            Entry::Vacant(vacant) => {
                vacant.insert(known);
                self.deadlines.push_back((deadline, key));
                FirstFragmentResult::Tracked
            }
        }
    }

    /// Looks up the flow of a non-first fragment whose data starts `offset` bytes into the datagram's payload.
    pub fn on_later_fragment(
        &mut self,
        key: FragmentKey,
        offset: u16,
        now: Instant,
    ) -> LaterFragmentAction {
        if overlaps_header(key.protocol, offset) {
            self.header_overlap_count += 1;
            return LaterFragmentAction::DropOverlap;
        }
        let full = !self.try_make_room_for_datagram(&key, now);
        match self.datagrams.entry(key) {
            Entry::Occupied(datagram) => datagram
                .get()
                .flow
                .map_or(LaterFragmentAction::Wait, LaterFragmentAction::Forward),
            Entry::Vacant(_) if full => LaterFragmentAction::DropTrackerFull,
            Entry::Vacant(vacant) => {
                let deadline = now + self.limits.datagram_timeout;
                vacant.insert(TrackedDatagram {
                    flow: None,
                    deadline,
                });
                self.deadlines.push_back((deadline, key));
                LaterFragmentAction::Wait
            }
        }
    }

    /// Whether the tracker has space for the datagram `key`. If it is full, it evicts the oldest datagram whose first
    /// fragment passed at least [`FRAGMENT_ARRIVAL_WINDOW`] ago.
    fn try_make_room_for_datagram(&mut self, key: &FragmentKey, now: Instant) -> bool {
        const MAX_DATAGRAMS_CHECKED_TO_EVICT: usize = 64;
        if self.datagrams.len() < self.limits.max_datagrams || self.datagrams.contains_key(key) {
            return true;
        }
        self.requeue_non_evictable_datagrams(now);
        let is_done = |it: &TrackedDatagram| {
            it.flow.is_some()
                && it.deadline + FRAGMENT_ARRIVAL_WINDOW <= now + self.limits.datagram_timeout
        };
        let mut searched = self.deadlines.iter().take(MAX_DATAGRAMS_CHECKED_TO_EVICT);
        let oldest = searched.position(|(_, key)| self.datagrams.get(key).is_some_and(is_done));
        let removed = oldest.and_then(|index| self.deadlines.remove(index));
        removed.is_some_and(|(_, key)| self.datagrams.remove(&key).is_some())
    }

    /// Moves datagrams that cannot be evicted from the front of the expiry queue to its back: those that wait for their
    /// first fragment, and those whose IP identification was reused. One sender's datagrams thus cannot block the
    /// eviction of all others. A waiting datagram may then expire up to one lifetime late.
    fn requeue_non_evictable_datagrams(&mut self, now: Instant) {
        for _ in 0..self.deadlines.len() {
            let front = self.deadlines.front().and_then(|&(queued, key)| {
                let it = self.datagrams.get(&key)?;
                let is_waiting = it.flow.is_none() && now < queued;
                (is_waiting || it.deadline > queued).then_some((it.deadline, key))
            });
            let Some(unfinished) = front else { return };
            self.deadlines.pop_front();
            self.deadlines.push_back(unfinished);
        }
    }

    /// Whether the datagram `key` is tracked.
    pub fn contains(&self, key: &FragmentKey) -> bool {
        self.datagrams.contains_key(key)
    }

    /// Removes expired datagrams. Calls `abandoned` for each whose first fragment never arrived; the caller drops its
    /// held frames (`FragmentWithoutFirst`).
    pub fn expire(&mut self, now: Instant, mut abandoned: impl FnMut(FragmentKey)) {
        while let Some(&(_, key)) = self.deadlines.front().filter(|(until, _)| *until <= now) {
            self.deadlines.pop_front();
            let Entry::Occupied(datagram) = self.datagrams.entry(key) else {
                continue;
            };
            let TrackedDatagram { flow, deadline } = *datagram.get();
            if deadline > now {
                self.deadlines.push_back((deadline, key));
            } else {
                datagram.remove();
                if flow.is_none() {
                    abandoned(key);
                }
            }
        }
    }

    /// When [`FragmentTracker::expire`] should next be called.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.front().map(|(deadline, _)| *deadline)
    }

    /// How many later fragments tried to overwrite a transport header.
    pub const fn header_overlap_count(&self) -> u64 {
        self.header_overlap_count
    }

    /// The number of tracked datagrams.
    pub fn len(&self) -> usize {
        self.datagrams.len()
    }

    /// Whether no datagram is tracked.
    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }
}

/// Whether a fragment starts inside the transport header, where it would change the checked ports or flags on
/// reassembly (RFC 1858 §4.2, RFC 3128). Only TCP's 20-byte header is affected: the smallest offset is 8, past the
/// headers of UDP and ICMP echo.
fn overlaps_header(protocol: Protocol, offset: u16) -> bool {
    const TCP_HEADER_LEN: u16 = 20;
    protocol == Protocol::TCP && offset < TCP_HEADER_LEN
}

#[cfg(test)]
mod tests {
    use types::Endpoint;

    use super::*;

    const LIFETIME: Duration = Duration::from_secs(30);

    #[test]
    fn later_fragments_get_the_flow_of_their_first_fragment() {
        let mut fragments = tracker_with_capacity(8);
        assert_eq!(
            fragments.on_first_fragment(fragment_key(1), udp_flow(10), at_second(0)),
            FirstFragmentResult::Tracked
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 1480, at_second(1)),
            LaterFragmentAction::Forward(udp_flow(10))
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(2), 1480, at_second(1)),
            LaterFragmentAction::Wait,
            "another datagram"
        );
    }

    #[test]
    fn late_first_fragment_releases_the_waiting_fragments() {
        let mut fragments = tracker_with_capacity(8);
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 2960, at_second(0)),
            LaterFragmentAction::Wait
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 1480, at_second(0)),
            LaterFragmentAction::Wait
        );
        assert_eq!(
            fragments.on_first_fragment(fragment_key(1), udp_flow(10), at_second(1)),
            FirstFragmentResult::TrackedWithHeld
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 4440, at_second(1)),
            LaterFragmentAction::Forward(udp_flow(10))
        );
        fragments.expire(at_second(100), |key| {
            panic!("{key:?} must not be abandoned")
        });
        assert!(fragments.is_empty());
    }

    #[test]
    fn reused_identification_maps_to_the_new_flow() {
        let mut fragments = tracker_with_capacity(8);
        fragments.on_first_fragment(fragment_key(1), udp_flow(10), at_second(0));
        assert_eq!(
            fragments.on_first_fragment(fragment_key(1), udp_flow(11), at_second(5)),
            FirstFragmentResult::Tracked
        );
        fragments.expire(at_second(32), |_| ());
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 1480, at_second(32)),
            LaterFragmentAction::Forward(udp_flow(11))
        );
        fragments.expire(at_second(35), |_| ());
        assert!(fragments.is_empty());
    }

    #[test]
    fn datagram_without_a_first_fragment_is_abandoned_once_at_its_deadline() {
        let mut fragments = tracker_with_capacity(8);
        fragments.on_later_fragment(fragment_key(1), 1480, at_second(0));
        fragments.on_first_fragment(fragment_key(2), udp_flow(10), at_second(1));
        assert_eq!(fragments.next_deadline(), Some(at_second(0) + LIFETIME));
        let mut abandoned = Vec::new();
        fragments.expire(at_second(29), |key| abandoned.push(key));
        assert_eq!(abandoned, []);
        fragments.expire(at_second(30), |key| abandoned.push(key));
        fragments.expire(at_second(300), |key| abandoned.push(key));
        assert_eq!(abandoned, [fragment_key(1)]);
        assert_eq!((fragments.len(), fragments.next_deadline()), (0, None));
    }

    #[test]
    fn full_tracker_refuses_new_datagrams_and_keeps_existing_ones() {
        let mut fragments = tracker_with_capacity(2);
        fragments.on_first_fragment(fragment_key(1), udp_flow(10), at_second(0));
        fragments.on_later_fragment(fragment_key(2), 1480, at_second(0));
        assert_eq!(
            fragments.on_first_fragment(fragment_key(3), udp_flow(12), at_second(0)),
            FirstFragmentResult::Full
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(4), 1480, at_second(0)),
            LaterFragmentAction::DropTrackerFull
        );
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 1480, at_second(1)),
            LaterFragmentAction::Forward(udp_flow(10))
        );
        assert_eq!(
            fragments.on_first_fragment(fragment_key(2), udp_flow(11), at_second(1)),
            FirstFragmentResult::TrackedWithHeld
        );
        fragments.expire(at_second(31), |_| ());
        assert_eq!(
            fragments.on_first_fragment(fragment_key(3), udp_flow(12), at_second(31)),
            FirstFragmentResult::Tracked
        );
    }

    /// Checks that TCP fragments that start inside the header are refused: one at offset 8 carries the flags byte (RFC
    /// 3128).
    #[test]
    fn fragments_that_overwrite_a_tcp_header_are_refused_and_counted() {
        let mut fragments = tracker_with_capacity(8);
        let tcp = FragmentKey {
            protocol: Protocol::TCP,
            ..fragment_key(1)
        };
        fragments.on_first_fragment(tcp, udp_flow(10), at_second(0));
        for (offset, expected) in [
            (0, LaterFragmentAction::DropOverlap),
            (8, LaterFragmentAction::DropOverlap),
            (16, LaterFragmentAction::DropOverlap),
            (24, LaterFragmentAction::Forward(udp_flow(10))),
        ] {
            assert_eq!(
                fragments.on_later_fragment(tcp, offset, at_second(0)),
                expected,
                "offset {offset}"
            );
        }
        assert_eq!(
            fragments.on_later_fragment(fragment_key(1), 8, at_second(0)),
            LaterFragmentAction::Wait,
            "UDP's header is 8 bytes"
        );
        assert_eq!(fragments.header_overlap_count(), 3);
    }

    #[test]
    fn waiting_datagrams_do_not_hide_evictable_ones() {
        let mut fragments = tracker_with_capacity(200);
        for id in 0..100 {
            fragments.on_later_fragment(fragment_key(id), 1480, at_second(0));
        }
        for id in 100..300 {
            let now = at_second((id / 100).into());
            let tracked = fragments.on_first_fragment(fragment_key(id), udp_flow(10), now);
            assert_eq!(tracked, FirstFragmentResult::Tracked);
        }
        let mut abandoned = 0;
        fragments.expire(at_second(40), |_| abandoned += 1);
        assert_eq!((abandoned, fragments.len()), (100, 0));
    }

    fn tracker_with_capacity(max_datagrams: usize) -> FragmentTracker {
        let limits = FragmentLimits {
            max_datagrams,
            datagram_timeout: LIFETIME,
        };
        FragmentTracker::new(limits, ahash::RandomState::with_seeds(1, 2, 3, 4))
    }

    fn fragment_key(id: u32) -> FragmentKey {
        FragmentKey {
            src: [192, 0, 2, 1].into(),
            dst: [198, 51, 100, 1].into(),
            id,
            protocol: Protocol::UDP,
        }
    }

    fn udp_flow(port: u16) -> FlowKey {
        FlowKey {
            src: Endpoint::new([192, 0, 2, 1].into(), port),
            dst: Endpoint::new([198, 51, 100, 1].into(), 53),
            protocol: Protocol::UDP,
        }
    }

    fn at_second(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }
}
