//! Implements `WebBackend`, the backend of the HTTPS API.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use access::Logouts;
use alarms::JournalView;
use context::format::refused;
use context::inputs::WatchedInputs;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use ops::web::{
    CompletedRestCall, Login, LoginError, LoginRequest, OpenIdStart, WebBackend, WebSettings,
};
use ops::{ApiError, Node as _, ReplyFuture};
use raft::{GroupStatus, Health, MemberRole, MemberStatus};
use recovery::{Cursor, Entry, PeerLiveness, RecoveryAttempt};
use types::access::AuthenticatedClient;
use types::{Instant, NodeId, SwitchoverReason};
use vrrp::TransitionCause;

use super::Api;
use super::event_stream::events_to_stream_entries;
use super::login::{bearer_auth, log_in, start_openid_login};
use crate::peer_calls;
use crate::records::RECOVER_SESSION_AUDIT_PREFIX;
use crate::telemetry::collect::all_measures;
use crate::telemetry::spans::{record_rest_call_duration, trace_websocket_recovery};
use crate::telemetry::{metric_values, otel_resource};

/// Upper bound on the time between two members' replies to the same round of Raft heartbeats.
const MAX_RAFT_HEARTBEAT_REPLY_SKEW: Duration = Duration::from_millis(150);
/// Timeout for the peer's reply to a WebSocket session replication message. Sessions stop waiting for the peer much
/// sooner; this only determines when the next message is tried.
const WEBSOCKET_REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);

impl WebBackend for Api {
    fn settings(&self) -> Option<WebSettings> {
        let has_caught_up = *self.view.features.logouts.has_caught_up.get();
        self.view.api_settings().filter(|_| has_caught_up)
    }

    fn settings_changes(&self) -> BoxStream<'static, ()> {
        let inputs = WatchedInputs::default()
            .with(self.view.running_config.clone())
            .with(self.view.features.logouts.has_caught_up.clone())
            .with(self.view.features.local_services.watch())
            .with(self.view.features.acme.watch())
            .with(self.view.cluster.control.watch_members());
        let next = async |mut inputs: WatchedInputs| {
            inputs.changed().await;
            Some(((), inputs))
        };
        futures::stream::unfold(inputs, next).boxed()
    }

    fn authenticate_bearer(&self, secret: &str) -> Option<AuthenticatedClient> {
        bearer_auth(self, &self.view.valid_config())
            .authenticate(secret, self.view.clock.unix_millis() / 1_000)
    }

    fn client_by_credential_id(&self, id: &str) -> Option<AuthenticatedClient> {
        bearer_auth(self, &self.view.valid_config())
            .client_by_credential_id(id, self.view.clock.unix_millis() / 1_000)
    }

    fn login(
        &self,
        request: LoginRequest,
        from: IpAddr,
    ) -> BoxFuture<'_, Result<Login, LoginError>> {
        Box::pin(log_in(self, request, from))
    }

    fn start_openid_login(
        &self,
        redirect_uri: String,
    ) -> BoxFuture<'_, Result<OpenIdStart, LoginError>> {
        Box::pin(start_openid_login(self, redirect_uri))
    }

    fn logout(&self, client: AuthenticatedClient, from: IpAddr) -> ReplyFuture<'_, ()> {
        Box::pin(async move {
            let logout = Logouts::of_credential_id(&client.id).ok_or_else(|| {
                refused("an API key cannot log out: delete it from the configuration to revoke it")
            })?;
            let by = format!("{} from {from}", client.caller.name);
            self.audit_rate_limited(&by, "Logout", None);
            let (ended, ()) = tokio::join!(
                self.view.features.logouts.add(&logout),
                self.flush_audit_log()
            );
            ended
        })
    }

    /// The peer's liveness. It counts as dead only if no HA link receives its heartbeats and this node leads a Raft
    /// quorum without it.
    fn peer_liveness(&self) -> PeerLiveness {
        let Some(peer) = self.view.identity.peer() else {
            return PeerLiveness::Unreachable;
        };
        let is_silent = !self.view.roles.is_peer_reachable();
        let does_without =
            |group: GroupStatus| has_quorum_excluding_peer(&group, self.view.identity.id, peer.id);
        if is_silent
            && (does_without(self.view.cluster.state.status())
                || does_without(self.view.cluster.control.status()))
        {
            PeerLiveness::Dead
        } else if self.view.is_member_reachable(peer.name.as_str()) {
            PeerLiveness::Reachable
        } else {
            PeerLiveness::Unreachable
        }
    }

    /// When this node handed over the active role for an operator request or maintenance. Drills do not count, because
    /// they return the role shortly.
    fn last_switchover_at(&self) -> Option<Instant> {
        let statuses = self.view.roles.statuses();
        let by_operator = [SwitchoverReason::Order, SwitchoverReason::Maintenance];
        let causes = by_operator.map(|it| Some(TransitionCause::Release(it)));
        let statuses = statuses.iter();
        let ordered = statuses.filter(|it| causes.contains(&it.last_step_down_cause));
        let times = ordered.filter_map(|it| Some(it.last_handover?.completed_at));
        times.max().filter(|_| !self.view.roles.is_active())
    }

    fn send_to_peer(&self, message: Vec<u8>) -> ReplyFuture<'_, Vec<u8>> {
        Box::pin(async move {
            let request = message.into();
            let answer = self
                .view
                .peer
                .call(
                    peer_calls::WEBSOCKET_SESSIONS,
                    request,
                    WEBSOCKET_REPLICATION_TIMEOUT,
                )
                .await;
            let subsystem = "other node's API";
            let answer: bytes::Bytes = answer.map_err(|_| ApiError::NotRunning { subsystem })?;
            Ok(answer.into())
        })
    }

    fn event_log(&self) -> BoxStream<'static, Vec<Entry>> {
        let start = (self.clone(), Cursor::default(), Arc::default());
        let next = async |(mut owned, mut cursor, seen): (Self, Cursor, Arc<JournalView>)| {
            let snapshot = &mut owned.view.monitoring.snapshot;
            let changed =
                snapshot.wait_for(|it| !Arc::ptr_eq(&it.view, &seen) && !it.view.events.is_empty());
            let journal = Arc::clone(&changed.await.ok()?.view);
            let entries = events_to_stream_entries(&owned.view, &journal, &mut cursor);
            Some((entries, (owned, cursor, journal)))
        };
        futures::stream::unfold(start, next).boxed()
    }

    fn prometheus_text(&self) -> String {
        let (resource, values) = (otel_resource(&self.view), metric_values(&self.view));
        telemetry::render_exposition_text(&resource, &values, &all_measures(&self.telemetry))
    }

    fn record_rest_call(&self, call: CompletedRestCall<'_>) {
        record_rest_call_duration(&self.telemetry, call);
    }

    fn record_websocket_recovery(&self, attempt: &RecoveryAttempt) {
        trace_websocket_recovery(&self.telemetry, attempt);
        // Unauthenticated attempts are counted but not audited.
        if let Some(by) = &attempt.principal_name {
            let what = match attempt.replayed_count_or_error {
                Ok(count) if attempt.moved_from_peer => {
                    format!(
                        "{RECOVER_SESSION_AUDIT_PREFIX} ({count} replayed, from the other node)"
                    )
                }
                Ok(count) => format!("{RECOVER_SESSION_AUDIT_PREFIX} ({count} replayed)"),
                Err(_) => RECOVER_SESSION_AUDIT_PREFIX.to_owned(),
            };
            let by = format!("{by} from {}", attempt.address);
            self.audit_rate_limited(&by, &what, attempt.replayed_count_or_error.err());
        }
    }
}

/// Whether node `own` leads the Raft `group` with a quorum that excludes `peer`. A leader notices a lost quorum late,
/// so a third voter must have replied more recently than `peer`.
fn has_quorum_excluding_peer(group: &GroupStatus, own: NodeId, peer: NodeId) -> bool {
    let silence = |it: &MemberStatus| {
        let ages = [it.last_seen_ago, it.last_append_ack_ago];
        ages.into_iter().flatten().min()
    };
    let gone = group.member(peer).and_then(silence);
    let gone = gone.unwrap_or(Duration::MAX);
    let is_other_voter = |it: &&MemberStatus| it.id != own && it.role == MemberRole::Voter;
    let mut others = group.members.iter().filter(is_other_voter).peekable();
    let is_backed = others.peek().is_none()
        || others
            .any(|it| silence(it).is_some_and(|ago| ago + MAX_RAFT_HEARTBEAT_REPLY_SKEW < gone));
    group.health == Health::Ok && group.leader == Some(own) && is_backed
}
