//! Runs jobs on the active node until each has reached its goal: an upload, a DNS update or an order of a certificate.
//!
//! Both nodes keep the results, so a takeover repeats only what was not finished.

use std::collections::BTreeMap;
use std::time::Duration;

use alarms::AlarmKind;
use anyhow::{Context as _, Result};
use context::inputs::WatchedInputs;
use context::shared_state::{Shared, SharedState};
use context::{Alarm, NodeContext, Setup};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use proto::ops::RemoteServer;
use remote::RetryAfter;
use runtime::actor::{Actor, Event};
use serde::{Deserialize, Serialize};
use types::Instant;

/// Combines the changes of one commit or reconnection, and lets a former active node's last results arrive.
const START_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_mins(5));
/// Repeats are due at a date, and the clock can be set meanwhile.
const DATE_CHECK_INTERVAL: Duration = Duration::from_mins(10);

pub type Records = BTreeMap<String, Record>;

/// What both nodes know of one job.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Record {
    /// The goal that was reached; `None` from the start of an attempt until it succeeds.
    goal: Option<String>,
    success_unix_ms: Option<u64>,
    repeat_unix_ms: Option<u64>,
    detail: String,
    error: Option<String>,
    /// What the job keeps between its runs.
    pub(crate) kept: BTreeMap<String, String>,
}

pub(crate) struct Job {
    /// A digest of what the job must achieve; `None` while it has nothing to do.
    pub(crate) goal: Option<String>,
    /// A digest of its settings. A change ends a running attempt, and any pause.
    pub(crate) settings: String,
    pub(crate) run: BoxFuture<'static, Result<Success>>,
}

pub(crate) struct Success {
    pub(crate) detail: String,
    pub(crate) repeat_unix_ms: Option<u64>,
}

/// A feature that consists of jobs.
pub(crate) trait JobSource: Shared<Value = Records> + Clone {
    const RUNNER_NAME: &'static str;
    const ALARM: AlarmKind;
    const TIME_LIMIT: Duration;

    /// The configured jobs by name.
    fn jobs(&self) -> BTreeMap<String, Job>;
    fn records(&self) -> &SharedState<Self>;

    fn rows(&self) -> Vec<RemoteServer> {
        let records = self.records().get();
        let row = |(name, job): (String, Job)| {
            let record = records.value.get(&name).cloned().unwrap_or_default();
            let state = match (&record.error, &record.goal) {
                (Some(_), _) => "failed",
                (None, Some(_)) if job.goal.is_some() => "ok",
                (None, _) => "pending",
            };
            RemoteServer {
                name,
                state: state.to_owned(),
                last_success_unix_ms: record.success_unix_ms,
                detail: record.detail,
                error: record.error,
            }
        };
        self.jobs().into_iter().map(row).collect()
    }

    fn failure_alarms(&self) -> Vec<Alarm> {
        let alarm = |(name, record): (&String, &Record)| {
            Some(Alarm {
                kind: Self::ALARM,
                subject: name.clone(),
                message: format!("{name}: {}", record.error.as_ref()?),
            })
        };
        self.records()
            .get()
            .value
            .iter()
            .filter_map(alarm)
            .collect()
    }
}

/// A digest of `value`. `Debug` omits secrets, so callers add their text.
pub(crate) fn digest(value: impl std::fmt::Debug) -> String {
    identity::fingerprint(format!("{value:?}").as_bytes()).to_string()
}

/// Starts the runner. `inputs` are those of the goals, besides the configuration and the roles.
pub(crate) fn start<S: JobSource>(setup: &mut Setup<'_>, source: &S, inputs: WatchedInputs) {
    let node = setup.node.clone();
    let runner = Runner {
        inputs: inputs
            .with(node.roles.subscribe_to_changes())
            .with(source.records().watch()),
        source: source.clone(),
        node,
        attempts: BTreeMap::new(),
        has_jobs: false,
        wake_at: None,
    };
    setup.spawn(S::RUNNER_NAME, runner);
}

/// This node's attempts at one job that has not reached its goal.
struct Attempts {
    settings: String,
    /// The goal of the last attempt.
    goal: String,
    running: Option<BoxFuture<'static, Result<Success>>>,
    next_at: Instant,
    retry_delay: Duration,
    /// Whether the server has demanded the present pause, so that a new goal does not end it.
    must_wait: bool,
}

struct Runner<S> {
    node: NodeContext,
    source: S,
    inputs: WatchedInputs,
    attempts: BTreeMap<String, Attempts>,
    has_jobs: bool,
    wake_at: Option<Instant>,
}

impl<S: JobSource> Actor for Runner<S> {
    /// The name and the result of a finished attempt, or `None` after a change of an input.
    type Message = Option<(String, Result<Success>)>;

    async fn receive(&mut self) -> Option<Self::Message> {
        let finished = std::future::poll_fn(|context| {
            let mut all = self.attempts.iter_mut();
            let mut polls = all.by_ref().filter_map(|(name, it)| {
                Some(
                    it.running
                        .as_mut()?
                        .poll_unpin(context)
                        .map(|result| (name.clone(), result)),
                )
            });
            polls
                .find(std::task::Poll::is_ready)
                .unwrap_or(std::task::Poll::Pending)
        });
        // Cancel safe: the attempts stay in `self`.
        Some(tokio::select! {
            finished = finished => Some(finished),
            _ = self.inputs.changed(), if self.has_jobs => None,
            Ok(()) = self.node.running_config.changed() => None,
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.wake_at
    }

    async fn handle(&mut self, event: Event<Self::Message>, now: Instant) {
        if let Event::Message(Some((name, result))) = event {
            self.finish(name, result, now);
        }
        let jobs = self.source.jobs();
        self.wake_at = None;
        self.has_jobs = !jobs.is_empty() || !self.source.records().get().value.is_empty();
        if !self.node.roles.is_active_for_first_group() {
            return self.attempts.clear();
        }
        self.attempts.retain(|name, it| {
            jobs.get(name)
                .is_some_and(|job| job.settings == it.settings)
        });
        self.source
            .records()
            .update(|all| all.retain(|name, _| jobs.contains_key(name)));
        self.wake_at = jobs
            .into_iter()
            .filter_map(|(name, job)| self.advance(name, job, now))
            .min();
    }
}

impl<S: JobSource> Runner<S> {
    /// Starts an attempt if one is due. Returns when to look at the job again.
    fn advance(&mut self, name: String, job: Job, now: Instant) -> Option<Instant> {
        let (goal, records) = (job.goal?, self.source.records());
        let copy = records.get();
        if let Some(record) = copy
            .value
            .get(&name)
            .filter(|it| it.goal.as_ref() == Some(&goal))
        {
            let remaining_ms = record
                .repeat_unix_ms
                .map(|it| it.saturating_sub(self.node.clock.unix_millis()));
            if remaining_ms != Some(0) {
                self.attempts.remove(&name);
                return Some(now + Duration::from_millis(remaining_ms?).min(DATE_CHECK_INTERVAL));
            }
        }
        let attempts = self
            .attempts
            .entry(name.clone())
            .or_insert_with(|| Attempts {
                settings: job.settings,
                goal: goal.clone(),
                running: None,
                next_at: now + START_DELAY,
                retry_delay: Duration::ZERO,
                must_wait: false,
            });
        if attempts.running.is_some() {
            return None;
        }
        if attempts.goal != goal && !attempts.must_wait {
            attempts.next_at = attempts.next_at.min(now + START_DELAY);
            attempts.retry_delay = Duration::ZERO;
        }
        attempts.goal = goal;
        if now < attempts.next_at {
            return Some(attempts.next_at);
        }
        // An interrupted attempt may have undone the former goal.
        records.update(|all| all.entry(name).or_default().goal = None);
        let limited = tokio::time::timeout(S::TIME_LIMIT, job.run);
        let limited = limited.map(|it| {
            it.ok()
                .with_context(|| format!("not finished within {:?}", S::TIME_LIMIT))?
        });
        attempts.running = Some(limited.boxed());
        None
    }

    fn finish(&mut self, name: String, result: Result<Success>, now: Instant) {
        let Some(mut attempts) = self.attempts.remove(&name) else {
            return;
        };
        match result {
            Ok(success) => self.source.records().update(|all| {
                tracing::info!(job = name, detail = success.detail, "done");
                let record = all.entry(name).or_default();
                (record.goal, record.error) = (Some(attempts.goal), None);
                (record.detail, record.repeat_unix_ms) = (success.detail, success.repeat_unix_ms);
                record.success_unix_ms = Some(self.node.clock.unix_millis());
            }),
            Err(error) => {
                let pause = error.downcast_ref::<RetryAfter>().map(|it| it.0);
                attempts.retry_delay =
                    (attempts.retry_delay * 2).clamp(RETRY_DELAYS.0, RETRY_DELAYS.1);
                attempts.next_at = now + pause.unwrap_or(attempts.retry_delay);
                (attempts.running, attempts.must_wait) = (None, pause.is_some());
                self.attempts.insert(name.clone(), attempts);
                let error = remote::describe(&error);
                tracing::warn!(job = name, error, "failed");
                self.source
                    .records()
                    .update(|all| all.entry(name).or_default().error = Some(error));
            }
        }
    }
}
