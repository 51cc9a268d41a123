//! Feeds the hub with new event log entries and with both nodes' state for the subscribed channels.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use recovery::{Channel, Cursor, Entry, Event, Row, SubscribedChannels};
use runtime::watch;

use super::snapshots::SnapshotSource;
use crate::web::context::ServerContext;

/// Interval in milliseconds for polling channel state. Metrics are read on every fifth poll.
const CHANNEL_POLL_INTERVAL_MS: u64 = 1_000;
/// The minimum pause between two rankings of the busiest sessions: as a duration, and as a multiple of the last
/// ranking's duration. Each ranking makes the processors scan their tables.
const RANKING_MIN_PAUSE_AND_RUNTIME_FACTOR: (Duration, u32) = (Duration::from_secs(5), 50);

type EventLogStream = BoxStream<'static, Vec<Entry>>;

pub(in crate::web) struct HubFeeder<'a> {
    context: &'a ServerContext,
    /// The position up to which the log has been passed to the hub.
    log_cursor: watch::Sender<Cursor>,
    /// The busiest sessions at the last ranking.
    top_sessions: watch::Sender<Vec<Row>>,
}

impl<'a> HubFeeder<'a> {
    /// Passes the existing log to the hub, so that clients do not receive old entries as new. Returns the rest of the
    /// stream for [`HubFeeder::run`].
    pub(in crate::web) async fn start(context: &'a ServerContext) -> (Self, EventLogStream) {
        let feeder = Self {
            context,
            log_cursor: watch::Sender::default(),
            top_sessions: watch::Sender::default(),
        };
        let mut log = context.node_services.event_log();
        let existing = log.next().await.unwrap_or_default();
        feeder.send_log_entries_to_hub(existing).await;
        (feeder, log)
    }

    pub(in crate::web) async fn run(
        &self,
        log: EventLogStream,
        wanted: watch::Receiver<SubscribedChannels>,
    ) {
        tokio::join!(
            self.follow_event_log(log),
            self.poll_channels(wanted.clone()),
            self.poll_busiest_sessions(wanted)
        );
    }

    async fn follow_event_log(&self, mut log: EventLogStream) {
        while let Some(entries) = log.next().await {
            let mut types = entries.iter().flat_map(|entry| &entry.event_types);
            let has_alarms = types.any(|(channel, _)| *channel == Channel::Alarms);
            self.send_log_entries_to_hub(entries).await;
            // Refresh the alarm table at once, without waiting for the next poll.
            if has_alarms {
                self.refresh_channel(Channel::Alarms).await;
            }
        }
    }

    async fn poll_channels(&self, mut wanted: watch::Receiver<SubscribedChannels>) {
        let clock = self.context.clock;
        let mut last = clock.unix_millis() / CHANNEL_POLL_INTERVAL_MS;
        while wanted
            .wait_for(|it| !it.is_table_loaded_by_channel.is_empty())
            .await
            .is_ok()
        {
            let second = clock.unix_millis() / CHANNEL_POLL_INTERVAL_MS;
            let is_due = |(channel, is_known): &(Channel, bool)| {
                let every = if *channel == Channel::Metrics { 5 } else { 1 };
                !is_known || second / every != last / every
            };
            let channels = wanted
                .get_and_mark_seen()
                .is_table_loaded_by_channel
                .clone();
            let due = channels.into_iter().filter(is_due);
            join_all(due.map(|(channel, _)| self.refresh_channel(channel))).await;
            last = second;
            let rest = Duration::from_millis(
                CHANNEL_POLL_INTERVAL_MS - clock.unix_millis() % CHANNEL_POLL_INTERVAL_MS,
            );
            let _timed_out = tokio::time::timeout(rest, wanted.changed()).await;
        }
    }

    async fn poll_busiest_sessions(&self, mut wanted: watch::Receiver<SubscribedChannels>) {
        let clock = self.context.clock;
        while wanted.wait_for(|it| it.needs_top_sessions).await.is_ok() {
            let started = clock.now();
            self.top_sessions
                .send(SnapshotSource(self.context).top_session_rows().await);
            let (minimum, factor) = RANKING_MIN_PAUSE_AND_RUNTIME_FACTOR;
            let pause = minimum.max((clock.now() - started).saturating_mul(factor));
            tokio::time::sleep(pause).await;
            if !wanted.get().needs_top_sessions {
                self.top_sessions.send(Vec::new());
            }
        }
    }

    async fn send_log_entries_to_hub(&self, entries: Vec<Entry>) {
        let mut logged = self.log_cursor.cloned();
        for entry in &entries {
            logged.advance(&entry.position);
        }
        self.context
            .send_event_to_hub(Event::LogAppended(entries))
            .await;
        self.log_cursor.send(logged);
    }

    /// Reads the state of `channel` and passes it to the hub. The state reflects every entry logged before the read
    /// starts.
    async fn refresh_channel(&self, channel: Channel) {
        let as_of = self.log_cursor.cloned();
        if let Some(mut rows) = SnapshotSource(self.context).channel_rows(channel).await {
            if channel == Channel::Sessions {
                rows.extend_from_slice(&self.top_sessions.get());
            }
            let event = Event::ChannelState(channel, rows, as_of);
            self.context.send_event_to_hub(event).await;
        }
    }
}
