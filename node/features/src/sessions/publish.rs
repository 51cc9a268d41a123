//! Publishes the data plane's session and neighbour changes to the state group.
//!
//! This never delays a packet: the data plane offers events to a bounded mailbox and merges those that do not
//! fit, and publishing does not wait for a quorum.

use std::time::Duration;

use forwarding::Event;
use raft::{Cluster, Health};
use raft_state::{PackedChange, PackedChanges};
use runtime::{Actor, Clock, Mailbox, MailboxSender, actor};
use types::{Epoch, Instant, NeighborRecord, SessionId};

use super::latency::{self, TraceEvent};

/// Capacity of the data plane's event queue, in batches. When it is full, the data plane merges changes by session.
pub const EVENT_QUEUE_CAPACITY: usize = 256;
/// Publishing pauses while the state group's pending queue is this full, in percent, well before changes would be
/// refused. The data plane meanwhile merges changes by session.
const PAUSE_AT_QUEUE_FILL_PERCENT: usize = 75;
/// How often the pending queue is polled while publishing is paused.
const BACKPRESSURE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The actor that publishes the data plane's session and neighbour changes to the state group.
pub(super) struct SessionPublisher {
    pub data_plane_events: Mailbox<Event>,
    pub cluster: Cluster,
    pub clock: Clock,
    /// The channel of each redundancy group, in group order, for the epoch and time of the first packet forwarded after
    /// a takeover.
    pub first_forward_time_senders: Vec<MailboxSender<(Epoch, Instant)>>,
    pub(crate) latency_trace_events: MailboxSender<TraceEvent>,
    pub(crate) next_latency_sample_at: Instant,
    /// Whether the last publish was refused, so that only the first refusal is logged.
    pub(crate) was_last_publish_refused: bool,
    /// When to check the pending queue again; `None` unless publishing is paused.
    pub(crate) paused_until: Option<Instant>,
}

/// The number of uncommitted session changes at which publishing pauses.
pub(crate) fn publish_high_water_mark(cluster: &Cluster) -> usize {
    cluster.state.queue_capacity() * PAUSE_AT_QUEUE_FILL_PERCENT / 100
}

impl Actor for SessionPublisher {
    type Message = Event;

    async fn receive(&mut self) -> Option<Event> {
        if self.paused_until.is_some() {
            std::future::pending::<()>().await;
        }
        self.data_plane_events.next().await
    }

    fn deadline(&self) -> Option<Instant> {
        self.paused_until
    }

    async fn handle(&mut self, event: actor::Event<Event>, now: Instant) {
        if let actor::Event::Message(event) = event {
            self.handle_data_plane_event(event).await;
        }
        let is_full = self.cluster.state.queued_change_count()
            >= publish_high_water_mark(&self.cluster)
            && self.is_state_group_running();
        self.paused_until = is_full.then(|| now + BACKPRESSURE_POLL_INTERVAL);
    }
}

impl SessionPublisher {
    async fn handle_data_plane_event(&mut self, event: Event) {
        match event {
            Event::Sessions(changes) => self.publish(changes, Vec::new()),
            Event::Neighbors(records) => self.publish(PackedChanges::default(), records),
            Event::FirstPacket { group, epoch, at } => {
                if let Some(timeline) = self
                    .first_forward_time_senders
                    .get(usize::from(group.ordinal()))
                {
                    let _closed_at_shutdown = timeline.send((epoch, at)).await;
                }
            }
        }
    }

    /// Whether the state Raft group is still running, so that pending session changes can be committed.
    ///
    /// Once it has stopped, publishing no longer pauses: changes are refused and counted, so that other data plane
    /// events are still handled.
    fn is_state_group_running(&self) -> bool {
        !matches!(self.cluster.state.status().health, Health::Stopped(_))
    }

    fn publish(&mut self, sessions: PackedChanges, neighbors: Vec<NeighborRecord>) {
        let followed = self.start_latency_trace(&sessions);
        let published = self
            .cluster
            .state
            .queue_for_replication(sessions, neighbors);
        let refused_before =
            core::mem::replace(&mut self.was_last_publish_refused, published.is_err());
        if let Err(refused) = published {
            if !refused_before {
                tracing::warn!(%refused, "the state group is refusing session changes");
            }
            // The traced change may be among the refused ones. If the queue is full, the trace times out later.
            let _full =
                followed.map(|id| self.latency_trace_events.try_send(TraceEvent::Refused(id)));
        }
    }

    /// Starts measuring the replication latency of the first change in `sessions`, if a sample is due. Returns its
    /// session ID.
    fn start_latency_trace(&mut self, sessions: &PackedChanges) -> Option<SessionId> {
        let now = self.clock.now();
        // Do not trace offers: one that was already accepted is never committed.
        let is_due = |change: &PackedChange<'_>| {
            now >= self.next_latency_sample_at
                && change.epoch_and_version().0 != Epoch::GROUP_TRANSFER_OFFER
        };
        let change = sessions.iter().next().filter(is_due)?;
        self.next_latency_sample_at = now + latency::MIN_TRACE_SAMPLE_INTERVAL;
        let (id, rank) = (change.id(), change.epoch_and_version());
        let published = TraceEvent::Published { id, rank, at: now };
        self.latency_trace_events
            .try_send(published)
            .is_ok()
            .then_some(id)
    }
}
