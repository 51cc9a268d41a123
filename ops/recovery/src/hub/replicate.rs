//! Replicates messages to the peer before they are sent to clients.
//!
//! One batch is in flight at a time and carries all changes since the previous one. Its acknowledgement
//! releases its messages for writing.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use types::Instant;

use super::Hub;
use super::replica::{InFlightBatch, session_update};
use crate::peer_message::{ReplyKind, RequestKind, SessionUpdate};
use crate::session::{Session, SessionId};
use crate::{Action, PeerLiveness, PeerRequest, ReplicationMode};

/// Interval between two full session lists sent to the peer, and the retry delay after a lost batch.
pub(super) const SESSION_LIST_SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Size in bytes after which no more sessions are added to a batch, because heartbeats share the link.
const MAX_BATCH_BYTES: usize = 1 << 20;

impl Hub {
    pub(super) fn send_to_peer(&mut self, matter: RequestKind) -> u64 {
        self.replicas.requests_sent += 1;
        let number = self.replicas.requests_sent;
        let request = PeerRequest {
            life: self.replicas.incarnation,
            number,
            matter,
        };
        self.actions.push(Action::SendPeerRequest(number, request));
        number
    }

    pub(super) fn send_batch(&mut self) {
        let (replicas, now) = (&mut self.replicas, self.encoder.now.at);
        if replicas.peer_liveness != PeerLiveness::Reachable || self.is_shut_down {
            // The peer's replicas of the ended sessions expire on their own.
            return replicas.ended_sessions.clear();
        }
        // With replication off, an empty session list lets the peer's existing replicas expire.
        let is_wanted = self.config.limits.replication != ReplicationMode::Off;
        if !is_wanted {
            replicas.dirty_sessions.clear();
        }
        let has_list = now >= replicas.next_session_list_sync_at || !replicas.is_peer_in_sync;
        let is_unchanged = replicas.dirty_sessions.is_empty() && replicas.ended_sessions.is_empty();
        if replicas.in_flight.is_some() || now < replicas.retry_at || is_unchanged && !has_list {
            return;
        }
        let (parcels, sessions_with_last_seq) = self.build_batch();
        let roster = has_list.then(|| self.session_ids(|it| is_wanted && it.is_recoverable()));
        let replicas = &mut self.replicas;
        if has_list {
            replicas.next_session_list_sync_at = now + SESSION_LIST_SYNC_INTERVAL;
        }
        let ended_sessions = std::mem::take(&mut replicas.ended_sessions);
        let brings_peer_in_sync = replicas.dirty_sessions.is_empty() && has_list;
        let number = self.send_to_peer(RequestKind::Shipment {
            parcels,
            ended: ended_sessions.clone(),
            roster,
        });
        self.replicas.in_flight = Some(InFlightBatch {
            number,
            sent_at: now,
            sessions_with_last_seq,
            ended_sessions,
            brings_peer_in_sync,
        });
    }

    /// Builds updates for as many changed sessions as fit in a batch. Also returns each included session with its last
    /// sequence number.
    fn build_batch(&mut self) -> (Vec<SessionUpdate>, Vec<(SessionId, u64)>) {
        let replicas = &mut self.replicas;
        let (mut parcels, mut sessions, mut bytes) = (Vec::new(), Vec::new(), 0);
        // Start with the sessions left over from the last batch, so that none starves.
        let mut rest = std::mem::take(&mut replicas.dirty_sessions);
        let first = rest.split_off(&replicas.next_batch_first_session);
        let ids = first.iter().chain(&rest);
        let changed = ids.filter_map(|id| self.sessions.get(id));
        for session in changed.filter(|it| it.is_recoverable()) {
            if bytes >= MAX_BATCH_BYTES {
                if replicas.dirty_sessions.is_empty() {
                    replicas.next_batch_first_session = session.record.id.clone();
                }
                replicas.dirty_sessions.insert(session.record.id.clone());
                continue;
            }
            let (record, cache) = (&session.record, &session.cache);
            let update = session_update(record, cache, session.replicated_seq, &self.config.node);
            let lengths = update.messages.iter().map(|it| it.text.len());
            bytes += record.estimated_serialized_bytes() + lengths.sum::<usize>();
            parcels.push(update);
            sessions.push((record.id.clone(), cache.last_seq()));
        }
        (parcels, sessions)
    }

    /// The deadline for the peer's acknowledgement, after which held messages are sent to clients without it.
    pub(super) fn ack_deadline(&self) -> Option<Instant> {
        let deadline =
            self.replicas.in_flight.as_ref()?.sent_at + self.config.limits.peer_ack_timeout;
        self.replicas.is_peer_in_sync.then_some(deadline)
    }

    pub(super) fn replicates_before_send(&self) -> bool {
        self.replicas.is_peer_in_sync
            && self.config.limits.replication == ReplicationMode::BeforeSend
    }

    pub(super) fn durability_label(&self) -> &'static str {
        if self.replicates_before_send() {
            "cluster"
        } else {
            "node"
        }
    }

    pub(super) fn set_in_sync(&mut self, is_in_sync: bool) {
        self.notify_if_durability_changed_by(|hub| hub.replicas.is_peer_in_sync = is_in_sync);
    }

    /// Applies `change` to the hub. If that changes whether messages are replicated to the peer before they are sent,
    /// sends a `session.durability` event to all recoverable sessions.
    pub(super) fn notify_if_durability_changed_by(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.replicates_before_send();
        change(self);
        if self.replicates_before_send() != before {
            let data = json!({ "durability": self.durability_label() });
            for id in self.session_ids(Session::is_recoverable) {
                self.send_session_event(&id, "session.durability", &data);
            }
        }
    }

    pub(super) fn handle_batch_ack(
        &mut self,
        batch: InFlightBatch,
        lacking: &[SessionId],
        taken: &[(SessionId, u64)],
    ) {
        for (id, generation) in taken {
            let session = self.sessions.get(id);
            if session.is_some_and(|it| it.record.generation <= *generation) {
                self.close_handed_over_session(id);
            }
        }
        for (id, last) in batch.sessions_with_last_seq {
            if let Some(session) = self.sessions.get_mut(&id)
                && session.is_recoverable()
                && !lacking.contains(&id)
            {
                (session.replicated_seq, session.last_writable_seq) =
                    (Some(last), session.last_writable_seq.max(last));
                self.touched_sessions.insert(id);
            }
        }
        for id in lacking {
            if let Some(session) = self.sessions.get_mut(id) {
                session.replicated_seq = None;
                self.touched_sessions.insert(id.clone());
            }
        }
        let is_in_time = self.encoder.now.at < batch.sent_at + self.config.limits.peer_ack_timeout;
        if batch.brings_peer_in_sync
            && lacking.is_empty()
            && is_in_time
            && self.replicas.peer_liveness == PeerLiveness::Reachable
        {
            self.set_in_sync(true);
        }
    }

    pub(super) fn receive_batch(
        &mut self,
        parcels: Vec<SessionUpdate>,
        ended: &[SessionId],
        roster: Option<Vec<SessionId>>,
        incarnation: u64,
    ) -> ReplyKind {
        let (mut lacking, mut taken) = (Vec::new(), Vec::new());
        for id in ended {
            self.replicas.peer_sessions.remove(id);
        }
        for update in parcels {
            let id = update.record.id.clone();
            // If both nodes took the session over in the same generation, the node name breaks the tie.
            let own = self.sessions.get(&id).map(|it| it.record.generation);
            if let Some(generation) = own
                && (generation, &self.config.node) > (update.record.generation, &update.owner)
            {
                taken.push((id, generation));
            } else {
                self.close_handed_over_session(&id);
                lacking.extend((!self.replicas.apply_update(update, incarnation)).then_some(id));
            }
        }
        if let Some(roster) = roster {
            let roster: BTreeSet<_> = roster.into_iter().collect();
            self.start_replica_expiry(|copy| !roster.contains(&copy.record.id), false);
            for id in roster {
                let copy = self.replicas.peer_sessions.get_mut(&id);
                match copy.filter(|it| it.owner_incarnation == incarnation) {
                    Some(copy) => copy.owner_loss_and_expiry_times = None,
                    None => lacking.push(id),
                }
            }
        }
        ReplyKind::Receipt { lacking, taken }
    }
}
