//! Handles all client requests except `recover_session`.

use serde_json::{Value, json};
use types::Rate;

use super::Hub;
use super::subscribe::{MAX_SUBSCRIPTIONS, subscriptions_json};
use crate::cache::ResendCache;
use crate::encoder::{build_response, merge_objects};
use crate::error::RequestError;
use crate::request::{
    ENABLE_RECOVERY_TYPE, RECOVER_SESSION_TYPE, RequestBody, RequestHeader, SubscriptionRequest,
};
use crate::session::{Attachment, ClientConnectionState, Session, SessionId, SessionRecord};
use crate::{Channel, CloseReason, ConnectionId, PROTOCOL, Principal, Request, Role};

const COMMANDS_PER_SECOND: u32 = 20;
const COMMAND_RATE: Rate = Rate::per_second(COMMANDS_PER_SECOND, 2 * COMMANDS_PER_SECOND);

/// The result of a request: the fields of its response, or `None` if no response remains to be sent.
pub(super) type RequestOutcome = Result<Option<Value>, RequestError>;

impl Hub {
    pub(super) fn handle_request(
        &mut self,
        id: ConnectionId,
        request: Request,
        principal: Option<Principal>,
    ) {
        if let Some(claim) = self.pending_recoveries.get_mut(&id) {
            if !claim.queue_request_until_done(request, principal) {
                self.close_connection(id, CloseReason::POLICY_VIOLATION);
            }
            return;
        }
        self.record_activity(id, None);
        let (Some(connection), Request { header, body, .. }) =
            (self.connections.get_mut(&id), request)
        else {
            return;
        };
        let was_used = std::mem::replace(&mut connection.has_sent_request, true);
        let now = self.encoder.now.at;
        if let Err(wait) = connection
            .command_limiter
            .take_or_retry_after(COMMAND_RATE, now)
        {
            return self.send_error(id, &header, &RequestError::RateLimited(wait));
        }
        if header.kind == RECOVER_SESSION_TYPE {
            return self.start_recovery(id, header, body, principal, was_used);
        }
        let outcome = match (body, self.stored_response_if_duplicate(id, &header)) {
            (Ok(RequestBody::Ping), _) => {
                let pong = build_response(&header, json!({ "type": "pong" }));
                return self.send_without_seq(id, &pong);
            }
            (Ok(body @ RequestBody::Ack(_)), _) | (Ok(body), None) => {
                self.execute_request(id, &header, body, principal)
            }
            (_, Some(fields)) => return self.respond(id, &header, fields),
            (Err(refusal), None) => Err(refusal),
        };
        let fields = outcome
            .clone()
            .unwrap_or_else(|it| Some(it.json_response_fields()));
        if let (Some(number), Some(fields), Some((session, _))) =
            (header.client_seq, fields, self.session_marked_for_flush(id))
        {
            // A request with a retryable error was not executed, so its response is not stored.
            if fields.get("retryable") != Some(&Value::Bool(true))
                && number > session.record.last_client_seq()
            {
                session.record.store_response(number, &fields);
            }
        }
        match outcome {
            Ok(Some(fields)) => self.respond(id, &header, fields),
            Ok(None) => {}
            Err(refusal) => self.send_error(id, &header, &refusal),
        }
    }

    /// Sends an error response, and closes the connection if it has caused too many errors.
    pub(super) fn send_error(
        &mut self,
        id: ConnectionId,
        head: &RequestHeader,
        refusal: &RequestError,
    ) {
        self.respond(id, head, refusal.json_response_fields());
        let (Some(connection), now) = (self.connections.get_mut(&id), self.encoder.now.at) else {
            return;
        };
        if matches!(refusal, RequestError::RateLimited(_)) {
            if connection
                .recent_rate_limit_hits
                .record_and_check_limit_reached(now)
            {
                self.close_connection(id, CloseReason::RATE_LIMITED);
            }
        } else if connection.recent_errors.record_and_check_limit_reached(now) {
            self.close_connection(id, CloseReason::POLICY_VIOLATION);
        }
    }

    /// Sends the response to the request `head`. It gets a sequence number if the connection has a session.
    pub(super) fn respond(&mut self, id: ConnectionId, head: &RequestHeader, fields: Value) {
        let body = build_response(head, fields);
        let Some((session, encoder)) = self.session_marked_for_flush(id) else {
            return self.send_without_seq(id, &body);
        };
        let (_, mut out) = session.subscriptions_and_outbox(encoder);
        if body.get("recovery_token").is_some() {
            out.enqueue_auth_token_response(&body);
        } else {
            out.enqueue(&body, Role::Anonymous);
        }
    }

    /// The stored response, if the request's `client_seq` marks it as a duplicate.
    fn stored_response_if_duplicate(
        &mut self,
        id: ConnectionId,
        head: &RequestHeader,
    ) -> Option<Value> {
        let (session, _) = self.session_marked_for_flush(id)?;
        let last = session.record.last_client_seq();
        let number = head.client_seq.filter(|number| *number <= last)?;
        let token = match &session.token {
            Some(token) if head.kind == ENABLE_RECOVERY_TYPE => json!({ "recovery_token": token }),
            Some(_) | None => Value::Null,
        };
        let fields = match session.record.answered.iter().find(|it| it.0 == number) {
            Some((_, fields)) => fields.clone(),
            None => RequestError::Forgotten.json_response_fields(),
        };
        let fields = merge_objects(json!({ "duplicate": true }), fields);
        Some(merge_objects(fields, token))
    }

    fn execute_request(
        &mut self,
        id: ConnectionId,
        head: &RequestHeader,
        body: RequestBody,
        principal: Option<Principal>,
    ) -> RequestOutcome {
        let touched = self.session_marked_for_flush(id);
        let role = touched.map_or(Role::Anonymous, |(session, _)| session.record.role());
        let is_public = |requests: &[SubscriptionRequest]| matches!(requests, [only] if only.topic.channel == Channel::System);
        match body {
            RequestBody::Auth if role > Role::Anonymous => Err(RequestError::SecondAuth),
            RequestBody::Auth => self.authorize(id, principal.ok_or(RequestError::BadKey)?),
            RequestBody::Subscribe(requests) if role > Role::Anonymous || is_public(&requests) => {
                self.subscribe(id, requests, role)
            }
            RequestBody::Unsubscribe(requests)
                if role > Role::Anonymous || requests.as_deref().is_none_or(is_public) =>
            {
                Ok(Some(self.unsubscribe(id, requests.as_deref())))
            }
            RequestBody::EnableRecovery if role == Role::Anonymous => Err(RequestError::Unauthenticated),
            _ if role == Role::Anonymous => Err(RequestError::NotAuthorized),
            RequestBody::EnableRecovery => self.enable_recovery(id),
            RequestBody::DisableRecovery => Ok(Some(self.disable_recovery(id, false))),
            RequestBody::Logout => Ok(Some(self.disable_recovery(id, true))),
            RequestBody::ListSubscriptions => Ok(self.session_marked_for_flush(id).map(
                |(session, _)| json!({ "subscriptions": subscriptions_json(&session.record.subscriptions) }),
            )),
            RequestBody::Snapshot(topic) => self.request_snapshot(id, &topic),
            RequestBody::Ack(seq) => {
                if let Some((session, _)) = self.session_marked_for_flush(id) {
                    // Evict only up to the flushed position: the client's ack can arrive before the driver reports the
                    // flush.
                    let flushed = session.attached_connection().map_or(0, |it| it.flushed_seq);
                    session.cache.evict_up_to_seq(seq.min(flushed));
                }
                Ok(None)
            }
            RequestBody::Subscribe(_) | RequestBody::Unsubscribe(_) | RequestBody::Ping | RequestBody::Recover(_) => Err(
                RequestError::Malformed(head.kind.clone(), "not allowed in this state".to_owned()),
            ),
        }
    }

    pub(super) fn ensure_session(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id)
            && connection.session.is_none()
        {
            let name: SessionId = format!("ws-{:016x}", self.encoder.next_random() >> 64).into();
            let (mut record, cache) = (SessionRecord::default(), ResendCache::default());
            record.id = name.clone();
            let presence = ClientConnectionState::Attached(Attachment::new(
                id,
                &cache,
                0,
                self.encoder.now.at,
            ));
            self.sessions
                .insert(name.clone(), Session::new(record, cache, presence));
            connection.session = Some(name);
        }
    }

    pub(super) fn is_at_connection_limit(
        &self,
        principal: &Principal,
        except: Option<&SessionId>,
    ) -> bool {
        let sessions = self.sessions.values();
        let attached = sessions.filter(|it| it.attached_connection().is_some());
        let others = attached.filter(|it| Some(&it.record.id) != except);
        let theirs = others.filter(|it| it.record.belongs_to(&principal.id));
        theirs.count() >= self.config.limits.max_connections_per_principal
    }

    fn authorize(&mut self, id: ConnectionId, principal: Principal) -> RequestOutcome {
        if self.is_at_connection_limit(&principal, None) {
            return Err(RequestError::KeyUsage);
        }
        self.ensure_session(id);
        if let Some(connection) = self.connections.get_mut(&id) {
            let now = self.encoder.now.at;
            connection.credential_expiry = principal.ends_in.map(|time| (now + time, false));
        }
        let fields = json!({
            "node": self.config.node, "router": self.config.router, "role": principal.role, "protocol": PROTOCOL,
            "limits": { "subscriptions": MAX_SUBSCRIPTIONS, "commands_per_second": COMMANDS_PER_SECOND },
            // A client without a recovery token also needs the peer's URL.
            "recovery_endpoints": self.config.endpoints,
        });
        Ok(self.session_marked_for_flush(id).map(|(session, _)| {
            session.record.principal = Some(principal);
            merge_objects(fields, json!({ "session_id": session.record.id }))
        }))
    }

    /// Whether the limit on recoverable sessions is reached, in total or for `principal`. It is twice the connection
    /// limit, to allow for detached sessions.
    fn is_at_session_limit(&self, principal: &Principal) -> bool {
        let all = || self.sessions.values().filter(|it| it.is_recoverable());
        let theirs = all().filter(|it| it.record.belongs_to(&principal.id));
        all().count() >= 2 * self.config.limits.max_connections
            || theirs.count() >= 2 * self.config.limits.max_connections_per_principal
    }

    fn enable_recovery(&mut self, id: ConnectionId) -> RequestOutcome {
        let touched = self.session_marked_for_flush(id);
        let principal = touched.and_then(|(it, _)| it.record.principal.clone());
        let is_full = principal.is_some_and(|it| self.is_at_session_limit(&it));
        let parameters = self.recovery_parameters();
        let is_offered = self.config.limits.offers_recovery;
        let touched = self.session_marked_for_flush(id);
        let (session, encoder) = touched.ok_or(RequestError::Unauthenticated)?;
        if let Some(wait) = session
            .enable_recovery_rate_limit
            .retry_after(encoder.now.at)
        {
            return Err(RequestError::RateLimited(wait));
        }
        session
            .enable_recovery_rate_limit
            .record_and_check_limit_reached(encoder.now.at);
        let token = match &session.token {
            Some(token) => token.clone(),
            None if !is_offered => return Err(RequestError::Disabled),
            None if is_full => return Err(RequestError::Full),
            None => session.new_token(encoder),
        };
        let token = json!({ "recovery_token": token });
        Ok(Some(merge_objects(parameters, token)))
    }

    /// The recovery parameters that are sent to the client with each token.
    pub(super) fn recovery_parameters(&self) -> Value {
        json!({
            "ttl_seconds": self.config.limits.session_ttl.as_secs(), "durability": self.durability_label(),
            "max_buffered_messages": self.config.limits.buffers.max_messages, "recovery_endpoints": self.config.endpoints,
        })
    }

    fn disable_recovery(&mut self, id: ConnectionId, is_logout: bool) -> Value {
        if let Some((session, _)) = self.session_marked_for_flush(id) {
            session.token = None;
            session.record.previous = None;
            session.replicated_seq = None;
            if let (true, ClientConnectionState::Attached(attachment)) =
                (is_logout, &mut session.connection_state)
            {
                attachment.close_after_flush = true;
                session.record.subscriptions.clear();
            }
            if session.record.token.take().is_some() {
                let ended = session.record.id.clone();
                self.replicas.ended_sessions.push(ended);
            }
        }
        json!({})
    }
}
