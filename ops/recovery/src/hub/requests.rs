//! Handles all client requests except `recover_session`.

use serde_json::{Value, json};

use super::Hub;
use super::subscribe::{SUBSCRIPTIONS, listed};
use crate::cache::Cache;
use crate::encoder::{join, response};
use crate::error::RequestError;
use crate::request::{Body, Head, RECOVER, SubscriptionRequest};
use crate::session::{Attachment, Presence, Record, Session, SessionId};
use crate::{Channel, Close, ConnectionId, PROTOCOL, Principal, Request, Role};

const COMMANDS_PER_SECOND: u32 = 20;

/// The fields of the response; `None` where there is none, or it is sent.
pub(super) type Outcome = Result<Option<Value>, RequestError>;

impl Hub {
    pub(super) fn hear(
        &mut self,
        id: ConnectionId,
        request: Request,
        principal: Option<Principal>,
    ) {
        if let Some(claim) = self.claims.get_mut(&id) {
            if !claim.defer(request, principal) {
                self.close(id, Close::POLICY);
            }
            return;
        }
        self.lives(id, None);
        let (Some(connection), Request { head, body, .. }) =
            (self.connections.get_mut(&id), request)
        else {
            return;
        };
        let was_used = std::mem::replace(&mut connection.is_used, true);
        if let Err(wait) = connection
            .commands
            .take(COMMANDS_PER_SECOND, self.press.now.at)
        {
            return self.refuse(id, &head, &RequestError::RateLimited(wait));
        }
        if head.kind == RECOVER {
            return self.recover(id, head, body, principal, was_used);
        }
        let outcome = match (body, self.repetition(id, &head)) {
            (Ok(Body::Ping), _) => {
                return self.say(id, &response(&head, json!({ "type": "pong" })));
            }
            (Ok(body @ Body::Ack(_)), _) | (Ok(body), None) => {
                self.follow(id, &head, body, principal)
            }
            (_, Some(fields)) => return self.respond(id, &head, fields),
            (Err(refusal), None) => Err(refusal),
        };
        let fields = outcome
            .clone()
            .unwrap_or_else(|refusal| Some(refusal.fields()));
        if let (Some(number), Some(fields), Some((session, _))) =
            (head.client_seq, fields, self.session_of(id))
        {
            // What may be tried again has not been done.
            if fields.get("retryable") != Some(&Value::Bool(true))
                && number > session.record.last_client_seq()
            {
                session.record.remember(number, &fields);
            }
        }
        match outcome {
            Ok(Some(fields)) => self.respond(id, &head, fields),
            Ok(None) => {}
            Err(refusal) => self.refuse(id, &head, &refusal),
        }
    }

    /// Answers with an error, and closes a connection that has had too many.
    pub(super) fn refuse(&mut self, id: ConnectionId, head: &Head, refusal: &RequestError) {
        self.respond(id, head, refusal.fields());
        let (Some(connection), now) = (self.connections.get_mut(&id), self.press.now.at) else {
            return;
        };
        if matches!(refusal, RequestError::RateLimited(_)) {
            if connection.limited.count(now) {
                self.close(id, Close::RATE_LIMITED);
            }
        } else if connection.errors.count(now) {
            self.close(id, Close::POLICY);
        }
    }

    /// A response has a number if its connection has a session.
    pub(super) fn respond(&mut self, id: ConnectionId, head: &Head, fields: Value) {
        let body = response(head, fields);
        match self.session_of(id) {
            Some((session, press)) if body.get("recovery_token").is_some() => {
                session.parts(press).1.number_secret(&body);
            }
            Some((session, press)) => {
                session.parts(press).1.number(&body, Role::Anonymous);
            }
            None => self.say(id, &body),
        }
    }

    /// What to answer if the request has been followed before.
    fn repetition(&mut self, id: ConnectionId, head: &Head) -> Option<Value> {
        let (session, _) = self.session_of(id)?;
        let number = head
            .client_seq
            .filter(|number| *number <= session.record.last_client_seq())?;
        let token = session
            .token
            .as_ref()
            .filter(|_| head.kind == crate::request::ENABLE);
        let token = token
            .map(|token| json!({ "recovery_token": token }))
            .unwrap_or_default();
        let known = session
            .record
            .answered
            .iter()
            .find(|(known, _)| *known == number);
        let fields = known.map_or_else(
            || RequestError::Forgotten.fields(),
            |(_, fields)| fields.clone(),
        );
        Some(join(join(json!({ "duplicate": true }), fields), token))
    }

    fn follow(
        &mut self,
        id: ConnectionId,
        head: &Head,
        body: Body,
        principal: Option<Principal>,
    ) -> Outcome {
        let role = self
            .session_of(id)
            .map_or(Role::Anonymous, |(session, _)| session.record.role());
        let is_public = |wishes: &[SubscriptionRequest]| matches!(wishes, [only] if only.topic.channel == Channel::System);
        match body {
            Body::Auth if role > Role::Anonymous => Err(RequestError::SecondAuth),
            Body::Auth => self.authorize(id, principal.ok_or(RequestError::BadKey)?),
            Body::Subscribe(wishes) if role > Role::Anonymous || is_public(&wishes) => {
                self.subscribe(id, wishes, role)
            }
            Body::Unsubscribe(wishes)
                if role > Role::Anonymous || wishes.as_deref().is_none_or(is_public) =>
            {
                Ok(Some(self.unsubscribe(id, wishes.as_deref())))
            }
            Body::Enable if role == Role::Anonymous => Err(RequestError::Unauthenticated),
            _ if role == Role::Anonymous => Err(RequestError::NotAuthorized),
            Body::Enable => self.enable(id),
            Body::Disable => Ok(Some(self.disable(id, false))),
            Body::Logout => Ok(Some(self.disable(id, true))),
            Body::List => Ok(self.session_of(id).map(
                |(session, _)| json!({ "subscriptions": listed(&session.record.subscriptions) }),
            )),
            Body::Snapshot(topic) => self.snapshot(id, &topic),
            Body::Ack(seq) => {
                if let Some((session, _)) = self.session_of(id) {
                    // The socket has taken what the client has, whether the shell has said so yet or not.
                    let flushed = session.attachment().map_or(0, |it| it.flushed);
                    session.cache.forget(seq.min(flushed));
                }
                Ok(None)
            }
            Body::Subscribe(_) | Body::Unsubscribe(_) | Body::Ping | Body::Recover(_) => Err(
                RequestError::Malformed(head.kind.clone(), "not allowed in this state".to_owned()),
            ),
        }
    }

    /// Gives the connection a session, unless it has one.
    pub(super) fn begin(&mut self, id: ConnectionId) {
        if let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|it| it.session.is_none())
        {
            let name: SessionId = format!("ws-{:016x}", self.press.draw() >> 64).into();
            let (mut record, cache) = (Record::default(), Cache::default());
            record.id = name.clone();
            let presence = Presence::Attached(Attachment::new(id, &cache, 0, self.press.now.at));
            self.sessions
                .insert(name.clone(), Session::new(record, cache, presence));
            connection.session = Some(name);
        }
    }

    /// Whether `principal` has as many connections as it may, beside that of the session `but`.
    pub(super) fn is_used_up(&self, principal: &Principal, but: Option<&SessionId>) -> bool {
        let others = self
            .sessions
            .values()
            .filter(|it| it.attachment().is_some() && Some(&it.record.id) != but);
        let theirs = others.filter(|it| {
            it.record
                .principal
                .as_ref()
                .is_some_and(|it| it.id == principal.id)
        });
        theirs.count() >= self.site.limits.connections_per_key
    }

    fn authorize(&mut self, id: ConnectionId, principal: Principal) -> Outcome {
        if self.is_used_up(&principal, None) {
            return Err(RequestError::KeyUsage);
        }
        self.begin(id);
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.expiry = principal
                .ends_in
                .map(|time| (self.press.now.at + time, false));
        }
        let fields = json!({
            "node": self.site.node, "router": self.site.router, "role": principal.role, "protocol": PROTOCOL,
            "limits": { "subscriptions": SUBSCRIPTIONS, "commands_per_second": COMMANDS_PER_SECOND },
            // Who gets no token has to find the other node too.
            "recovery_endpoints": self.site.endpoints,
        });
        Ok(self.session_of(id).map(|(session, _)| {
            session.record.principal = Some(principal);
            join(fields, json!({ "session_id": session.record.id }))
        }))
    }

    /// Whether no more sessions can be recoverable, of `principal` or of anybody: as many may be detached as attached.
    fn has_too_many(&self, principal: &Principal) -> bool {
        let all = || self.sessions.values().filter(|it| it.is_recoverable());
        let theirs = all().filter(|it| {
            it.record
                .principal
                .as_ref()
                .is_some_and(|it| it.id == principal.id)
        });
        all().count() >= 2 * self.site.limits.connections
            || theirs.count() >= 2 * self.site.limits.connections_per_key
    }

    fn enable(&mut self, id: ConnectionId) -> Outcome {
        let is_full = self
            .session_of(id)
            .and_then(|(it, _)| it.record.principal.clone())
            .is_some_and(|it| self.has_too_many(&it));
        let (terms, is_offered) = (self.terms(), self.site.limits.offers_recovery);
        let (session, press) = self.session_of(id).ok_or(RequestError::Unauthenticated)?;
        if let Some(wait) = session.enablings.wait(press.now.at) {
            return Err(RequestError::RateLimited(wait));
        }
        session.enablings.count(press.now.at);
        let token = match &session.token {
            Some(token) => token.clone(),
            None if !is_offered => return Err(RequestError::Disabled),
            None if is_full => return Err(RequestError::Full),
            None => session.new_token(press),
        };
        Ok(Some(join(terms, json!({ "recovery_token": token }))))
    }

    /// What a client is told with each token.
    pub(super) fn terms(&self) -> Value {
        json!({
            "ttl_seconds": self.site.limits.ttl.as_secs(), "durability": self.durability(),
            "max_buffered_messages": self.site.limits.room.messages, "recovery_endpoints": self.site.endpoints,
        })
    }

    fn disable(&mut self, id: ConnectionId, is_logout: bool) -> Value {
        if let Some((session, _)) = self.session_of(id) {
            (session.token, session.record.previous, session.copied) = (None, None, None);
            if let (true, Presence::Attached(attachment)) = (is_logout, &mut session.presence) {
                attachment.is_leaving = true;
                session.record.subscriptions.clear();
            }
            let ended = session
                .record
                .token
                .take()
                .map(|_| session.record.id.clone());
            self.mirror.ended.extend(ended);
        }
        json!({})
    }
}
