//! The port for the past, the alarms and access, filled.

use std::sync::Arc;
use std::time::Duration;

use access::{Authenticator, Denied};
use alarms::{Note, Topic};
use ops::{Answer, ApiError, EventFilter, HistoryQuery, ManagementPort, Relayed, RelayedReply};
use proto::ops::{
    AcknowledgeAlarmsReply, AlarmsReply, CompareConfigReply, ConfigHistoryReply, ConfigReply,
    ConfirmConfigReply, EventsReply, Report, RetentionReply, StatsHistoryReply,
};
use raft::seam::Failure;
use tokio::sync::Mutex;
use types::Revision;
use types::access::{Caller, Credentials};
use types::alarm::Severity;

use super::Desk;
use super::configure::commit::aside;
use super::members::refused;
use crate::monitoring::Stray;
use crate::peer::rpc::Question;

/// For the other node's answer: longer than its longest order takes, and shorter than a client waits.
const RELAY: Duration = Duration::from_millis(29_500);

impl ManagementPort for Desk {
    fn admit(&self, uid: u32, credentials: Credentials) -> Answer<'_, Caller> {
        Box::pin(async move {
            let (valid, own_uid) = (self.valid(), nix::unistd::geteuid().as_raw());
            let access = &valid.authority().access;
            let by_key =
                |key| access::recognize(access, [uid, own_uid], key).map_err(|why| denied(&why));
            let (what, admitted) = match credentials {
                Credentials::None => ("Login".to_owned(), by_key(None)),
                Credentials::Key(ref key) => ("Login by key".to_owned(), by_key(Some(key))),
                Credentials::Password(user, password) => {
                    // What is no user's name may be a password in the wrong place.
                    let is_known = access.users.iter().any(|it| it.name.as_str() == user);
                    let what = format!(
                        "Login as {}",
                        if is_known { &user } else { "an unknown user" }
                    );
                    let [door, _] = &self.doorkeepers;
                    (what, self.check_password(door, uid, (user, password)).await)
                }
            };
            admitted.inspect_err(|why| {
                self.audit_stray(&format!("uid {uid}"), &what, Some(&why.to_string()));
            })
        })
    }

    fn audit_stray(&self, by: &str, what: &str, failure: Option<&str>) {
        self.audit_sparingly(Stray::Known, by, what, failure);
    }

    fn audit(&self, by: &str, what: &str, failure: Option<&str>) {
        let message =
            failure.map_or_else(|| what.to_owned(), |why| format!("{what} failed: {why}"));
        self.oversight.note(Note {
            by: Some(by.to_owned()),
            severity: failure.map_or(Severity::Info, |_| Severity::Minor),
            ..Note::new(Topic::Audit, &message)
        });
    }

    fn commanded(&self, method: &str, status: u8, took: std::time::Duration) {
        self.trace_command(method, status, took);
    }

    fn relay(&self, node: String, call: Relayed) -> Answer<'_, RelayedReply> {
        Box::pin(async move {
            if self
                .site
                .peer()
                .is_none_or(|peer| peer.name.as_str() != node)
            {
                return Err(refused(&format!(
                    "router {} has no node '{node}'",
                    self.site.router
                )));
            }
            self.consult(Question::Relay(call), RELAY)
                .await
                .map_err(|failure| match failure {
                    Failure::Late(_) | Failure::Broken(_) => ApiError::OutcomeUnknown {
                        reason: format!("node {node} was asked and did not answer ({failure})"),
                    },
                    Failure::Unsent(_)
                    | Failure::Refused(_)
                    | Failure::Invalid(_)
                    | Failure::Untrusted(_) => refused(&format!(
                        "node {node} cannot be asked ({failure}); see 'tandem show ha'"
                    )),
                })
        })
    }

    fn config_history(&self) -> Answer<'_, ConfigHistoryReply> {
        Box::pin(async { Ok(self.answer_config_history()) })
    }

    fn compare(
        &self,
        old: Option<Revision>,
        new: Option<Revision>,
    ) -> Answer<'_, CompareConfigReply> {
        let desk = self.clone();
        Box::pin(aside(move || desk.answer_compare(old, new)))
    }

    fn confirm(&self, by: Caller) -> Answer<'_, ConfirmConfigReply> {
        Box::pin(self.confirm_config(by))
    }

    fn committed(&self) -> Answer<'_, ConfigReply> {
        Box::pin(async { self.answer_committed() })
    }

    fn alarms(&self, shelved: bool, id: Option<String>) -> Answer<'_, AlarmsReply> {
        Box::pin(async move { self.answer_alarms(shelved, id.as_deref()) })
    }

    fn acknowledge(
        &self,
        ids: Vec<String>,
        comment: String,
        by: String,
    ) -> Answer<'_, AcknowledgeAlarmsReply> {
        Box::pin(self.acknowledge_alarms(ids, comment, by))
    }

    fn events(&self, filter: EventFilter) -> Answer<'_, EventsReply> {
        Box::pin(async move { self.answer_events(&filter) })
    }

    fn history(&self, query: HistoryQuery) -> Answer<'_, StatsHistoryReply> {
        Box::pin(self.answer_stats_history(query))
    }

    fn reports(&self) -> Vec<Report> {
        crate::plan::management::reports(self.valid().authority())
    }

    fn retention(&self) -> Answer<'_, RetentionReply> {
        Box::pin(self.answer_retention())
    }
}

impl Desk {
    pub(super) fn audit_sparingly(&self, kind: Stray, by: &str, what: &str, failure: Option<&str>) {
        match self.oversight.stray(kind, self.clock.now()) {
            Some(0) => self.audit(by, what, failure),
            Some(skipped) => self.audit(
                by,
                &format!("{what} (after {skipped} others that are not recorded)"),
                failure,
            ),
            None => {}
        }
    }

    pub(super) async fn check_password(
        &self,
        door: &Arc<Mutex<Authenticator>>,
        uid: u32,
        (user, password): (String, String),
    ) -> Result<Caller, ApiError> {
        let (desk, mut door) = (self.clone(), Arc::clone(door).lock_owned().await);
        aside(move || {
            let valid = desk.valid();
            let access = &valid.authority().access;
            let admitted = door.admit(access, uid, (&user, &password), desk.clock.now());
            if admitted == Err(Denied::Password) && door.is_locked_out(access, &user) {
                let seconds = access.password_policy.unlock_time.as_secs();
                desk.audit_stray(&user, &format!("is locked out for {seconds} s"), None);
            }
            admitted.map_err(|why| denied(&why))
        })
        .await
    }
}

fn denied(why: &Denied) -> ApiError {
    ApiError::Denied {
        reason: why.to_string(),
    }
}
