//! Removes sessions, on request or after their idle timeout.

use types::{Direction, Instant, SessionRecord};

use super::{Session, Slot, Table, offload, pack};

impl Table {
    /// Ends a session at once and tells the cluster. Its record is for NAT's release.
    pub fn remove(&mut self, slot: Slot) -> Option<SessionRecord> {
        self.tally.of(self.sessions.get(slot.0)?).share.ended += 1;
        let record = self.take_out(slot.0)?;
        self.changes.removed(&record);
        self.tombstones.bury(&record);
        Some(record)
    }

    /// Ends sessions that have been idle too long and appends their records to `gone`, for NAT's
    /// release. Looks at `limit` timers at most; returns whether more are due, so that the caller goes
    /// on after its next batch of packets. Sessions of groups that this node stands by for stay.
    ///
    /// Of a session that the fast path knows, `seen` says when that one saw a packet last.
    pub fn expire(
        &mut self,
        now: Instant,
        limit: usize,
        gone: &mut Vec<SessionRecord>,
        seen: impl FnMut(&Session) -> Option<Instant>,
    ) -> bool {
        self.expire_with(now, limit, gone, seen, |_| ())
    }

    /// [`Table::expire`], which passes each session to `ending` before it is removed.
    pub fn expire_with(
        &mut self,
        now: Instant,
        limit: usize,
        gone: &mut Vec<SessionRecord>,
        mut seen: impl FnMut(&Session) -> Option<Instant>,
        mut ending: impl FnMut(&Session),
    ) -> bool {
        for _ in 0..limit {
            let Some(place) = self.wheel.next_due(now) else {
                return false;
            };
            let Some(session) = self.sessions.get(place) else {
                continue;
            };
            let ownership = self.ownership(session.id());
            let since = if ownership.is_running {
                ownership.since
            } else {
                now
            };
            let last = session.last_seen().max(since);
            let timeout = session.idle_timeout_under(&self.limits);
            let deadline = if last + timeout <= now && session.offloaded.is_any() {
                seen(session).unwrap_or_default().max(last) + timeout
            } else {
                last + timeout
            };
            if deadline > now || !ownership.is_running {
                self.wheel.arm(place, deadline, now);
            } else {
                ending(session);
                gone.extend(self.remove(Slot(place)));
            }
        }
        true
    }

    /// When `session` expires unless a packet arrives; `None` on a standby. `offloaded` is its last fast path packet.
    pub fn expiry(&self, session: &Session, offloaded: Option<Instant>) -> Option<Instant> {
        let ownership = self.ownership(session.id());
        let last = session
            .last_seen()
            .max(ownership.since)
            .max(offloaded.unwrap_or_default());
        ownership
            .is_running
            .then(|| last + session.idle_timeout_under(&self.limits))
    }

    /// Takes a session out of everything, without telling the cluster.
    pub(super) fn take_out(&mut self, place: u32) -> Option<SessionRecord> {
        let mut session = self.detach(place)?;
        let rest = self.survey.take(place).rest(&session);
        self.tally.count(&session, rest);
        offload::evict_offloaded(&mut session, &mut self.evicted_flows);
        Some(session.record())
    }

    /// The same for one that lives on elsewhere.
    pub(super) fn detach(&mut self, place: u32) -> Option<Session> {
        let session = self.sessions.remove(place)?;
        self.digest.remove(session.id(), session.fingerprint());
        self.tally.remove(&session);
        self.hosts.add(session.context().src.ip, -1);
        for direction in [Direction::Forward, Direction::Reverse] {
            let key = self.hash_key(&session.key(direction));
            self.keys.remove(key, pack(place, direction));
        }
        self.ids.remove(self.hash_id(session.id()), place);
        self.wheel.disarm(place);
        self.changes.forget(place);
        Some(session)
    }
}
