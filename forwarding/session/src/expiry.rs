//! The timing wheel for idle timeouts.
//!
//! Packets never update it. When a bucket fires, sessions that have seen traffic are rearmed for
//! their remaining time. A timer may fire early, but at most one tick late. A session costs one
//! check per timeout, or per wheel revolution if that is shorter.

use core::time::Duration;

use types::Instant;

use crate::slab::ChunkedVec;

/// The resolution of idle timeouts.
const TIMER_WHEEL_TICK: Duration = Duration::from_millis(100);
const TICK_NANOS: u64 = 100_000_000;
/// The number of buckets. One revolution takes 409.6 s; longer timeouts are checked once per revolution.
const BUCKET_COUNT: u32 = 4096;
const NULL_LIST_INDEX: u32 = u32::MAX;

/// A timing wheel with one doubly linked list per bucket. Timers are identified by their session's slot in the slab.
#[derive(Debug)]
pub(crate) struct TimerWheel {
    bucket_heads: Vec<u32>,
    links: ChunkedVec<TimerListNode>,
    /// The next bucket to fire, as a count of ticks since `origin`.
    cursor: u64,
    /// The time of the timing wheel's tick 0, shifted by the time that the wheel was paused on standby.
    origin: Instant,
    running: bool,
}

#[derive(Clone, Copy, Debug)]
struct TimerListNode {
    next: u32,
    prev: u32,
    /// The timer's bucket; `NULL_LIST_INDEX` while it is not armed.
    bucket: u32,
}

impl TimerWheel {
    /// Creates a wheel that is paused until [`TimerWheel::resume`].
    pub(crate) fn new() -> Self {
        Self {
            bucket_heads: vec![NULL_LIST_INDEX; BUCKET_COUNT as usize],
            links: ChunkedVec::new(),
            cursor: 0,
            origin: Instant::START,
            running: false,
        }
    }

    /// Starts the wheel, as if no time had passed while it was paused.
    pub(crate) fn resume(&mut self, now: Instant) {
        // The cursor can exceed the node's uptime only in theory. Saturating would then make timers late by the
        // difference, but lose none.
        let turned = self.cursor.saturating_mul(TICK_NANOS);
        self.origin = Instant::from_nanos(now.as_nanos().saturating_sub(turned));
        self.running = true;
    }

    /// Pauses the wheel, because sessions do not expire on standby.
    pub(crate) const fn pause(&mut self) {
        self.running = false;
    }

    /// Arms or rearms a slot's timer. While the wheel is paused, many timers get the same deadline, so they are spread
    /// over the ticks before it; firing early is harmless.
    pub(crate) fn arm(&mut self, slot: u32, deadline: Instant, now: Instant) {
        self.disarm(slot);
        let wait =
            ticks_rounded_up(deadline.saturating_since(now)).clamp(1, u64::from(BUCKET_COUNT) - 1);
        let ahead = if self.running {
            let lag = self.tick_of(now).saturating_sub(self.cursor);
            wait.saturating_add(lag).min(u64::from(BUCKET_COUNT) - 1)
        } else {
            1 + u64::from(slot) % wait
        };
        self.push_to_bucket(slot, bucket_of(self.cursor + ahead));
    }

    pub(crate) fn disarm(&mut self, slot: u32) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };
        let TimerListNode { next, prev, bucket } = *link;
        if bucket == NULL_LIST_INDEX {
            return;
        }
        link.bucket = NULL_LIST_INDEX;
        if let Some(after) = self.links.get_mut(next) {
            after.prev = prev;
        }
        if prev != NULL_LIST_INDEX {
            if let Some(before) = self.links.get_mut(prev) {
                before.next = next;
            }
        } else if let Some(head) = self.bucket_heads.get_mut(bucket as usize) {
            *head = next;
        }
    }

    /// Disarms and returns the next slot whose timer is due; `None` once the wheel has caught up with `now`.
    pub(crate) fn pop_expired_slot(&mut self, now: Instant) -> Option<u32> {
        if !self.running {
            return None;
        }
        let current = self.tick_of(now);
        while self.cursor <= current {
            let head = self.bucket_heads.get(bucket_of(self.cursor) as usize);
            if let Some(&head) = head.filter(|it| **it != NULL_LIST_INDEX) {
                self.disarm(head);
                return Some(head);
            }
            self.cursor += 1;
        }
        None
    }

    /// When the next timer is due; `None` if there is none within `horizon` of the last [`TimerWheel::pop_expired_slot`].
    pub(crate) fn next_timer(&self, horizon: Duration) -> Option<Instant> {
        let mut ticks = self.cursor..=self.cursor + ticks_rounded_up(horizon);
        let is_used =
            |tick: &u64| self.bucket_heads.get(bucket_of(*tick) as usize) != Some(&NULL_LIST_INDEX);
        let tick = self.running.then(|| ticks.find(is_used))??;
        Some(self.origin + Duration::from_nanos(tick.saturating_mul(TICK_NANOS)))
    }

    fn tick_of(&self, now: Instant) -> u64 {
        let elapsed = now.saturating_since(self.origin).as_nanos();
        u64::try_from(elapsed).unwrap_or(u64::MAX) / TICK_NANOS
    }

    fn push_to_bucket(&mut self, slot: u32, bucket: u32) {
        while self.links.len() <= slot {
            self.links.push(TimerListNode {
                next: NULL_LIST_INDEX,
                prev: NULL_LIST_INDEX,
                bucket: NULL_LIST_INDEX,
            });
        }
        let Some(head) = self.bucket_heads.get_mut(bucket as usize) else {
            return;
        };
        let next = core::mem::replace(head, slot);
        if let Some(link) = self.links.get_mut(slot) {
            (link.next, link.prev, link.bucket) = (next, NULL_LIST_INDEX, bucket);
        }
        if let Some(after) = self.links.get_mut(next) {
            after.prev = slot;
        }
    }
}

fn ticks_rounded_up(wait: Duration) -> u64 {
    u64::try_from(wait.as_nanos().div_ceil(TIMER_WHEEL_TICK.as_nanos())).unwrap_or(u64::MAX)
}

#[expect(clippy::cast_possible_truncation, reason = "a small remainder")]
const fn bucket_of(tick: u64) -> u32 {
    (tick % BUCKET_COUNT as u64) as u32
}

#[cfg(test)]
mod tests;
