//! The task that keeps the failover timelines. The takeover task starts each one, and the session publisher
//! adds its first forwarded packet.

use ha::{Departure, Failover, Timeline};
use runtime::Mailbox;
use tokio::sync::watch;
use types::{Epoch, Instant};

/// Takeovers are rare and each is a few messages; losing one would be a wrong answer, so senders wait.
pub(crate) const BOUND: usize = 64;

/// An update to the failover timeline.
#[derive(Clone, Debug)]
pub(crate) enum TimelineEvent {
    /// This node took over.
    TookOver(Failover),
    /// This node has the role no more.
    Left(Departure),
    /// The first packet was forwarded under an epoch.
    FirstPacket {
        /// The epoch.
        epoch: Epoch,
        /// When.
        at: Instant,
    },
}

/// Updates the timelines until all senders are dropped.
pub(crate) async fn run(mut scenes: Mailbox<TimelineEvent>, timelines: watch::Sender<Timeline>) {
    while let Some(scene) = scenes.next().await {
        timelines.send_modify(|timeline| match scene {
            TimelineEvent::TookOver(film) => timeline.took_over(film),
            TimelineEvent::Left(departure) => timeline.left(departure),
            TimelineEvent::FirstPacket { epoch, at } => timeline.first_packet(epoch, at),
        });
    }
}
