//! Handles `recover_session`.
//!
//! One node serves a session. The peer obtains it by a handover from the owner or, if the owner has failed,
//! by promoting its replica. In both cases it becomes a local detached session and is recovered like any
//! other.

use std::time::Duration;

use types::Instant;

use super::Hub;
use crate::error::RequestError;
use crate::limits::per_address_limit_key;
use crate::peer_message::RequestKind;
use crate::request::{MAX_SEQ, RecoveryParams, RequestBody, RequestHeader};
use crate::session::{ClientConnectionState, Session, SessionId, check_replay_possible};
use crate::{Action, ConnectionId, PeerLiveness, Principal, RecoveryAttempt, Request};

/// For this long after a session's owner node becomes unreachable, recoveries fail with a retryable error, because a
/// quorum may still be forming.
const RETRY_WINDOW_AFTER_PEER_LOSS: Duration = Duration::from_secs(5);
/// Maximum extension of a session's TTL while its client is rate-limited.
const MAX_SESSION_TTL_EXTENSION: Duration = Duration::from_mins(2);
const MAX_REQUESTS_DURING_RECOVERY: usize = 16;

/// A pending `recover_session` request that has passed the connection-level checks.
#[derive(Debug)]
pub(super) struct PendingRecovery {
    pub(super) header: RequestHeader,
    pub(super) params: RecoveryParams,
    pub(super) principal: Principal,
    started_at: Instant,
    pub(super) deadline: Instant,
    /// The number of the handover request sent to the session's owner node; `None` once the reply has arrived.
    pub(super) handover_request_number: Option<u64>,
    deferred_requests: Vec<(Request, Option<Principal>)>,
}

impl PendingRecovery {
    /// Queues `request` until the recovery completes. Returns `false` if the queue limit is exceeded.
    pub(super) fn queue_request_until_done(
        &mut self,
        request: Request,
        principal: Option<Principal>,
    ) -> bool {
        self.deferred_requests.push((request, principal));
        self.deferred_requests.len() <= MAX_REQUESTS_DURING_RECOVERY
    }
}

impl Hub {
    pub(super) fn start_recovery(
        &mut self,
        id: ConnectionId,
        header: RequestHeader,
        body: Result<RequestBody, RequestError>,
        principal: Option<Principal>,
        was_used: bool,
    ) {
        let by = principal.as_ref().map(|it| it.name.clone());
        let (params, principal) =
            match self.validate_recovery_request(id, body, principal, was_used) {
                Ok(checked) => checked,
                Err(refusal) => {
                    self.record_recovery_attempt(id, by, Err(&refusal), (false, Duration::ZERO));
                    return self.send_error(id, &header, &refusal);
                }
            };
        let obstacle = self.precondition_error(&params, &principal);
        let started_at = self.encoder.now.at;
        let pending = PendingRecovery {
            header,
            params,
            principal,
            started_at,
            deadline: started_at + self.config.limits.session_handover_timeout,
            handover_request_number: None,
            deferred_requests: Vec::new(),
        };
        let local = self.find_local_session(&pending.params, &pending.principal.id);
        let must_ask = local.is_none() && self.replicas.peer_liveness == PeerLiveness::Reachable;
        let request = RequestKind::Claim {
            asked: pending.params.clone(),
            principal: pending.principal.id.clone(),
        };
        self.pending_recoveries.insert(id, pending);
        if let Some(refusal) = obstacle {
            return self.finish_recovery(id, Err(refusal));
        }
        if must_ask {
            let number = self.send_to_peer(request);
            let pending = self.pending_recoveries.entry(id);
            pending.and_modify(|it| it.handover_request_number = Some(number));
        }
        self.try_finish_recovery(id);
    }

    /// Runs the protocol's checks 1 to 6 on a `recover_session` request. The address must be within its rate limit. The
    /// connection must not have authenticated, subscribed or sent another request. The payload and the credential must
    /// be valid.
    fn validate_recovery_request(
        &mut self,
        id: ConnectionId,
        body: Result<RequestBody, RequestError>,
        principal: Option<Principal>,
        was_used: bool,
    ) -> Result<(RecoveryParams, Principal), RequestError> {
        let resumption = body.and_then(|body| {
            if let RequestBody::Recover(resumption) = body {
                Ok(resumption)
            } else {
                Err(RequestError::NotPristine)
            }
        });
        if let Some(address) = self.connections.get(&id).map(|it| it.address)
            && !self.config.limits.is_exempt_from_limits(address)
            && let Err(wait) = self
                .recovery_limiters
                .entry(per_address_limit_key(address))
                .or_default()
                .admit_or_get_retry_delay(
                    self.config.limits.max_recoveries_per_address,
                    self.encoder.now.at,
                )
        {
            if let (Ok(resumption), Some(principal)) = (&resumption, &principal) {
                self.extend_session_ttl(resumption, &principal.id, wait);
            }
            return Err(RequestError::RateLimited(wait));
        }
        match self
            .session_marked_for_flush(id)
            .map(|(session, _)| &session.record)
        {
            Some(record) if record.principal.is_some() => Err(RequestError::AlreadyAuthorized),
            Some(record) if !record.subscriptions.is_empty() => Err(RequestError::HasSubscriptions),
            Some(_) | None if was_used => Err(RequestError::NotPristine),
            Some(_) | None => Ok((resumption?, principal.ok_or(RequestError::KeyNotVerified)?)),
        }
    }

    /// The error that rules out a recovery regardless of which node owns the session. Checked before any session is
    /// moved or detached.
    fn precondition_error(
        &self,
        resumption: &RecoveryParams,
        principal: &Principal,
    ) -> Option<RequestError> {
        let own = self.find_local_session(resumption, &principal.id);
        if self.is_recovery_pending(resumption, &principal.id) {
            Some(RequestError::TokenInUse)
        } else if self.is_at_connection_limit(principal, own.map(|it| &it.record.id)) {
            Some(RequestError::KeyUsage)
        } else {
            // A resync must not push sequence numbers beyond JavaScript's safe integer range.
            (resumption.may_resync && resumption.last_seq > MAX_SEQ / 2)
                .then_some(RequestError::SeqAhead)
        }
    }

    /// Extends a session's TTL by `wait`, so that the per-address rate limit does not make it expire.
    fn extend_session_ttl(&mut self, resumption: &RecoveryParams, principal: &str, wait: Duration) {
        let (now, ttl) = (self.encoder.now.at, self.config.limits.session_ttl);
        let all = self.sessions.values_mut();
        let own = all.filter(|it| it.record.matches_token(&resumption.token, principal));
        let detached = own.filter_map(|session| match &mut session.connection_state {
            ClientConnectionState::Detached { since, until } => Some((*since, until)),
            ClientConnectionState::Attached(_) => None,
        });
        let replica = self
            .replicas
            .owner_loss_and_expiry_times_mut(&resumption.token, principal);
        for (since, until) in detached.chain(replica).filter(|(_, until)| **until > now) {
            let latest = since + ttl + MAX_SESSION_TTL_EXTENSION;
            *until = (now + wait + ttl).min(latest).max(*until);
        }
    }

    pub(super) fn find_local_session(
        &self,
        resumption: &RecoveryParams,
        principal: &str,
    ) -> Option<&Session> {
        let mut sessions = self.sessions.values();
        sessions.find(|it| it.record.matches_token(&resumption.token, principal))
    }

    /// Whether a recovery with this token is pending on this node.
    pub(super) fn is_recovery_pending(&self, resumption: &RecoveryParams, principal: &str) -> bool {
        let mut pending = self.pending_recoveries.values();
        pending.any(|it| it.params.token == resumption.token && it.principal.id == principal)
    }

    pub(super) fn try_finish_recoveries(&mut self) {
        for id in self.pending_recoveries.keys().copied().collect::<Vec<_>>() {
            self.try_finish_recovery(id);
        }
    }

    pub(super) fn try_finish_recovery(&mut self, id: ConnectionId) {
        let (Some(pending), now) = (self.pending_recoveries.get(&id), self.encoder.now.at) else {
            return;
        };
        let (resumption, is_late) = (&pending.params, now >= pending.deadline);
        if let Some(session) = self.find_local_session(resumption, &pending.principal.id) {
            let checked = session.validate_recovery_request(resumption, now);
            let found = checked.map(|()| (session.record.id.clone(), None));
            return self.finish_recovery(id, found);
        }
        let (token, principal) = (&resumption.token, &pending.principal.id);
        let found = match self.replicas.find_by_token(token, principal, now) {
            Some(copy) if self.replicas.may_take_over_replica(copy) => {
                match check_replay_possible(&copy.cache, resumption.last_seq) {
                    Err(refusal) if !resumption.may_resync => Err(refusal),
                    Ok(()) | Err(_) => Ok((copy.record.id.clone(), true)),
                }
            }
            None if pending.handover_request_number.is_none() || is_late => {
                Err(RequestError::TokenUnknown)
            }
            Some(_) | None if !is_late => return,
            Some(_) | None if self.replicas.peer_liveness == PeerLiveness::Reachable => {
                Err(RequestError::TokenInUse)
            }
            Some(_) if now < self.replicas.unreachable_since + RETRY_WINDOW_AFTER_PEER_LOSS => {
                Err(RequestError::TokenInUse)
            }
            Some(copy) if resumption.may_resync => Ok((copy.record.id.clone(), false)),
            Some(_) | None => Err(RequestError::TokenUnknown),
        };
        let promoted = found.and_then(|(session, owner_stopped)| {
            let owner = self.promote_replica(&session);
            let origin = PreviousOwnerNode {
                owner: owner.ok_or(RequestError::TokenUnknown)?,
                owner_stopped,
            };
            Ok((session, Some(origin)))
        });
        self.finish_recovery(id, promoted);
    }

    /// Completes the pending recovery of connection `id` with a local session or an error, then processes its deferred
    /// requests.
    pub(super) fn finish_recovery(
        &mut self,
        id: ConnectionId,
        found: Result<(SessionId, Option<PreviousOwnerNode>), RequestError>,
    ) {
        let Some(mut pending) = self.pending_recoveries.remove(&id) else {
            return;
        };
        let by = Some(pending.principal.name.clone());
        let deferred = std::mem::take(&mut pending.deferred_requests);
        let has_moved = matches!(found, Ok((_, Some(_))));
        let took = self.encoder.now.at - pending.started_at;
        let outcome = found.and_then(|(session, origin)| {
            self.attach_recovered_session(id, &pending, &session, origin.as_ref())
        });
        self.record_recovery_attempt(id, by, outcome.as_ref().copied(), (has_moved, took));
        if let Err(refusal) = outcome {
            self.send_error(id, &pending.header, &refusal);
        }
        for (request, principal) in deferred {
            self.handle_request(id, request, principal);
        }
    }

    fn record_recovery_attempt(
        &mut self,
        id: ConnectionId,
        principal_name: Option<String>,
        replayed_count_or_error: Result<u64, &RequestError>,
        (moved_from_peer, duration): (bool, Duration),
    ) {
        let Some(address) = self.connections.get(&id).map(|it| it.address) else {
            return;
        };
        let counts = &mut self.encoder.counts;
        match replayed_count_or_error {
            Ok(_) if moved_from_peer => counts.recoveries_from_peer += 1,
            Ok(_) => counts.local_recoveries += 1,
            // Do not audit rate-limited attempts, which could flood the audit log.
            Err(RequestError::RateLimited(_)) => {
                counts.rate_limited_recoveries += 1;
                return counts.failed_recoveries += 1;
            }
            Err(RequestError::TokenInUse) => counts.failed_recoveries += 1,
            Err(_) => {
                counts.failed_recoveries += 1;
                self.recovery_limiters
                    .entry(per_address_limit_key(address))
                    .and_modify(|it| it.record_failure(self.encoder.now.at));
            }
        }
        let replayed_count_or_error =
            replayed_count_or_error.map_err(|refusal| refusal.code_and_message().0);
        self.actions.push(Action::AuditRecovery(RecoveryAttempt {
            address,
            principal_name,
            replayed_count_or_error,
            moved_from_peer,
            duration,
        }));
    }
}

/// The previous owner of a session that has just moved to this node.
#[derive(Debug)]
pub(super) struct PreviousOwnerNode {
    pub(super) owner: String,
    /// Whether the previous owner is certain to have stopped serving the session.
    pub(super) owner_stopped: bool,
}
