//! Feeds the hub with new event log entries and with both nodes' state for the subscribed channels.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use recovery::{Channel, Cursor, Entry, Event, Row, Wanted};
use tokio::sync::watch;

use super::snapshots::SnapshotSource;
use crate::web::context::{Context, DriverMessage};

/// Between two looks; at metrics, each fifth.
const POLL_MS: u64 = 1_000;
/// Between two rankings of the sessions; or so many times what the last one took. For each the processors walk their tables.
const RANKING: (Duration, u32) = (Duration::from_secs(5), 50);

type Log = BoxStream<'static, Vec<Entry>>;

pub(in crate::web) struct Feeder<'a> {
    context: &'a Context,
    /// How far the hub has been given the log.
    logged: watch::Sender<Cursor>,
    /// The busiest sessions at the last ranking.
    top: watch::Sender<Vec<Row>>,
}

impl<'a> Feeder<'a> {
    /// Gives the hub the log as it is, so that no client takes the past for news; the rest of it is for [`Feeder::run`].
    pub(in crate::web) async fn begin(context: &'a Context) -> (Self, Log) {
        let feeder = Self {
            context,
            logged: watch::Sender::default(),
            top: watch::Sender::default(),
        };
        let mut log = context.port.log();
        feeder.log(log.next().await.unwrap_or_default()).await;
        (feeder, log)
    }

    pub(in crate::web) async fn run(&self, log: Log, wanted: watch::Receiver<Wanted>) {
        tokio::join!(
            self.follow_log(log),
            self.follow_states(wanted.clone()),
            self.rank(wanted)
        );
    }

    async fn follow_log(&self, mut log: Log) {
        while let Some(entries) = log.next().await {
            let mut types = entries.iter().flat_map(|entry| &entry.types);
            let has_alarms = types.any(|(channel, _)| *channel == Channel::Alarms);
            self.log(entries).await;
            // Alarms are not to wait for the next look.
            if has_alarms {
                self.look(Channel::Alarms).await;
            }
        }
    }

    async fn follow_states(&self, mut wanted: watch::Receiver<Wanted>) {
        let clock = self.context.clock;
        let mut last = clock.unix_millis() / POLL_MS;
        loop {
            let rest = Duration::from_millis(POLL_MS - clock.unix_millis() % POLL_MS);
            let _or_time = tokio::time::timeout(rest, wanted.changed()).await;
            let second = clock.unix_millis() / POLL_MS;
            let is_due = |(channel, is_known): &(Channel, bool)| {
                let every = if *channel == Channel::Metrics { 5 } else { 1 };
                !is_known || second / every != last / every
            };
            let channels = wanted.borrow_and_update().channels.clone();
            let due = channels.into_iter().filter(is_due);
            join_all(due.map(|(channel, _)| self.look(channel))).await;
            last = second;
        }
    }

    async fn rank(&self, mut wanted: watch::Receiver<Wanted>) {
        let clock = self.context.clock;
        while wanted.wait_for(|it| it.has_top).await.is_ok() {
            let begun = clock.now();
            self.top
                .send_replace(SnapshotSource(self.context).top().await);
            tokio::time::sleep(
                RANKING
                    .0
                    .max((clock.now() - begun).saturating_mul(RANKING.1)),
            )
            .await;
            if !wanted.borrow().has_top {
                self.top.send_replace(Vec::new());
            }
        }
    }

    async fn log(&self, entries: Vec<Entry>) {
        let mut logged = self.logged.borrow().clone();
        for entry in &entries {
            logged.pass(&entry.position);
        }
        self.post(Event::Logged(entries)).await;
        self.logged.send_replace(logged);
    }

    /// What is in the log has happened before: so a look that begins now sees all of it.
    async fn look(&self, channel: Channel) {
        let as_of = self.logged.borrow().clone();
        if let Some(mut rows) = SnapshotSource(self.context).rows(channel).await {
            if channel == Channel::Sessions {
                rows.extend_from_slice(&self.top.borrow());
            }
            self.post(Event::Looked(channel, rows, as_of)).await;
        }
    }

    async fn post(&self, event: Event) {
        let _or_gone = self.context.driver.send(DriverMessage::Event(event)).await;
    }
}
