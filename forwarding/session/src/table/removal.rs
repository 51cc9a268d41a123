//! Removes sessions, on request or after their idle timeout.

use core::time::Duration;

use types::{Direction, Instant, SessionRecord};

use super::{Session, SessionTable, Slot, offload, pack_entry};

impl SessionTable {
    /// Ends a session at once, and publishes its removal. Returns its record, for the release of its NAT mapping.
    pub fn remove(&mut self, slot: Slot) -> Option<SessionRecord> {
        let session = self.sessions.get(slot.0)?;
        self.accounting
            .stats_entry_for(session)
            .stats
            .ended_since_last_take += 1;
        let record = self.remove_without_publishing(slot.0)?;
        self.changes.queue_removal(&record);
        self.tombstones.insert(&record);
        Some(record)
    }

    /// Ends idle sessions, and appends their records to `gone` for the release of their NAT mappings. Checks at most
    /// `limit` timers, and returns whether more are due. Sessions of standby groups never expire.
    ///
    /// For an offloaded session, `seen` returns the time of its last packet in the fast path.
    pub fn expire_idle_sessions(
        &mut self,
        now: Instant,
        limit: usize,
        gone: &mut Vec<SessionRecord>,
        seen: impl FnMut(&Session) -> Option<Instant>,
    ) -> bool {
        self.expire_with_removal_callback(now, limit, gone, seen, |_| ())
    }

    /// Ends idle sessions like [`SessionTable::expire_idle_sessions`], and passes each to `ending` before it is removed.
    pub fn expire_with_removal_callback(
        &mut self,
        now: Instant,
        limit: usize,
        gone: &mut Vec<SessionRecord>,
        mut seen: impl FnMut(&Session) -> Option<Instant>,
        mut ending: impl FnMut(&Session),
    ) -> bool {
        for _ in 0..limit {
            let Some(index) = self.timer_wheel.pop_expired_slot(now) else {
                return false;
            };
            let Some(session) = self.sessions.get(index) else {
                continue;
            };
            let ownership = self.ownership(session.id());
            let last = if ownership.is_active {
                self.idle_since(session)
            } else {
                now
            };
            let timeout = session.effective_idle_timeout(&self.limits);
            let deadline = if last + timeout <= now && session.offloaded.is_any_offloaded() {
                seen(session).unwrap_or_default().max(last) + timeout
            } else {
                last + timeout
            };
            if deadline > now || !ownership.is_active {
                self.timer_wheel.arm(index, deadline, now);
            } else {
                ending(session);
                gone.extend(self.remove(Slot(index)));
            }
        }
        true
    }

    /// When the next idle timer is due; `None` if none is within `horizon` of the last [`SessionTable::expire_idle_sessions`].
    pub fn next_idle_timer_deadline(&self, horizon: Duration) -> Option<Instant> {
        self.timer_wheel.next_timer(horizon)
    }

    /// When `session` expires unless a packet arrives; `None` on a standby. `offloaded` is the time of its last packet
    /// in the fast path.
    pub fn expiry_time(&self, session: &Session, offloaded: Option<Instant>) -> Option<Instant> {
        let last = self.idle_since(session).max(offloaded.unwrap_or_default());
        let timeout = session.effective_idle_timeout(&self.limits);
        self.owns(session.id()).then(|| last + timeout)
    }

    /// Removes a session and evicts its offloaded flows, without publishing the removal.
    pub(super) fn remove_without_publishing(&mut self, index: u32) -> Option<SessionRecord> {
        let mut session = self.remove_leaving_flows_offloaded(index)?;
        let snapshot = self.traffic_scan.take_counter_snapshot(index);
        offload::queue_fast_path_session_removal(&mut session, &mut self.evicted_flows);
        let (id, record) = (session.id(), session.to_record());
        let mut last_evicted = self.evicted_flows.iter().rev().take(2);
        if last_evicted.any(|it| it.session == Some(id)) && self.owns(id) {
            self.traffic_scan.ended.insert(id, (session, snapshot));
        } else {
            self.count_ended_session(&session, snapshot);
        }
        Some(record)
    }

    /// Removes a session from the slab, indexes and timers, but leaves its flows offloaded so that it can migrate.
    pub(super) fn remove_leaving_flows_offloaded(&mut self, index: u32) -> Option<Session> {
        let session = self.sessions.remove(index)?;
        self.digest.remove(session.id(), session.fingerprint());
        self.accounting.remove(&session);
        if !session.is_onward_leg() {
            self.hosts.add(session.original_key().src.ip, -1);
        }
        for direction in [Direction::Forward, Direction::Reverse] {
            let key = self.hash_key(&session.key(direction));
            self.key_index.remove(key, pack_entry(index, direction));
        }
        self.id_index.remove(self.hash_id(session.id()), index);
        self.timer_wheel.disarm(index);
        self.changes.discard_change(index);
        Some(session)
    }
}
