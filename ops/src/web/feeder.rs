//! Feeds the hub: the cluster's log as it grows, and the state of the channels that somebody wants, of both nodes.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use recovery::{Channel, Entry, Event};
use tokio::sync::watch;

use super::Context;
use super::driver::{Post, Wanted};
use super::looker::Looker;

/// Between two looks; at metrics, each fifth.
const LOOK_MS: u64 = 1_000;

type Log = BoxStream<'static, Vec<Entry>>;

/// Gives the hub the log as it is, so that no client takes the past for news; the rest of it is for [`run`].
pub(super) async fn begin(context: &Context) -> Log {
    let mut log = context.port.log();
    let past = log.next().await.unwrap_or_default();
    let _or_gone = context.driver.send(Post::Event(Event::Logged(past))).await;
    log
}

pub(super) async fn run(context: &Context, log: Log, wanted: watch::Receiver<Wanted>) {
    tokio::join!(follow_log(context, log), follow_states(context, wanted));
}

async fn follow_log(context: &Context, mut log: Log) {
    while let Some(entries) = log.next().await {
        // Alarms are not to wait for the next look.
        if entries
            .iter()
            .flat_map(|entry| &entry.types)
            .any(|(channel, _)| *channel == Channel::Alarms)
        {
            look(context, Channel::Alarms).await;
        }
        let _or_gone = context
            .driver
            .send(Post::Event(Event::Logged(entries)))
            .await;
    }
}

async fn follow_states(context: &Context, mut wanted: watch::Receiver<Wanted>) {
    let mut last = context.clock.unix_millis() / LOOK_MS;
    loop {
        let rest = Duration::from_millis(LOOK_MS - context.clock.unix_millis() % LOOK_MS);
        let _or_time = tokio::time::timeout(rest, wanted.changed()).await;
        let second = context.clock.unix_millis() / LOOK_MS;
        let is_due = |(channel, is_known): &&(Channel, bool)| {
            !is_known
                || if *channel == Channel::Metrics {
                    second / 5 != last / 5
                } else {
                    second != last
                }
        };
        let due: Vec<_> = wanted
            .borrow_and_update()
            .iter()
            .filter(is_due)
            .map(|(channel, _)| *channel)
            .collect();
        last = second;
        join_all(due.into_iter().map(|channel| look(context, channel))).await;
    }
}

async fn look(context: &Context, channel: Channel) {
    let rows = Looker(context).rows(channel).await;
    if let Some(rows) = rows {
        let _or_gone = context
            .driver
            .send(Post::Event(Event::Looked(channel, rows)))
            .await;
    }
}
