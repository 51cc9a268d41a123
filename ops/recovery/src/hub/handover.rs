//! Handles peer messages and moves sessions between nodes, by handover or by takeover from a failed node.

use super::Hub;
use super::recover::PreviousOwnerNode;
use super::replica::{SessionReplica, session_update};
use super::replicate::SESSION_LIST_SYNC_INTERVAL;
use crate::error::RequestError;
use crate::peer_message::{ReplyKind, RequestKind};
use crate::request::RecoveryParams;
use crate::session::{ClientConnectionState, Session, SessionId, check_replay_possible};
use crate::{Action, CloseReason, ConnectionId, HubReply, PeerLiveness, PeerRequest};

impl Hub {
    /// Updates the peer's liveness. The TTL of a dead peer's sessions starts when the peer is declared dead.
    pub(super) fn set_peer_liveness(&mut self, peer: PeerLiveness) {
        if std::mem::replace(&mut self.replicas.peer_liveness, peer) != peer
            && peer != PeerLiveness::Reachable
        {
            self.replicas.unreachable_since = self.encoder.now.at;
            self.start_replica_expiry(|_| true, peer == PeerLiveness::Dead);
            self.set_in_sync(false);
            self.try_finish_recoveries();
        }
    }

    pub(super) fn handle_peer_request(&mut self, number: u64, request: PeerRequest) {
        let is_late = self.replicas.last_peer_incarnation_and_batch.0 == request.life
            && self.replicas.last_peer_incarnation_and_batch.1 > request.number;
        let receipt = ReplyKind::Receipt {
            lacking: Vec::new(),
            taken: Vec::new(),
        };
        let verdict = match request.matter {
            RequestKind::Claim { asked, principal } => {
                self.set_peer_incarnation(Some(request.life));
                self.hand_session_over_to_peer(&asked, &principal, request.life)
                    .unwrap_or_else(ReplyKind::Refused)
            }
            RequestKind::Shipment { .. } if is_late => receipt,
            RequestKind::Shipment {
                parcels,
                ended,
                roster,
            } => {
                self.replicas.last_peer_incarnation_and_batch = (request.life, request.number);
                self.set_peer_incarnation(Some(request.life));
                self.receive_batch(parcels, &ended, roster, request.life)
            }
            RequestKind::Farewell => {
                self.replicas.last_peer_incarnation_and_batch = (request.life, request.number);
                self.set_peer_incarnation(None);
                receipt
            }
        };
        let life = self.replicas.incarnation;
        let reply = HubReply { life, verdict };
        self.actions.push(Action::SendPeerReply(number, reply));
    }

    pub(super) fn handle_peer_reply(&mut self, number: u64, reply: Option<HubReply>) {
        let (incarnation, verdict) = reply.map(|it| (it.life, it.verdict)).unzip();
        let claim = self.pending_recoveries.iter_mut().find_map(|(id, claim)| {
            let answered = claim.handover_request_number.take_if(|it| *it == number);
            answered.map(|_| *id)
        });
        let batch = self.replicas.in_flight.take_if(|it| it.number == number);
        match (verdict, batch) {
            (Some(ReplyKind::Receipt { lacking, taken }), Some(batch)) => {
                self.handle_batch_ack(batch, &lacking, &taken);
            }
            (_, Some(batch)) => {
                let unsent = batch.sessions_with_last_seq.into_iter().map(|(id, _)| id);
                self.replicas.dirty_sessions.extend(unsent);
                self.replicas.ended_sessions.extend(batch.ended_sessions);
                self.replicas.retry_at = self.encoder.now.at + SESSION_LIST_SYNC_INTERVAL;
                self.set_in_sync(false);
            }
            // If the client has disconnected meanwhile, the session stays here, detached.
            (Some(ReplyKind::Granted(update)), None)
                if !self.sessions.contains_key(&update.record.id) =>
            {
                let id = update.record.id.clone();
                self.replicas.peer_sessions.remove(&id);
                let owner = self.install_replica(SessionReplica::from_update(*update, 0), true);
                if let Some(claim) = claim {
                    let origin = PreviousOwnerNode {
                        owner,
                        owner_stopped: true,
                    };
                    self.finish_recovery(claim, Ok((id, Some(origin))));
                }
            }
            (Some(ReplyKind::Refused(refusal)), None) => {
                // A restarted peer has lost all tokens, so the local replica remains valid.
                if incarnation != self.replicas.peer_incarnation
                    && incarnation != Some(self.replicas.last_peer_incarnation_and_batch.0)
                {
                    self.set_peer_incarnation(incarnation);
                }
                if let Some(claim) = claim {
                    self.finish_recovery(claim, Err(refusal));
                }
            }
            (Some(ReplyKind::Yours), None) => self.promote_replica_for_recovery(claim),
            (Some(ReplyKind::Granted(_) | ReplyKind::Receipt { .. }) | None, None) => {
                if let Some(claim) = claim {
                    self.try_finish_recovery(claim);
                }
            }
        }
    }

    /// Promotes the replica of the session that `connection` is recovering, after a handover that never reached the
    /// peer or after the session ended on this node.
    fn promote_replica_for_recovery(&mut self, connection: Option<ConnectionId>) {
        let Some((connection, claim)) =
            connection.and_then(|id| Some((id, self.pending_recoveries.get(&id)?)))
        else {
            return;
        };
        let (token, now) = (&claim.params.token, self.encoder.now.at);
        if let Some(copy) = self.replicas.find_by_token(token, &claim.principal.id, now)
            && copy.owner == self.config.node
        {
            let id = copy.record.id.clone();
            self.promote_replica(&id);
        }
        self.try_finish_recovery(connection);
    }

    /// Promotes the replica `id` to a local session and returns the name of its previous owner.
    pub(super) fn promote_replica(&mut self, id: &SessionId) -> Option<String> {
        let mut copy = self.replicas.peer_sessions.remove(id)?;
        copy.record.generation += 1;
        Some(self.install_replica(copy, false))
    }

    /// Hands a session over to the peer. A repeated request is granted again, since the first reply may be lost.
    fn hand_session_over_to_peer(
        &mut self,
        resumption: &RecoveryParams,
        principal: &str,
        incarnation: u64,
    ) -> Result<ReplyKind, RequestError> {
        let now = self.encoder.now.at;
        if self.is_shut_down || self.is_recovery_pending(resumption, principal) {
            return Err(RequestError::TokenInUse);
        }
        let update = if let Some(session) = self.find_local_session(resumption, principal) {
            session.validate_recovery_request(resumption, now)?;
            let id = session.record.id.clone();
            let released = self.close_handed_over_session(&id);
            let mut session = released.ok_or(RequestError::TokenUnknown)?;
            session.record.generation += 1;
            session_update(&session.record, &session.cache, None, &self.config.node)
        } else {
            let token = &resumption.token;
            let copy = self.replicas.find_by_token(token, principal, now);
            let copy = copy.ok_or(RequestError::TokenUnknown)?;
            if copy.owner != self.config.node && copy.owner_incarnation == incarnation {
                return Ok(ReplyKind::Yours);
            }
            if !resumption.may_resync {
                check_replay_possible(&copy.cache, resumption.last_seq)?;
            }
            session_update(&copy.record, &copy.cache, None, &self.config.node)
        };
        self.replicas.apply_update(update.clone(), incarnation);
        Ok(ReplyKind::Granted(Box::new(update)))
    }

    fn set_peer_incarnation(&mut self, incarnation: Option<u64>) {
        if std::mem::replace(&mut self.replicas.peer_incarnation, incarnation) != incarnation {
            self.start_replica_expiry(|copy| Some(copy.owner_incarnation) != incarnation, false);
            self.try_finish_recoveries();
        }
    }

    fn install_replica(&mut self, replica: SessionReplica, is_replicated: bool) -> String {
        let mut record = replica.record;
        let old = std::mem::take(&mut record.subscriptions).into_iter();
        record.subscriptions = old.map(|it| it.reset_after_handover(&self.feeds)).collect();
        let presence =
            ClientConnectionState::detached(self.encoder.now.at, self.config.limits.session_ttl);
        let mut session = Session::new(record, replica.cache, presence);
        session.replicated_seq = is_replicated.then_some(session.cache.last_seq());
        self.backfills.enqueue(&session.record.id);
        self.sessions.insert(session.record.id.clone(), session);
        replica.owner
    }

    /// Closes and removes the local session `id`, because the peer serves it from now on.
    pub(super) fn close_handed_over_session(&mut self, id: &SessionId) -> Option<Session> {
        self.detach_session(id, CloseReason::SESSION_TAKEN_OVER);
        self.sessions.remove(id)
    }

    pub(super) fn start_replica_expiry(
        &mut self,
        is_selected: impl Fn(&SessionReplica) -> bool,
        restart_ttl: bool,
    ) {
        let now = self.encoder.now.at;
        for copy in self.replicas.peer_sessions.values_mut() {
            if is_selected(copy) && (restart_ttl || copy.owner_loss_and_expiry_times.is_none()) {
                copy.owner_loss_and_expiry_times =
                    Some((now, now + self.config.limits.session_ttl));
            }
        }
    }
}
