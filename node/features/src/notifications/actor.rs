//! Queues the notifications, and delivers them to each receiver in order.

use std::collections::BTreeMap;
use std::task::Poll;
use std::time::Duration;

use alarms::{IncidentTracker, Notice, ObservedAlarm};
use context::format::millis;
use context::inputs::WatchedInputs;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::Instant;
use types::alarm::Severity;

use super::delivery::{Message, Receiver};
use super::observe::{is_sender, observe};
use super::{Notifications, State};

const MAX_QUEUED_MESSAGES: usize = 100;
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node that starts as the sender has alarms that end by themselves, and has not yet found the lasting ones.
const STARTUP_SILENCE: Duration = Duration::from_secs(20);

/// The ID of a message, and the result of its delivery.
type Delivered = (String, Result<(), String>);

/// This node's deliveries to one receiver.
struct Channel {
    receiver: Receiver,
    running: Option<BoxFuture<'static, Delivered>>,
    next_at: Instant,
    retry_delay: Duration,
}

pub(super) struct Notifier {
    feature: Notifications,
    alarms: watch::Receiver<Vec<ObservedAlarm>>,
    inputs: WatchedInputs,
    tracker: IncidentTracker,
    channels: BTreeMap<String, Channel>,
    silent_until: Instant,
    wake_at: Option<Instant>,
}

impl Actor for Notifier {
    /// A receiver and the result of a delivery to it, or `None` after a change of an input.
    type Message = Option<(String, Delivered)>;

    async fn receive(&mut self) -> Option<Self::Message> {
        let delivered = std::future::poll_fn(|context| {
            let channels = self.channels.iter_mut();
            let mut polls = channels.filter_map(|(name, it)| {
                Some(
                    it.running
                        .as_mut()?
                        .poll_unpin(context)
                        .map(|it| (name.clone(), it)),
                )
            });
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        // Cancel safe: the deliveries stay in `self`.
        Some(tokio::select! {
            delivered = delivered => Some(delivered),
            _ = self.inputs.changed() => None,
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.wake_at
    }

    async fn handle(&mut self, event: Event<Self::Message>, now: Instant) {
        if let Event::Message(Some((name, delivered))) = event {
            self.record(name, delivered, now);
        }
        let node = self.feature.network.node.clone();
        let (settings, is_sender) = (self.feature.settings(), is_sender(&node));
        self.wake_at = settings
            .is_some()
            .then(|| node.clock.next_tick(CHECK_INTERVAL));
        if !is_sender
            && node.roles.first_group_status().is_some_and(|it| {
                it.peer
                    .is_some_and(|it| it.state == types::PeerState::Active)
            })
        {
            self.silent_until = now;
        }
        let Some(settings) = settings.filter(|_| is_sender) else {
            (self.tracker, self.channels) = Default::default();
            if is_sender {
                self.feature.state.update(|state| *state = State::default());
            }
            return;
        };
        let receivers = Receiver::all(settings.clone());
        let seen = observe(&node, &self.alarms.get(), settings.minimum_severity);
        self.feature.state.update(|state| {
            state
                .outcomes
                .retain(|name, _| receivers.contains_key(name));
            let mut notices = Vec::new();
            // A single node that has just started is a backup, although no other router may be active.
            if now >= self.silent_until || node.roles.is_active_for_first_group() {
                state.announced.remember_first_active(&seen);
            }
            if now >= self.silent_until {
                notices = self.tracker.update(&mut state.announced, &seen, now);
            }
            let alive = sign_of_life(state, settings.sign_of_life, node.clock.unix_millis());
            for notices in [notices, Vec::from_iter(alive)]
                .into_iter()
                .filter(|it| !it.is_empty())
            {
                state.queue.push_back((
                    Message::new(&node, notices),
                    receivers.keys().cloned().collect(),
                ));
            }
            state.queue.retain_mut(|(_, lacking)| {
                lacking.retain(|it| receivers.contains_key(it));
                !lacking.is_empty()
            });
            while state.queue.len() > MAX_QUEUED_MESSAGES {
                state.queue.pop_front();
                state.discarded += 1;
            }
        });
        self.wake_at = self.wake_at.into_iter().chain(self.tracker.due_at()).min();
        self.start_deliveries(receivers, now);
    }
}

impl Notifier {
    pub(super) fn new(feature: Notifications, alarms: watch::Receiver<Vec<ObservedAlarm>>) -> Self {
        let node = &feature.network.node;
        Self {
            inputs: WatchedInputs::default()
                .with(node.running_config.clone())
                .with(node.roles.subscribe_to_changes()),
            silent_until: node.clock.now() + STARTUP_SILENCE,
            feature,
            alarms,
            tracker: IncidentTracker::default(),
            channels: BTreeMap::new(),
            wake_at: None,
        }
    }

    fn start_deliveries(&mut self, receivers: BTreeMap<String, Receiver>, now: Instant) {
        self.channels
            .retain(|name, it| receivers.get(name) == Some(&it.receiver));
        let state = self.feature.state.get();
        for (name, receiver) in receivers {
            let Some((message, _)) = state.value.queue.iter().find(|it| it.1.contains(&name))
            else {
                continue;
            };
            let channel = self.channels.entry(name).or_insert_with(|| Channel {
                receiver: receiver.clone(),
                running: None,
                next_at: now,
                retry_delay: Duration::ZERO,
            });
            if channel.running.is_none() && now >= channel.next_at {
                let (network, message) = (self.feature.network.clone(), message.clone());
                channel.running = Some(Box::pin(async move {
                    let result = receiver.deliver(&network, &message).await;
                    (message.id, result)
                }));
            }
        }
    }

    fn record(&mut self, name: String, (id, result): Delivered, now: Instant) {
        if let Err(error) = &result {
            tracing::warn!(receiver = name, error, "cannot deliver a notification");
            if let Some(channel) = self.channels.get_mut(&name) {
                channel.retry_delay =
                    (channel.retry_delay * 2).clamp(RETRY_DELAYS.0, RETRY_DELAYS.1);
                (channel.running, channel.next_at) = (None, now + channel.retry_delay);
            }
        } else {
            self.channels.remove(&name);
        }
        let unix_ms = self.feature.network.node.clock.unix_millis();
        self.feature.state.update(|state| {
            for (_, lacking) in state
                .queue
                .iter_mut()
                .filter(|it| result.is_ok() && it.0.id == id)
            {
                lacking.remove(&name);
            }
            let outcome = state.outcomes.entry(name).or_default();
            outcome.success_unix_ms = result
                .is_ok()
                .then_some(unix_ms)
                .or(outcome.success_unix_ms);
            outcome.error = result.err();
        });
    }
}

/// The notice that is due after `interval`. The first one comes a whole interval after the setting.
fn sign_of_life(state: &mut State, interval: Option<Duration>, unix_ms: u64) -> Option<Notice> {
    let Some(interval) = interval else {
        state.last_sign_of_life_unix_ms = None;
        return None;
    };
    let last = state.last_sign_of_life_unix_ms.get_or_insert(unix_ms);
    if unix_ms.abs_diff(*last) < millis(interval) {
        return None;
    }
    *last = unix_ms;
    let open: Vec<_> = state.announced.open_incidents().collect();
    let text = if open.is_empty() {
        "the router runs, and has no reported alarm".to_owned()
    } else {
        format!("the router runs; not cleared: {}", open.join("; "))
    };
    Some(Notice::new("sign-of-life", Severity::Info, &text))
}
