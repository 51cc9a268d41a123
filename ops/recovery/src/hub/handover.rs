//! Handles peer messages and moves sessions between nodes, by handover or by takeover from a failed node.

use super::Hub;
use super::recover::Origin;
use super::replica::{SessionReplica, session_update};
use super::replicate::SESSION_LIST_INTERVAL;
use crate::error::RequestError;
use crate::peer_message::{ReplyKind, RequestKind};
use crate::request::Resumption;
use crate::session::{Presence, Session, SessionId, check_gap};
use crate::{Action, Close, ConnectionId, HubReply, PeerLiveness, PeerRequest};

impl Hub {
    /// Updates the peer's liveness. The TTL of a dead peer's sessions starts when the peer is declared dead.
    pub(super) fn set_peer_liveness(&mut self, peer: PeerLiveness) {
        if std::mem::replace(&mut self.replicas.peer, peer) != peer
            && peer != PeerLiveness::Reachable
        {
            self.replicas.unreachable_since = self.encoder.now.at;
            self.mark_orphaned(|_| true, peer == PeerLiveness::Dead);
            self.set_in_sync(false);
            self.try_complete_claims();
        }
    }

    pub(super) fn handle_peer_request(&mut self, number: u64, request: PeerRequest) {
        let is_late = self.replicas.last_peer_batch.0 == request.life
            && self.replicas.last_peer_batch.1 > request.number;
        let receipt = ReplyKind::Receipt {
            lacking: Vec::new(),
            taken: Vec::new(),
        };
        let verdict = match request.matter {
            RequestKind::Claim {
                asked: resumption,
                principal,
            } => {
                self.set_peer_incarnation(Some(request.life));
                self.grant_handover(&resumption, &principal, request.life)
                    .unwrap_or_else(ReplyKind::Refused)
            }
            RequestKind::Shipment { .. } if is_late => receipt,
            RequestKind::Shipment {
                parcels,
                ended,
                roster,
            } => {
                self.replicas.last_peer_batch = (request.life, request.number);
                self.set_peer_incarnation(Some(request.life));
                self.receive_batch(parcels, &ended, roster, request.life)
            }
            RequestKind::Farewell => {
                self.replicas.last_peer_batch = (request.life, request.number);
                self.set_peer_incarnation(None);
                receipt
            }
        };
        self.actions.push(Action::SendPeerReply(
            number,
            HubReply {
                life: self.replicas.incarnation,
                verdict,
            },
        ));
    }

    pub(super) fn handle_peer_reply(&mut self, number: u64, answer: Option<HubReply>) {
        let (incarnation, verdict) = answer.map(|it| (it.life, it.verdict)).unzip();
        let claim = self.claims.iter_mut().find_map(|(id, claim)| {
            claim
                .request_number
                .take_if(|it| *it == number)
                .map(|_| *id)
        });
        let shipment = self.replicas.in_flight.take_if(|it| it.number == number);
        match (verdict, shipment) {
            (Some(ReplyKind::Receipt { lacking, taken }), Some(shipment)) => {
                self.handle_batch_ack(shipment, &lacking, &taken);
            }
            (_, Some(shipment)) => {
                self.replicas
                    .dirty
                    .extend(shipment.sessions.into_iter().map(|(id, _)| id));
                self.replicas.ended.extend(shipment.ended);
                self.replicas.retry_at = self.encoder.now.at + SESSION_LIST_INTERVAL;
                self.set_in_sync(false);
            }
            // If the client has disconnected meanwhile, the session stays here, detached.
            (Some(ReplyKind::Granted(queued)), None)
                if !self.sessions.contains_key(&queued.record.id) =>
            {
                let id = queued.record.id.clone();
                self.replicas.copies.remove(&id);
                let owner = self.install(SessionReplica::of(*queued, 0), true);
                if let Some(claim) = claim {
                    self.complete_claim(
                        claim,
                        Ok((
                            id,
                            Some(Origin {
                                owner,
                                owner_stopped: true,
                            }),
                        )),
                    );
                }
            }
            (Some(ReplyKind::Refused(refusal)), None) => {
                // A restarted peer has lost all tokens, so the local replica remains valid.
                if incarnation != self.replicas.peer_incarnation
                    && incarnation != Some(self.replicas.last_peer_batch.0)
                {
                    self.set_peer_incarnation(incarnation);
                }
                if let Some(claim) = claim {
                    self.complete_claim(claim, Err(refusal));
                }
            }
            (Some(ReplyKind::Yours), None) => self.reclaim_session(claim),
            (Some(ReplyKind::Granted(_) | ReplyKind::Receipt { .. }) | None, None) => {
                if let Some(claim) = claim {
                    self.try_complete_claim(claim);
                }
            }
        }
    }

    /// Reclaims a session from its replica after a handover that never reached the peer, or after the session ended
    /// here.
    fn reclaim_session(&mut self, connection: Option<ConnectionId>) {
        let Some((connection, claim)) = connection.and_then(|id| Some((id, self.claims.get(&id)?)))
        else {
            return;
        };
        let copy = self.replicas.find(
            &claim.resumption.token,
            &claim.principal.id,
            self.encoder.now.at,
        );
        if let Some(id) = copy
            .filter(|it| it.owner == self.config.node)
            .map(|it| it.record.id.clone())
        {
            self.promote_replica(&id);
        }
        self.try_complete_claim(connection);
    }

    /// Promotes the replica `id` to a local session and returns the name of its previous owner.
    pub(super) fn promote_replica(&mut self, id: &SessionId) -> Option<String> {
        let mut copy = self.replicas.copies.remove(id)?;
        copy.record.generation += 1;
        Some(self.install(copy, false))
    }

    /// Hands a session over to the peer. A repeated claim is granted again, because the first reply may have been lost.
    fn grant_handover(
        &mut self,
        resumption: &Resumption,
        principal: &str,
        incarnation: u64,
    ) -> Result<ReplyKind, RequestError> {
        let now = self.encoder.now.at;
        if self.is_shut_down || self.is_claimed(resumption, principal) {
            return Err(RequestError::TokenInUse);
        }
        let given = if let Some(session) = self.find_local_session(resumption, principal) {
            session.check(resumption, now)?;
            let mut session = self
                .release_session(&session.record.id.clone())
                .ok_or(RequestError::TokenUnknown)?;
            session.record.generation += 1;
            session_update(&session.record, &session.cache, None, &self.config.node)
        } else {
            let copy = self
                .replicas
                .find(&resumption.token, principal, now)
                .ok_or(RequestError::TokenUnknown)?;
            if copy.owner != self.config.node && copy.incarnation == incarnation {
                return Ok(ReplyKind::Yours);
            }
            if !resumption.may_resync {
                check_gap(&copy.cache, resumption.last_seq)?;
            }
            session_update(&copy.record, &copy.cache, None, &self.config.node)
        };
        self.replicas.apply_update(given.clone(), incarnation);
        Ok(ReplyKind::Granted(Box::new(given)))
    }

    fn set_peer_incarnation(&mut self, incarnation: Option<u64>) {
        if std::mem::replace(&mut self.replicas.peer_incarnation, incarnation) != incarnation {
            self.mark_orphaned(|copy| Some(copy.incarnation) != incarnation, false);
            self.try_complete_claims();
        }
    }

    fn install(
        &mut self,
        SessionReplica {
            mut record,
            cache,
            owner,
            ..
        }: SessionReplica,
        is_copied: bool,
    ) -> String {
        let now = self.encoder.now.at;
        record.subscriptions = std::mem::take(&mut record.subscriptions)
            .into_iter()
            .map(|it| it.after_move(&self.feeds))
            .collect();
        let mut session = Session::new(
            record,
            cache,
            Presence::Detached {
                since: now,
                until: now + self.config.limits.ttl,
            },
        );
        session.replicated = is_copied.then_some(session.cache.last());
        self.backfills.enqueue(&session.record.id);
        self.sessions.insert(session.record.id.clone(), session);
        owner
    }

    /// Closes and removes the local session `id`, because the peer serves it from now on.
    pub(super) fn release_session(&mut self, id: &SessionId) -> Option<Session> {
        self.detach(id, Close::TAKEN_OVER);
        self.sessions.remove(id)
    }

    pub(super) fn mark_orphaned(
        &mut self,
        is_selected: impl Fn(&SessionReplica) -> bool,
        restart_ttl: bool,
    ) {
        let now = self.encoder.now.at;
        for copy in self
            .replicas
            .copies
            .values_mut()
            .filter(|it| is_selected(it) && (restart_ttl || it.orphaned.is_none()))
        {
            copy.orphaned = Some((now, now + self.config.limits.ttl));
        }
    }
}
