//! The task that keeps the failover timelines. The takeover task starts each one, and the session publisher
//! adds its first forwarded packet.

use ha::{Departure, Failover, Timeline};
use runtime::{Mailbox, watch};
use types::{Epoch, Instant};

/// Capacity of the timeline's event queue. Senders wait when it is full, because a lost event would falsify the
/// timeline.
pub(crate) const EVENT_QUEUE_CAPACITY: usize = 64;

/// An update to the failover timeline.
#[derive(Clone, Debug)]
pub(crate) enum TimelineEvent {
    /// This node became active.
    TookOver(Failover),
    /// This node left the active role.
    Left(Departure),
    /// The first packet of an epoch was forwarded.
    FirstPacket {
        /// The epoch in which the packet was forwarded.
        epoch: Epoch,
        /// When the packet was forwarded.
        at: Instant,
    },
}

/// Updates the timelines until all senders are dropped.
pub(crate) async fn run(mut events: Mailbox<TimelineEvent>, timelines: watch::Sender<Timeline>) {
    while let Some(event) = events.next().await {
        timelines.send_modify(|timeline| match event {
            TimelineEvent::TookOver(failover) => timeline.record_takeover(failover),
            TimelineEvent::Left(departure) => timeline.record_departure(departure),
            TimelineEvent::FirstPacket { epoch, at } => timeline.first_packet(epoch, at),
        });
    }
}
