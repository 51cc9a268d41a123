//! Completes a validated recovery: sets the connection's cursor and sequences the response after all missed
//! messages.

use serde_json::{Value, json};

use super::Hub;
use super::recover::{PendingRecovery, PreviousOwnerNode};
use crate::budget::WorkBudget;
use crate::cache::ResendCache;
use crate::encoder::{MessageEncoder, merge_objects};
use crate::error::RequestError;
use crate::feed::ChannelStore;
use crate::session::{
    Attachment, ClientConnectionState, Session, SessionId, check_replay_possible,
};
use crate::{CloseReason, ConnectionId};

impl Hub {
    /// Attaches the recovered session `name` to connection `id`, and returns the number of replayed messages.
    pub(super) fn attach_recovered_session(
        &mut self,
        id: ConnectionId,
        pending: &PendingRecovery,
        name: &SessionId,
        origin: Option<&PreviousOwnerNode>,
    ) -> Result<u64, RequestError> {
        let (resumption, now) = (&pending.params, self.encoder.now.at);
        self.detach_session(name, CloseReason::SESSION_TAKEN_OVER);
        let previous = origin.map_or(&self.config.node, |it| &it.owner);
        let nodes = json!({ "node": self.config.node, "previous_node": previous });
        let fields = merge_objects(self.recovery_parameters(), nodes);
        let (Some(session), Some(connection)) =
            (self.sessions.get_mut(name), self.connections.get_mut(&id))
        else {
            return Err(RequestError::TokenUnknown);
        };
        connection.session = Some(name.clone());
        connection.credential_expiry = pending.principal.ends_in.map(|time| (now + time, false));
        session.record.principal = Some(pending.principal.clone());
        let dropped = session.drop_forbidden_topics();
        let owner_stopped = origin.is_none_or(|it| it.owner_stopped);
        let gap = resync_after_gap(session, resumption.last_seq, owner_stopped);
        let from = if gap.is_some() {
            session.cache.last_seq()
        } else {
            resumption.last_seq
        };
        session.connection_state =
            ClientConnectionState::Attached(Attachment::new(id, &session.cache, from, now));
        let (replayed, barrier) = if gap.is_some() {
            (0, from + 1)
        } else {
            enqueue_missed_messages(session, from, &self.feeds, &mut self.encoder)
        };
        if let ClientConnectionState::Attached(attachment) = &mut session.connection_state {
            attachment.replay_end_seq = barrier;
        }
        let subscriptions = session.record.subscriptions.iter();
        let topics: Vec<_> = subscriptions.map(|it| json!(it.topic)).collect();
        session.record.previous = Some(resumption.token.clone());
        let outcome = json!({
            "recovery_token": session.new_token(&mut self.encoder), "recovered": gap.is_none(), "session_id": name,
            "recovered_subscriptions": topics, "dropped_subscriptions": dropped, "last_client_seq": session.record.last_client_seq(),
            "last_seq_id": barrier, "buffered_messages_count": replayed, "resent_snapshot_messages_count": barrier - 1 - from - replayed,
        });
        let fields = merge_objects(merge_objects(fields, outcome), gap.unwrap_or_default());
        self.respond(id, &pending.header, fields);
        Ok(replayed)
    }
}

/// Sequences the messages that precede the recovery response, for a client that has received up to `from`: unread log
/// entries, then missing snapshots. Returns the number of replayed messages and the response's sequence number.
fn enqueue_missed_messages(
    session: &mut Session,
    from: u64,
    feeds: &ChannelStore,
    encoder: &mut MessageEncoder,
) -> (u64, u64) {
    let (subscriptions, mut out) = session.subscriptions_and_outbox(encoder);
    let mut budget = WorkBudget::PER_RECOVERY;
    for it in subscriptions.iter_mut() {
        it.is_owed |= it.snapshot_end > from;
        if it.is_owed {
            it.emit_log_entries(feeds, &mut out, &mut budget);
        } else {
            it.enqueue_pending_messages(feeds, &mut out, &mut budget);
        }
    }
    let replayed = out.next_seq() - 1 - from;
    for it in subscriptions {
        it.emit_pending_snapshot(feeds, &mut out, &mut budget);
    }
    (replayed, out.next_seq())
}

/// If a gapless replay cannot be guaranteed, clears the cache, advances the sequence number and returns the response's
/// `gap` field.
fn resync_after_gap(session: &mut Session, last_seq: u64, owner_stopped: bool) -> Option<Value> {
    let reason = match check_replay_possible(&session.cache, last_seq) {
        Ok(()) if owner_stopped => return None,
        Ok(()) => "owner_unreachable",
        Err(RequestError::Gap) => "cache_overflow",
        Err(_) => "client_ahead",
    };
    for subscription in &mut session.record.subscriptions {
        subscription.mark_messages_missed();
    }
    let last = session.cache.last_seq().max(last_seq);
    (
        session.cache,
        session.replicated_seq,
        session.last_writable_seq,
    ) = (ResendCache::starting_after(last), None, last);
    Some(json!({ "gap": { "from_seq_id": last_seq + 1, "to_seq_id": last, "reason": reason } }))
}
