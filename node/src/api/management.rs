//! Implements [`Node`]: authentication, the audit log and the relay to the peer.

use std::sync::Arc;
use std::time::Duration;

use access::{AuthError, Authenticator, LoginSource};
use alarms::{EventNote, Topic};
use context::format::refused;
use futures::future::BoxFuture;
use ops::{
    ApiError, CallContext, Handler, Handlers, Node, RelayedCall, RelayedReply, ReplyFuture,
    ReplyMetadata,
};
use proto::ops::{EventsReply, Report, ShowEventsRequest, Stat};
use raft::test_support::RpcFailure;
use tokio::sync::Mutex;
use types::ClusterVersion;
use types::access::{Caller, Capability, Credentials};
use types::alarm::Severity;
use types::stat::MetricFamily;

use super::Api;
use super::configure::queue::run_blocking;
use crate::peer_calls;
use crate::records::RateLimitClass;
use crate::status::alarms::answer_events;
use crate::status::stats::answer_stats;

/// Timeout of a call relayed to the peer: longer than its slowest request, and shorter than the client's timeout.
const RELAY_TO_PEER_TIMEOUT: Duration = Duration::from_millis(29_500);
/// How long a reply waits for its audit entry to reach the disk. The call has already taken effect.
const AUDIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a reply waits for the peer to fetch its audit entry.
const AUDIT_REPLICATION_TIMEOUT: Duration = Duration::from_secs(1);

impl Node for Api {
    fn handlers(node: &Arc<Self>) -> Handlers {
        Handlers::all(node)
    }

    fn reply_metadata(&self) -> ReplyMetadata {
        ReplyMetadata {
            node_name: self.view.identity.node.clone(),
            router: self.view.identity.router.clone(),
            unix_ms: self.view.clock.unix_millis(),
        }
    }

    fn authenticate(&self, uid: u32, credentials: Credentials) -> ReplyFuture<'_, Caller> {
        Box::pin(async move {
            let (valid, own_uid) = (self.view.valid_config(), nix::unistd::geteuid().as_raw());
            let access = &valid.authority().user_access;
            let by_key = |key| {
                access::authenticate_local(access, [uid, own_uid], key)
                    .map_err(|why| access_denied_error(&why))
            };
            let (what, admitted) = match credentials {
                Credentials::None => ("Login".to_owned(), by_key(None)),
                Credentials::Key(ref key) => ("Login by key".to_owned(), by_key(Some(key))),
                Credentials::Password(user, password) => {
                    // Do not log an unknown user name: it may be a password typed into the wrong field.
                    let is_known = access.users.iter().any(|it| it.name.as_str() == user);
                    let shown = if is_known { &user } else { "an unknown user" };
                    let what = format!("Login as {shown}");
                    let ([authenticator, _], source) = (
                        &self.local_and_remote_authenticators,
                        LoginSource::Account(uid),
                    );
                    let checked = check_password(self, authenticator, source, (user, password));
                    (what, checked.await)
                }
            };
            if let Err(why) = &admitted {
                self.audit_rate_limited(&format!("uid {uid}"), &what, Some(&why.to_string()));
                self.flush_audit_log().await;
            }
            admitted
        })
    }

    fn audit_rate_limited(&self, by: &str, what: &str, failure: Option<&str>) {
        write_rate_limited_audit_entry(self, RateLimitClass::Authenticated, by, what, failure);
    }

    fn write_audit_log(&self, by: &str, what: &str, failure: Option<&str>) {
        let message =
            failure.map_or_else(|| what.to_owned(), |why| format!("{what} failed: {why}"));
        self.monitoring_stores.enqueue_journal_entry(EventNote {
            by: Some(by.to_owned()),
            severity: failure.map_or(Severity::Info, |_| Severity::Minor),
            ..EventNote::new(Topic::Audit, &message)
        });
    }

    fn flush_audit_log(&self) -> BoxFuture<'_, ()> {
        let stores = &self.monitoring_stores;
        let flushed = async move {
            if stores.wait_for_queued_journal_entries().await.is_ok() {
                // The journal writer reports a failure and retries.
                let _disk_and_peer =
                    tokio::join!(stores.persist_journal(), copy_journal_to_peer(self));
            }
        };
        Box::pin(async move {
            if tokio::time::timeout(AUDIT_FLUSH_TIMEOUT, flushed)
                .await
                .is_err()
            {
                tracing::warn!("a call was answered before its audit entry had reached the disk");
            }
        })
    }

    fn relay_call_to_peer(&self, node: String, call: RelayedCall) -> ReplyFuture<'_, RelayedReply> {
        Box::pin(async move {
            let site = &self.view.identity;
            if site.peer().is_none_or(|peer| peer.name.as_str() != node) {
                let reason = format!("router {} has no node '{node}'", site.router);
                return Err(ApiError::Refused { reason });
            }
            let reply = self
                .view
                .peer
                .call(peer_calls::RELAY, call, RELAY_TO_PEER_TIMEOUT)
                .await;
            reply.map_err(|failure| match failure {
                RpcFailure::TimedOut(_) | RpcFailure::Broken(_) => ApiError::OutcomeUnknown {
                    reason: format!("node {node} did not answer the request ({failure})"),
                },
                RpcFailure::NotSent(_)
                | RpcFailure::Refused(_)
                | RpcFailure::Invalid(_)
                | RpcFailure::Unauthenticated(_) => refused(&format!(
                    "node {node} is unreachable ({failure}); see 'tandem show ha'"
                )),
            })
        })
    }

    fn custom_metric_reports(&self) -> Vec<Report> {
        plan::management::saved_web_ui_reports(self.view.valid_config().authority())
    }

    fn stats(&self, family: MetricFamily) -> Vec<Stat> {
        answer_stats(&self.view, family)
    }
}

impl Handler<ShowEventsRequest> for Api {
    async fn handle(
        &self,
        request: ShowEventsRequest,
        call: &CallContext,
    ) -> Result<EventsReply, ApiError> {
        let with_audit = call.caller.has_capability(Capability::ConfigRead);
        answer_events(&self.view, &request, with_audit)
    }
}

/// Makes a running peer fetch the new journal entries, so that they outlast this node's disk.
async fn copy_journal_to_peer(ctx: &Api) {
    let (roles, control) = (&ctx.view.roles, &ctx.view.cluster.control);
    if control.state().cluster_version() >= ClusterVersion::V18
        && (roles.first().is_none() || roles.is_peer_reachable())
    {
        let fetched = ctx
            .view
            .peer
            .call(peer_calls::FETCH_JOURNAL, (), AUDIT_REPLICATION_TIMEOUT);
        let _or_fetched_later = fetched.await;
    }
}

pub(super) fn write_rate_limited_audit_entry(
    ctx: &Api,
    kind: RateLimitClass,
    by: &str,
    what: &str,
    failure: Option<&str>,
) {
    match ctx
        .monitoring_stores
        .check_rate_limit(kind, ctx.view.clock.now())
    {
        Some(0) => ctx.write_audit_log(by, what, failure),
        Some(skipped) => {
            let what = format!("{what} (after {skipped} others that are not recorded)");
            ctx.write_audit_log(by, &what, failure);
        }
        None => {}
    }
}

pub(super) async fn check_password(
    ctx: &Api,
    authenticator: &Arc<Mutex<Authenticator>>,
    source: LoginSource,
    (user, password): (String, String),
) -> Result<Caller, ApiError> {
    let (owned, mut authenticator) = (ctx.clone(), Arc::clone(authenticator).lock_owned().await);
    run_blocking(move || {
        let valid = owned.view.valid_config();
        let access = &valid.authority().user_access;
        let now = owned.view.clock.now();
        let admitted = authenticator.check_password(access, source, (&user, &password), now);
        if admitted == Err(AuthError::WrongPassword)
            && authenticator.is_locked_out(access, &user, source, now)
        {
            let seconds = access.password_policy.lockout_duration.as_secs();
            let what = format!("is locked out for {seconds} s from {source}");
            owned.audit_rate_limited(&user, &what, None);
        }
        admitted.map_err(|why| access_denied_error(&why))
    })
    .await
}

fn access_denied_error(why: &AuthError) -> ApiError {
    let reason = why.to_string();
    ApiError::Denied { reason }
}
