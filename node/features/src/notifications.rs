//! Reports alarms, failovers and recoveries by mail, webhook and SNMP trap.
//!
//! The active node sends. Both nodes keep the queue and what has been announced, so a takeover continues where the other
//! node stopped, without a quorum.

mod actor;
mod delivery;
mod observe;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use alarms::{AlarmKind, Announced, Notice, ObservedAlarm};
use context::format::refused;
use context::shared_state::{Shared, SharedState};
use context::{Alarm, Feature, Setup};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    RemoteServer, RemoteServersReply, ShowNotificationsRequest, TestNotificationsRequest,
};
use runtime::watch;
use serde::{Deserialize, Serialize};
use types::alarm::Severity;

use self::delivery::{Message, Receiver};
use crate::outbound::Outbound;

const NO_RECEIVERS: &str = "There is no receiver under 'system notifications'.";

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct State {
    announced: Announced,
    /// The undelivered messages, oldest first, each with the receivers that lack it.
    queue: VecDeque<(Message, BTreeSet<String>)>,
    outcomes: BTreeMap<String, Outcome>,
    /// The number of messages that have left a full queue.
    discarded: u64,
    last_sign_of_life_unix_ms: Option<u64>,
}

/// The results of the deliveries to one receiver.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
struct Outcome {
    success_unix_ms: Option<u64>,
    error: Option<String>,
}

#[derive(Clone)]
pub struct Notifications {
    network: Outbound,
    state: SharedState<Self>,
}

impl Shared for Notifications {
    type Value = State;

    const CALL_NUMBER: u8 = 23;
    const FILE: &'static str = "notifications.json";
    const ACTOR_NAME: &'static str = "notification replication";
    const METRIC_LABEL: &'static str = "notifications";
}

impl Notifications {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        network: Outbound,
        alarms: watch::Receiver<Vec<ObservedAlarm>>,
    ) -> Self {
        let state = SharedState::start(setup);
        let feature = Self { network, state };
        setup.spawn(
            "notifications",
            actor::Notifier::new(feature.clone(), alarms),
        );
        feature
    }

    fn settings(&self) -> Option<config::valid::Notifications> {
        let node = &self.network.node;
        node.valid_config()
            .router(&node.identity.router)?
            .notifications
            .clone()
    }

    fn receivers(&self) -> BTreeMap<String, Receiver> {
        self.settings().map_or_default(Receiver::all)
    }
}

impl Feature for Notifications {
    fn alarms(&self) -> Vec<Alarm> {
        let alarm = |(name, outcome): (&String, &Outcome)| {
            Some(Alarm {
                kind: AlarmKind::NotificationFailed,
                subject: name.clone(),
                message: format!("{name}: {}", outcome.error.as_ref()?),
            })
        };
        self.state
            .get()
            .value
            .outcomes
            .iter()
            .filter_map(alarm)
            .collect()
    }
}

impl Handler<ShowNotificationsRequest> for Notifications {
    async fn handle(
        &self,
        _: ShowNotificationsRequest,
        _: &CallContext,
    ) -> Result<RemoteServersReply, ApiError> {
        let state = &self.state.get().value;
        let row = |name: String| {
            let outcome = state.outcomes.get(&name).cloned().unwrap_or_default();
            let queued = state.queue.iter().filter(|it| it.1.contains(&name)).count();
            let word = match (&outcome.error, queued) {
                (Some(_), _) => "failed",
                (None, 0) => "ok",
                (None, _) => "pending",
            };
            RemoteServer {
                name,
                state: word.to_owned(),
                last_success_unix_ms: outcome.success_unix_ms,
                detail: format!("{queued} queued"),
                error: outcome.error,
            }
        };
        let servers: Vec<_> = self.receivers().into_keys().map(row).collect();
        let mut notes: Vec<_> = state
            .announced
            .open_incidents()
            .map(|it| format!("Reported, and not cleared: {it}"))
            .collect();
        notes.extend(servers.is_empty().then(|| NO_RECEIVERS.to_owned()));
        notes.extend((state.discarded > 0).then(|| {
            format!(
                "Messages discarded from the full queue: {}",
                state.discarded
            )
        }));
        Ok(RemoteServersReply {
            servers,
            notes,
            ..RemoteServersReply::default()
        })
    }
}

impl Handler<TestNotificationsRequest> for Notifications {
    async fn handle(
        &self,
        request: TestNotificationsRequest,
        _: &CallContext,
    ) -> Result<RemoteServersReply, ApiError> {
        let mut receivers = self.receivers();
        if let Some(wanted) = &request.receiver {
            receivers.retain(|name, _| name == wanted || name.split(' ').nth(1) == Some(wanted));
        }
        if receivers.is_empty() {
            return Err(refused(if request.receiver.is_some() {
                "there is no such receiver; see 'tandem show notifications'"
            } else {
                "no receiver is configured under 'system notifications'"
            }));
        }
        let (node, text) = (
            &self.network.node,
            request.text.as_deref().unwrap_or("this is a test"),
        );
        let message = &Message::new(node, vec![Notice::new("test", Severity::Info, text)]);
        let tests = receivers.into_iter().map(|(name, receiver)| async move {
            let error = receiver.deliver(&self.network, message).await.err();
            RemoteServer {
                name,
                state: if error.is_some() { "failed" } else { "ok" }.to_owned(),
                last_success_unix_ms: error.is_none().then(|| node.clock.unix_millis()),
                detail: String::new(),
                error,
            }
        });
        Ok(RemoteServersReply {
            servers: futures::future::join_all(tests).await,
            ..RemoteServersReply::default()
        })
    }
}
