//! Completes a validated recovery: sets the connection's cursor and sequences the response after all missed
//! messages.

use serde_json::{Value, json};

use super::Hub;
use super::recover::{Claim, Origin};
use crate::budget::Budget;
use crate::cache::Cache;
use crate::encoder::{Encoder, join};
use crate::error::RequestError;
use crate::feed::Feeds;
use crate::session::{Attachment, Presence, Session, SessionId, check_gap};
use crate::{Close, ConnectionId};

impl Hub {
    /// Attaches the recovered session and returns the number of replayed messages.
    pub(super) fn resume(
        &mut self,
        id: ConnectionId,
        claim: &Claim,
        name: &SessionId,
        origin: Option<&Origin>,
    ) -> Result<u64, RequestError> {
        let (asked, now) = (&claim.asked, self.press.now.at);
        self.detach(name, Close::TAKEN_OVER);
        let fields = join(
            self.terms(),
            json!({ "node": self.site.node, "previous_node": origin.map_or(&self.site.node, |it| &it.owner) }),
        );
        let (Some(session), Some(connection)) =
            (self.sessions.get_mut(name), self.connections.get_mut(&id))
        else {
            return Err(RequestError::TokenUnknown);
        };
        connection.session = Some(name.clone());
        connection.expiry = claim.principal.ends_in.map(|time| (now + time, false));
        session.record.principal = Some(claim.principal.clone());
        let dropped = session.drop_forbidden();
        let gap = resync(
            session,
            asked.last_seq,
            origin.is_none_or(|it| it.is_last_word),
        );
        let from = if gap.is_some() {
            session.cache.last()
        } else {
            asked.last_seq
        };
        session.presence = Presence::Attached(Attachment::new(id, &session.cache, from, now));
        let (replayed, barrier) = if gap.is_some() {
            (0, from + 1)
        } else {
            catch_up(session, from, &self.feeds, &mut self.press)
        };
        if let Presence::Attached(attachment) = &mut session.presence {
            attachment.barrier = barrier;
        }
        let topics: Vec<_> = session
            .record
            .subscriptions
            .iter()
            .map(|it| json!(it.topic))
            .collect();
        session.record.previous = Some(asked.token.clone());
        let outcome = json!({
            "recovery_token": session.new_token(&mut self.press), "recovered": gap.is_none(), "session_id": name,
            "recovered_subscriptions": topics, "dropped_subscriptions": dropped, "last_client_seq": session.record.last_client_seq(),
            "last_seq_id": barrier, "buffered_messages_count": replayed, "resent_snapshot_messages_count": barrier - 1 - from - replayed,
        });
        self.respond(
            id,
            &claim.head,
            join(join(fields, outcome), gap.unwrap_or_default()),
        );
        Ok(replayed)
    }
}

/// Numbers what belongs before the response of a client that has all up to `from`: what the log has got since the session last
/// read it, then the snapshots that the client lacks. Gives how many messages are replayed, and the response's number.
fn catch_up(session: &mut Session, from: u64, feeds: &Feeds, press: &mut Encoder) -> (u64, u64) {
    let (subscriptions, mut out) = session.parts(press);
    let mut allowance = Budget::RECOVERY;
    for it in subscriptions.iter_mut() {
        it.is_owed |= it.snapshot_end > from;
        if it.is_owed {
            it.read(feeds, &mut out, &mut allowance);
        } else {
            it.pump(feeds, &mut out, &mut allowance);
        }
    }
    let replayed = out.next() - 1 - from;
    for it in subscriptions {
        it.settle(feeds, &mut out, &mut allowance);
    }
    (replayed, out.next())
}

/// Where continuity cannot be proved: empties the cache, lets the numbers jump up, and gives the field that says so.
fn resync(session: &mut Session, last_seq: u64, is_last_word: bool) -> Option<Value> {
    let reason = match check_gap(&session.cache, last_seq) {
        Ok(()) if is_last_word => return None,
        Ok(()) => "owner_unreachable",
        Err(RequestError::Gap) => "cache_overflow",
        Err(_) => "client_ahead",
    };
    for subscription in &mut session.record.subscriptions {
        subscription.break_off();
    }
    let last = session.cache.last().max(last_seq);
    (session.cache, session.copied, session.safe) = (Cache::behind(last), None, last);
    Some(json!({ "gap": { "from_seq_id": last_seq + 1, "to_seq_id": last, "reason": reason } }))
}
