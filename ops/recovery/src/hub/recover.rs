//! Handles `recover_session`.
//!
//! One node serves a session. The peer obtains it by a handover from the owner or, if the owner has failed,
//! by promoting its replica. In both cases it becomes a local detached session and is recovered like any
//! other.

use std::time::Duration;

use types::Instant;

use super::Hub;
use crate::error::RequestError;
use crate::limits::network_of;
use crate::peer_message::RequestKind;
use crate::request::{Body, Head, LAST_SEQ, Resumption};
use crate::session::{Presence, Session, SessionId, check_gap};
use crate::{Action, Attempt, ConnectionId, Peer, Principal, Request};

/// For so long after the owner has fallen silent a quorum may still be forming, and clients are told to come back.
const ELECTION: Duration = Duration::from_secs(5);
/// Most that a session waits beyond its time for a client that is told to wait.
const EXTENSION: Duration = Duration::from_mins(2);
/// Requests that wait behind a recovery.
const DEFERRED: usize = 16;

/// A recovery that has passed the checks of its connection.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) head: Head,
    pub(super) asked: Resumption,
    pub(super) principal: Principal,
    since: Instant,
    pub(super) until: Instant,
    /// The number of the letter to the owner, while that is not answered.
    pub(super) letter: Option<u64>,
    deferred: Vec<(Request, Option<Principal>)>,
}

impl Claim {
    /// Whether there was room.
    pub(super) fn defer(&mut self, request: Request, principal: Option<Principal>) -> bool {
        self.deferred.push((request, principal));
        self.deferred.len() <= DEFERRED
    }
}

impl Hub {
    pub(super) fn recover(
        &mut self,
        id: ConnectionId,
        head: Head,
        body: Result<Body, RequestError>,
        principal: Option<Principal>,
        was_used: bool,
    ) {
        let by = principal.as_ref().map(|it| it.name.clone());
        let (asked, principal) = match self.check_connection(id, body, principal, was_used) {
            Ok(checked) => checked,
            Err(refusal) => {
                self.record(id, by, Err(&refusal), (false, Duration::ZERO));
                return self.refuse(id, &head, &refusal);
            }
        };
        let (obstacle, since) = (self.obstacle(&asked, &principal), self.press.now.at);
        let claim = Claim {
            head,
            asked,
            principal,
            since,
            until: since + self.site.limits.claim_wait,
            letter: None,
            deferred: Vec::new(),
        };
        let must_ask = self.own(&claim.asked, &claim.principal.id).is_none()
            && self.mirror.peer == Peer::Heard;
        let matter = RequestKind::Claim {
            asked: claim.asked.clone(),
            principal: claim.principal.id.clone(),
        };
        self.claims.insert(id, claim);
        if let Some(refusal) = obstacle {
            return self.conclude(id, Err(refusal));
        }
        if must_ask {
            let letter = self.write(matter);
            self.claims
                .entry(id)
                .and_modify(|claim| claim.letter = Some(letter));
        }
        self.pursue(id);
    }

    /// Checks 1 to 6.
    fn check_connection(
        &mut self,
        id: ConnectionId,
        body: Result<Body, RequestError>,
        principal: Option<Principal>,
        was_used: bool,
    ) -> Result<(Resumption, Principal), RequestError> {
        let asked = body.and_then(|body| {
            if let Body::Recover(asked) = body {
                Ok(asked)
            } else {
                Err(RequestError::NotPristine)
            }
        });
        if let Some(address) = self
            .connections
            .get(&id)
            .map(|it| it.address)
            .filter(|it| !self.site.limits.trusts(*it))
            && let Err(wait) = self
                .attempts
                .entry(network_of(address))
                .or_default()
                .admit(self.site.limits.recoveries, self.press.now.at)
        {
            if let (Ok(asked), Some(principal)) = (&asked, &principal) {
                self.keep_waiting(asked, &principal.id, wait);
            }
            return Err(RequestError::RateLimited(wait));
        }
        match self.session_of(id).map(|(session, _)| &session.record) {
            Some(record) if record.principal.is_some() => Err(RequestError::AlreadyAuthorized),
            Some(record) if !record.subscriptions.is_empty() => Err(RequestError::HasSubscriptions),
            Some(_) | None if was_used => Err(RequestError::NotPristine),
            Some(_) | None => Ok((asked?, principal.ok_or(RequestError::KeyNotVerified)?)),
        }
    }

    /// What speaks against a recovery wherever the session is, and so before anything is taken from anybody.
    fn obstacle(&self, asked: &Resumption, principal: &Principal) -> Option<RequestError> {
        let own = self.own(asked, &principal.id).map(|it| &it.record.id);
        if self.is_claimed(asked, &principal.id) {
            Some(RequestError::TokenInUse)
        } else if self.is_used_up(principal, own) {
            Some(RequestError::KeyUsage)
        } else {
            // A resync must not jump so far that the session outgrows JavaScript's numbers.
            (asked.may_resync && asked.last_seq > LAST_SEQ / 2).then_some(RequestError::SeqAhead)
        }
    }

    /// The limit of an address must not cost its clients their sessions.
    fn keep_waiting(&mut self, asked: &Resumption, principal: &str, wait: Duration) {
        let (now, ttl) = (self.press.now.at, self.site.limits.ttl);
        let own = self
            .sessions
            .values_mut()
            .filter(|it| it.record.answers_to(&asked.token, principal));
        let detached = own.filter_map(|session| match &mut session.presence {
            Presence::Detached { since, until } => Some((*since, until)),
            Presence::Attached(_) => None,
        });
        for (since, until) in detached
            .chain(self.mirror.deadline(&asked.token, principal))
            .filter(|(_, until)| **until > now)
        {
            *until = (now + wait + ttl).min(since + ttl + EXTENSION).max(*until);
        }
    }

    pub(super) fn own(&self, asked: &Resumption, principal: &str) -> Option<&Session> {
        self.sessions
            .values()
            .find(|it| it.record.answers_to(&asked.token, principal))
    }

    /// Whether a recovery with this token waits here.
    pub(super) fn is_claimed(&self, asked: &Resumption, principal: &str) -> bool {
        self.claims
            .values()
            .any(|it| it.asked.token == asked.token && it.principal.id == principal)
    }

    pub(super) fn pursue_all(&mut self) {
        for id in self.claims.keys().copied().collect::<Vec<_>>() {
            self.pursue(id);
        }
    }

    /// Concludes the claim of a connection, if that can be done now.
    pub(super) fn pursue(&mut self, id: ConnectionId) {
        let (Some(claim), now) = (self.claims.get(&id), self.press.now.at) else {
            return;
        };
        let (asked, is_late) = (&claim.asked, now >= claim.until);
        if let Some(session) = self.own(asked, &claim.principal.id) {
            let found = session
                .check(asked, now)
                .map(|()| (session.record.id.clone(), None));
            return self.conclude(id, found);
        }
        let found = match self.mirror.find(&asked.token, &claim.principal.id, now) {
            Some(copy) if self.mirror.may_take(copy) => {
                match check_gap(&copy.cache, asked.last_seq) {
                    Err(refusal) if !asked.may_resync => Err(refusal),
                    Ok(()) | Err(_) => Ok((copy.record.id.clone(), true)),
                }
            }
            None if claim.letter.is_none() || is_late => Err(RequestError::TokenUnknown),
            Some(_) | None if !is_late => return,
            Some(_) | None if self.mirror.peer == Peer::Heard => Err(RequestError::TokenInUse),
            Some(_) if now < self.mirror.silent_since + ELECTION => Err(RequestError::TokenInUse),
            Some(copy) if asked.may_resync => Ok((copy.record.id.clone(), false)),
            Some(_) | None => Err(RequestError::TokenUnknown),
        };
        let taken = found.and_then(|(session, is_last_word)| {
            let owner = self.take_copy(&session).ok_or(RequestError::TokenUnknown)?;
            Ok((
                session,
                Some(Origin {
                    owner,
                    is_last_word,
                }),
            ))
        });
        self.conclude(id, taken);
    }

    /// Answers the claim of a connection with a session of this node or with an error, and goes on with what has waited behind it.
    pub(super) fn conclude(
        &mut self,
        id: ConnectionId,
        found: Result<(SessionId, Option<Origin>), RequestError>,
    ) {
        let Some(mut claim) = self.claims.remove(&id) else {
            return;
        };
        let (by, deferred) = (
            Some(claim.principal.name.clone()),
            std::mem::take(&mut claim.deferred),
        );
        let way = (
            matches!(found, Ok((_, Some(_)))),
            self.press.now.at - claim.since,
        );
        let outcome =
            found.and_then(|(session, origin)| self.resume(id, &claim, &session, origin.as_ref()));
        self.record(id, by, outcome.as_ref().copied(), way);
        if let Err(refusal) = outcome {
            self.refuse(id, &claim.head, &refusal);
        }
        for (request, principal) in deferred {
            self.hear(id, request, principal);
        }
    }

    fn record(
        &mut self,
        id: ConnectionId,
        by: Option<String>,
        outcome: Result<u64, &RequestError>,
        (has_moved, took): (bool, Duration),
    ) {
        let Some(address) = self.connections.get(&id).map(|it| it.address) else {
            return;
        };
        let counts = &mut self.press.counts;
        match outcome {
            Ok(_) if has_moved => counts.recovered_moved += 1,
            Ok(_) => counts.recovered_here += 1,
            // Who is limited already must not fill the audit trail.
            Err(RequestError::RateLimited(_)) => {
                counts.limited += 1;
                return counts.refused += 1;
            }
            Err(RequestError::TokenInUse) => counts.refused += 1,
            Err(_) => {
                counts.refused += 1;
                self.attempts
                    .entry(network_of(address))
                    .and_modify(|it| it.fail(self.press.now.at));
            }
        }
        let outcome = outcome.map_err(|refusal| refusal.words().0);
        self.actions.push(Action::Record(Attempt {
            address,
            by,
            outcome,
            has_moved,
            took,
        }));
    }
}

/// Where a session has come from just now.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) owner: String,
    /// That node goes on with it no more.
    pub(super) is_last_word: bool,
}
