//! Hub timers: pings, deadlines and shutdown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use types::Instant;

use super::{Hub, SWEEP};
use crate::limits::network_of;
use crate::peer_message::RequestKind;
use crate::session::{Presence, Session};
use crate::{Action, Close, ConnectionId, Peer};

/// For the first message, and for a session.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
const FIRST_SESSION: Duration = Duration::from_mins(1);
/// So long before its credential ends a client is told.
const WARNING: Duration = Duration::from_mins(1);
/// Most bytes in the caches of a node's own sessions.
const BYTES: usize = 256 << 20;
/// Over so long clients are sent to the other node after a switchover.
const DRAIN: Duration = Duration::from_secs(2);
/// So many of one address go in so long: the other node lets three recover in ten seconds, and one may need a second try.
const WAVE: (u32, Duration) = (2, Duration::from_secs(11));

impl Hub {
    /// The longest time between two clients that are sent to the other node after a switchover.
    pub const LULL: Duration = WAVE.1.saturating_add(DRAIN.saturating_mul(2));

    pub(super) fn tick(&mut self) {
        let now = self.press.now.at;
        if self
            .receipt_deadline()
            .is_some_and(|deadline| deadline <= now)
        {
            self.set_in_step(false);
        }
        self.pursue_all();
        if now < self.swept_at + SWEEP {
            return;
        }
        self.swept_at = now;
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            if let Err(close) = self.check_deadlines(id) {
                self.close(id, close);
            }
        }
        let is_over =
            |it: &&Session| matches!(it.presence, Presence::Detached { until, .. } if until <= now);
        for id in self
            .sessions
            .values()
            .filter(is_over)
            .map(|it| it.record.id.clone())
            .collect::<Vec<_>>()
        {
            self.end(&id);
        }
        self.make_room();
        self.mirror.expire(now);
        self.mirror.due.retain(|id| self.sessions.contains_key(id));
        self.attempts.retain(|_, attempts| !attempts.is_idle(now));
        let wanted = self.wanted();
        self.feeds
            .tables
            .retain(|channel, _| wanted.channels.contains_key(channel));
    }

    fn check_deadlines(&mut self, id: ConnectionId) -> Result<(), Close> {
        let (Some(connection), now) = (self.connections.get_mut(&id), self.press.now.at) else {
            return Ok(());
        };
        let attachment = connection
            .session
            .as_ref()
            .and_then(|id| self.sessions.get(id)?.attachment());
        let patience = if connection.is_used {
            FIRST_SESSION
        } else {
            FIRST_MESSAGE_TIMEOUT
        };
        if attachment.is_none() && now - connection.opened_at >= patience {
            return Err(Close::AUTH_TIMEOUT);
        }
        if attachment.is_some_and(|it| it.is_stuck(now)) {
            return Err(Close::SLOW);
        }
        if now - connection.heard_at >= self.site.limits.dead_after {
            return Err(Close::SILENT);
        }
        // Who could not go on there loses less by staying.
        if connection.moves_at.take_if(|at| *at <= now).is_some() && self.mirror.is_in_step {
            self.go_away(id, "switchover", 0);
            return Err(Close::RESTART);
        }
        if now - connection.pinged_at >= self.site.limits.ping_interval {
            connection.pinged_at = now;
            self.actions
                .push(Action::Ping(id, attachment.map_or(0, |it| it.flushed)));
        }
        match &mut connection.expiry {
            Some((end, _)) if *end <= now => return Err(Close::EXPIRED),
            Some((end, was_warned @ false)) if *end <= now + WARNING => {
                *was_warned = true;
                self.go_away(id, "credential_expiry", 0);
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// The largest detached session goes first; then the largest attached ones lose what their clients have got, and at last
    /// their connections.
    fn make_room(&mut self) {
        let mut bytes: usize = self.sessions.values().map(|it| it.cache.bytes()).sum();
        while bytes > BYTES
            && let Some(largest) = self
                .sessions
                .values_mut()
                .max_by_key(|it| (it.attachment().is_none(), it.cache.bytes()))
        {
            let (id, before) = (largest.record.id.clone(), largest.cache.bytes());
            let flushed = largest
                .attachment()
                .map(|it| it.flushed)
                .filter(|flushed| *flushed > largest.cache.floor());
            if let Some(flushed) = flushed {
                largest.cache.forget(flushed);
                bytes -= before - largest.cache.bytes();
            } else {
                self.detach(&id, Close::SLOW);
                self.end(&id);
                bytes -= before;
            }
        }
    }

    /// Clients that can recover follow the role, one after the other. Who has come since `at` has chosen this node.
    pub(super) fn give_way(&mut self, at: Option<Instant>) {
        let (now, mut crowds) = (self.press.now.at, BTreeMap::<_, u32>::new());
        // An old order is not why the last role has gone now.
        let at = at.filter(|at| now.saturating_since(*at) < DRAIN);
        for connection in self.connections.values_mut() {
            let session = connection
                .session
                .as_ref()
                .and_then(|id| self.sessions.get(id));
            let follows = at.is_some_and(|at| connection.opened_at < at)
                && session.is_some_and(Session::is_recoverable);
            connection.moves_at = follows.then(|| {
                let before = crowds.entry(network_of(connection.address)).or_default();
                let waves = *before / WAVE.0;
                *before += u32::from(!self.site.limits.trusts(connection.address));
                let wait = u64::try_from(self.press.draw() % DRAIN.as_millis()).unwrap_or_default();
                now + (WAVE.1 + DRAIN) * waves + Duration::from_millis(wait)
            });
        }
    }

    /// While messages wait for it, the other node has all that clients have seen: it only has to hear that it may go on.
    pub(super) fn leave(&mut self) {
        self.has_left = true;
        if self.mirror.peer == Peer::Heard {
            self.write(RequestKind::Farewell);
        }
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            let spread = self.press.draw() % 250;
            self.go_away(id, "shutdown", spread);
            self.close(id, Close::RESTART);
        }
        self.sessions.clear();
    }

    fn go_away(&mut self, id: ConnectionId, reason: &str, reconnect_in_ms: u128) {
        let others = self
            .site
            .endpoints
            .iter()
            .skip(1)
            .chain(self.site.endpoints.first());
        let notice = json!({
            "kind": "notice", "type": "goaway", "reason": reason, "reconnect_in_ms": reconnect_in_ms,
            "recovery_endpoints": others.collect::<Vec<_>>(),
        });
        self.say(id, &notice);
    }
}
