//! Publishes the data plane's session and neighbour changes to the state group.
//!
//! This never delays a packet: the data plane offers events to a bounded mailbox and merges those that do not
//! fit, and publishing does not wait for a quorum.

use std::net::IpAddr;
use std::time::Duration;

use forwarding::Event;
use raft::{Cluster, Health};
use runtime::{Clock, Mailbox, Outlet};
use types::{Epoch, Instant, NeighborRecord, SessionChange, SessionId};

use super::latency;
use super::latency::Trace;
use crate::roles::history::timeline::TimelineEvent;

/// Batches of session changes under way; the data plane merges by session when it is full.
pub(crate) const BOUND: usize = 256;
/// While the cluster has this share of the changes waiting that it takes, no more are handed over: they
/// stay with the data plane, which merges them by session. Well below the bound at which publishing
/// refuses.
const HIGH_WATER_PERCENT: usize = 75;
/// Between two looks at what waits.
const RETRY: Duration = Duration::from_millis(10);

/// Publishes data-plane events to the cluster.
pub(crate) struct Publisher {
    pub(crate) events: Mailbox<Event>,
    pub(crate) cluster: Cluster,
    pub(crate) clock: Clock,
    /// One for each redundancy group, in their order.
    pub(crate) timelines: Vec<Outlet<TimelineEvent>>,
    /// Claims wait for a quorum, so they have an actor of their own.
    pub(crate) claims: Outlet<IpAddr>,
    /// Changes that are followed, to see how late they are.
    pub(crate) traces: Outlet<Trace>,
    pub(crate) next_trace: Instant,
    /// Whether the last changes found no room, which is told once.
    pub(crate) refuses: bool,
}

/// Changes that may wait for agreement before no more are handed over.
pub(crate) fn high_water(cluster: &Cluster) -> usize {
    cluster.state.capacity() * HIGH_WATER_PERCENT / 100
}

impl Publisher {
    /// Carries events over until the data plane ends.
    pub(crate) async fn run(mut self) {
        let high_water = high_water(&self.cluster);
        while let Some(event) = self.events.next().await {
            while self.cluster.state.pending() >= high_water && self.may_drain() {
                let next = Some(self.clock.now() + RETRY);
                self.clock.wait_until(next).await;
            }
            match event {
                Event::Sessions(changes) => self.publish(changes, Vec::new()),
                Event::Neighbors(records) => self.publish(Vec::new(), records),
                // The data plane says it once for each shortage, so the queue has room for all addresses.
                Event::NatBlocksLow { address } => {
                    if self.claims.offer(address).is_err() {
                        tracing::warn!(%address, "too many addresses wait for port blocks");
                    }
                }
                Event::FirstPacket { group, epoch, at } => {
                    if let Some(film) = self.timelines.get(usize::from(group.place()))
                        && film
                            .send(TimelineEvent::FirstPacket { epoch, at })
                            .await
                            .is_err()
                    {
                        tracing::error!("the failover timeline task has stopped");
                    }
                }
            }
        }
    }

    /// Whether what waits can still be agreed on. Once the group has stopped here, the rest is refused and counted, and
    /// whatever else the data plane says is heard.
    fn may_drain(&self) -> bool {
        !matches!(self.cluster.state.status().health, Health::Stopped(_))
    }

    fn publish(&mut self, sessions: Vec<SessionChange>, neighbors: Vec<NeighborRecord>) {
        let followed = self.follow(&sessions);
        let published = self.cluster.state.publish(sessions, neighbors);
        let refused_before = core::mem::replace(&mut self.refuses, published.is_err());
        if let Err(refused) = published {
            if !refused_before {
                tracing::warn!(%refused, "the state group is refusing session changes");
            }
            // Whether it is among those that were refused is not known. A full queue forgets it later.
            let _full = followed.map(|id| self.traces.offer(Trace::Refused(id)));
        }
    }

    /// Marks one of these changes, unless enough are marked.
    fn follow(&mut self, sessions: &[SessionChange]) -> Option<SessionId> {
        let now = self.clock.now();
        // An offer may have been taken already, and then it is not agreed on.
        let is_due =
            |change: &&SessionChange| now >= self.next_trace && change.rank().0 != Epoch::OFFER;
        let change = sessions.first().filter(is_due)?;
        self.next_trace = now + latency::SPACING;
        let (id, rank) = (change.id(), change.rank());
        let published = Trace::Published { id, rank, at: now };
        self.traces.offer(published).is_ok().then_some(id)
    }
}
