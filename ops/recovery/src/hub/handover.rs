//! Handles peer messages and moves sessions between nodes, by handover or by takeover from a failed node.

use super::Hub;
use super::recover::Origin;
use super::replica::{Copy, parcel};
use super::replicate::ROSTER;
use crate::error::RequestError;
use crate::peer_message::{RequestKind, Verdict};
use crate::request::Resumption;
use crate::session::{Presence, Session, SessionId, check_gap};
use crate::{Action, Answer, Close, ConnectionId, Peer, PeerRequest};

impl Hub {
    /// The time of a dead node's sessions counts from the decision that it is dead.
    pub(super) fn peer_is(&mut self, peer: Peer) {
        if std::mem::replace(&mut self.mirror.peer, peer) != peer && peer != Peer::Heard {
            self.mirror.silent_since = self.press.now.at;
            self.orphan(|_| true, peer == Peer::Dead);
            self.set_in_step(false);
            self.pursue_all();
        }
    }

    pub(super) fn answer(&mut self, number: u64, letter: PeerRequest) {
        let is_late =
            self.mirror.their_last.0 == letter.life && self.mirror.their_last.1 > letter.number;
        let receipt = Verdict::Receipt {
            lacking: Vec::new(),
            taken: Vec::new(),
        };
        let verdict = match letter.matter {
            RequestKind::Claim { asked, principal } => {
                self.set_peer_incarnation(Some(letter.life));
                self.grant(&asked, &principal, letter.life)
                    .unwrap_or_else(Verdict::Refused)
            }
            RequestKind::Shipment { .. } if is_late => receipt,
            RequestKind::Shipment {
                parcels,
                ended,
                roster,
            } => {
                self.mirror.their_last = (letter.life, letter.number);
                self.set_peer_incarnation(Some(letter.life));
                self.receive(parcels, &ended, roster, letter.life)
            }
            RequestKind::Farewell => {
                self.mirror.their_last = (letter.life, letter.number);
                self.set_peer_incarnation(None);
                receipt
            }
        };
        self.actions.push(Action::Answer(
            number,
            Answer {
                life: self.mirror.life,
                verdict,
            },
        ));
    }

    pub(super) fn answered(&mut self, number: u64, answer: Option<Answer>) {
        let (life, verdict) = answer.map(|it| (it.life, it.verdict)).unzip();
        let claim = self
            .claims
            .iter_mut()
            .find_map(|(id, claim)| claim.letter.take_if(|it| *it == number).map(|_| *id));
        let shipment = self.mirror.under_way.take_if(|it| it.number == number);
        match (verdict, shipment) {
            (Some(Verdict::Receipt { lacking, taken }), Some(shipment)) => {
                self.receipt(shipment, &lacking, &taken);
            }
            (_, Some(shipment)) => {
                self.mirror
                    .due
                    .extend(shipment.sessions.into_iter().map(|(id, _)| id));
                self.mirror.ended.extend(shipment.ended);
                self.mirror.rests_until = self.press.now.at + ROSTER;
                self.set_in_step(false);
            }
            // Its client may have gone meanwhile: then it waits here.
            (Some(Verdict::Granted(parcel)), None)
                if !self.sessions.contains_key(&parcel.record.id) =>
            {
                let id = parcel.record.id.clone();
                self.mirror.copies.remove(&id);
                let owner = self.install(Copy::of(*parcel, 0), true);
                if let Some(claim) = claim {
                    self.conclude(
                        claim,
                        Ok((
                            id,
                            Some(Origin {
                                owner,
                                is_last_word: true,
                            }),
                        )),
                    );
                }
            }
            (Some(Verdict::Refused(refusal)), None) => {
                // A node that has started again knows no token, and the copy is good.
                if life != self.mirror.their_life && life != Some(self.mirror.their_last.0) {
                    self.set_peer_incarnation(life);
                }
                if let Some(claim) = claim {
                    self.conclude(claim, Err(refusal));
                }
            }
            (Some(Verdict::Yours), None) => self.take_back(claim),
            (Some(Verdict::Granted(_) | Verdict::Receipt { .. }) | None, None) => {
                if let Some(claim) = claim {
                    self.pursue(claim);
                }
            }
        }
    }

    /// A session that was given to the other node has never got there, or has ended here.
    fn take_back(&mut self, connection: Option<ConnectionId>) {
        let Some((connection, claim)) = connection.and_then(|id| Some((id, self.claims.get(&id)?)))
        else {
            return;
        };
        let copy = self
            .mirror
            .find(&claim.asked.token, &claim.principal.id, self.press.now.at);
        if let Some(id) = copy
            .filter(|it| it.owner == self.site.node)
            .map(|it| it.record.id.clone())
        {
            self.take_copy(&id);
        }
        self.pursue(connection);
    }

    /// Makes a session of this node of a copy; gives whose it was.
    pub(super) fn take_copy(&mut self, id: &SessionId) -> Option<String> {
        let mut copy = self.mirror.copies.remove(id)?;
        copy.record.generation += 1;
        Some(self.install(copy, false))
    }

    /// Gives a session away. One that was given before is given again: that answer may have been lost.
    fn grant(
        &mut self,
        asked: &Resumption,
        principal: &str,
        life: u64,
    ) -> Result<Verdict, RequestError> {
        let now = self.press.now.at;
        if self.has_left || self.is_claimed(asked, principal) {
            return Err(RequestError::TokenInUse);
        }
        let given = if let Some(session) = self.own(asked, principal) {
            session.check(asked, now)?;
            let mut session = self
                .give_up(&session.record.id.clone())
                .ok_or(RequestError::TokenUnknown)?;
            session.record.generation += 1;
            parcel(&session.record, &session.cache, None, &self.site.node)
        } else {
            let copy = self
                .mirror
                .find(&asked.token, principal, now)
                .ok_or(RequestError::TokenUnknown)?;
            if copy.owner != self.site.node && copy.life == life {
                return Ok(Verdict::Yours);
            }
            if !asked.may_resync {
                check_gap(&copy.cache, asked.last_seq)?;
            }
            parcel(&copy.record, &copy.cache, None, &self.site.node)
        };
        self.mirror.keep(given.clone(), life);
        Ok(Verdict::Granted(Box::new(given)))
    }

    fn set_peer_incarnation(&mut self, life: Option<u64>) {
        if std::mem::replace(&mut self.mirror.their_life, life) != life {
            self.orphan(|copy| Some(copy.life) != life, false);
            self.pursue_all();
        }
    }

    fn install(
        &mut self,
        Copy {
            mut record,
            cache,
            owner,
            ..
        }: Copy,
        is_copied: bool,
    ) -> String {
        let now = self.press.now.at;
        record.subscriptions = std::mem::take(&mut record.subscriptions)
            .into_iter()
            .map(|it| it.moved(&self.feeds))
            .collect();
        let mut session = Session::new(
            record,
            cache,
            Presence::Detached {
                since: now,
                until: now + self.site.limits.ttl,
            },
        );
        session.copied = is_copied.then_some(session.cache.last());
        self.backfills.enlist(&session.record.id);
        self.sessions.insert(session.record.id.clone(), session);
        owner
    }

    /// The other node serves it from now on.
    pub(super) fn give_up(&mut self, id: &SessionId) -> Option<Session> {
        self.detach(id, Close::TAKEN_OVER);
        self.sessions.remove(id)
    }

    pub(super) fn orphan(&mut self, is_meant: impl Fn(&Copy) -> bool, anew: bool) {
        let now = self.press.now.at;
        for copy in self
            .mirror
            .copies
            .values_mut()
            .filter(|it| is_meant(it) && (anew || it.orphaned.is_none()))
        {
            copy.orphaned = Some((now, now + self.site.limits.ttl));
        }
    }
}
