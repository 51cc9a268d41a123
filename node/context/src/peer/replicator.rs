//! Drives the replication of all state that is replicated outside Raft.
//!
//! A [`ReplicationStream`] defines one exchange with the peer, and leaves merging to the owner of the state. Its driver
//! decides when to exchange, and measures the lag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;
use runtime::actor::{Actor, Event};
use runtime::{Clock, Shutdown, Subsystem, watch};
use types::Instant;

use super::client::PeerClient;
use crate::identity::Peer;

/// The first delay before a failed replication exchange is retried. It doubles after each failure.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
pub(super) const DEFAULT_MIN_EXCHANGE_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ExchangeOutcome {
    Complete,
    /// The exchange succeeded, but more data remains to be replicated.
    Partial,
    Failed,
}

/// One kind of state that is replicated between the nodes outside Raft, such as DHCP leases.
pub trait ReplicationStream: Send + 'static {
    const ACTOR_NAME: &'static str;
    const METRIC_LABEL: &'static str;
    const MIN_EXCHANGE_INTERVAL: Duration = DEFAULT_MIN_EXCHANGE_INTERVAL;

    /// The time until the next exchange with the peer if nothing changes; `None` while there is nothing to replicate.
    fn refresh_interval(&self) -> Option<Duration>;

    /// Waits for a change that needs an exchange, or that enables or disables the stream. Cancel safe.
    fn changed(&mut self) -> impl Future<Output = Result<(), watch::Closed>> + Send;

    /// Sends one batch of state to the peer, or fetches one from it. Only a shutdown cancels the call.
    fn exchange(&mut self) -> impl Future<Output = ExchangeOutcome> + Send;

    /// Notifies the owner of the replicated state that the peer is unreachable or has left the cluster.
    fn peer_lost(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct StreamStatus {
    /// The time of the first change, failure or loss of the peer since the last complete exchange; `None` if the stream
    /// is up to date.
    behind_since: Option<Instant>,
    pub exchanges: u64,
    pub failures: u64,
}

impl StreamStatus {
    pub fn lag(&self, now: Instant) -> Duration {
        now.saturating_since(self.behind_since.unwrap_or(now))
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum PeerReachability {
    /// There is no peer: the router has a single node.
    Absent,
    Unreachable,
    /// The peer is reachable, with its incarnation: a number that changes whenever it restarts.
    Reachable(Option<Incarnation>),
}

/// Starts an actor for each replication stream, and reports the streams' lag and counters.
#[derive(Clone)]
pub struct Replicator {
    clock: Clock,
    peer: watch::Receiver<PeerReachability>,
    streams: watch::Sender<BTreeMap<&'static str, StreamStatus>>,
}

impl Replicator {
    pub fn start(client: PeerClient, clock: Clock, subsystem: &mut Subsystem) -> Self {
        let (state, peer) = watch::channel(peer_reachability(&client));
        let monitor = PeerMonitor {
            changes: client.cluster.control.status_changes(),
            known_peer: None,
            client,
            state,
        };
        subsystem.spawn_actor("peer monitor", clock, monitor);
        Self {
            clock,
            peer,
            streams: watch::Sender::default(),
        }
    }

    pub fn spawn_stream<S: ReplicationStream>(&self, stream: S, subsystem: &mut Subsystem) {
        let driver = StreamDriver {
            stream,
            replicator: self.clone(),
            shutdown: subsystem.shutdown(),
            status: StreamStatus::default(),
            next_exchange_at: None,
            not_before: Instant::START,
            retry_delay: MIN_RETRY_DELAY,
        };
        subsystem.spawn_actor(S::ACTOR_NAME, self.clock, driver);
    }

    /// The status of each stream that has something to replicate, by metric label.
    pub fn stream_statuses(&self) -> Arc<BTreeMap<&'static str, StreamStatus>> {
        self.streams.get()
    }
}

fn peer_reachability(client: &PeerClient) -> PeerReachability {
    let Some(peer) = client.site.peer() else {
        return PeerReachability::Absent;
    };
    if client.reachable_peer().is_none() {
        return PeerReachability::Unreachable;
    }
    let members = client.cluster.state.status().members;
    let member = members.iter().find(|it| it.id == peer.id);
    PeerReachability::Reachable(member.and_then(|it| it.incarnation))
}

/// The actor that publishes the peer's reachability to all replication streams.
struct PeerMonitor {
    client: PeerClient,
    known_peer: Option<Peer>,
    changes: watch::Receiver<()>,
    state: watch::Sender<PeerReachability>,
}

impl Actor for PeerMonitor {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        // Cancel safe: both branches only wait.
        tokio::select! {
            Ok(()) = self.changes.changed() => Some(()),
            () = self.client.site.wait_for_peer_change(self.known_peer.as_ref()) => Some(()),
        }
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        self.known_peer = self.client.site.peer();
        self.state.send_if_changed(peer_reachability(&self.client));
    }
}

enum StreamDriverEvent {
    StateChanged,
    PeerChanged,
}

struct StreamDriver<S> {
    stream: S,
    replicator: Replicator,
    shutdown: Shutdown,
    status: StreamStatus,
    next_exchange_at: Option<Instant>,
    /// The earliest time of the next exchange, after the minimum interval or the retry delay.
    not_before: Instant,
    retry_delay: Duration,
}

impl<S: ReplicationStream> Actor for StreamDriver<S> {
    type Message = StreamDriverEvent;

    async fn receive(&mut self) -> Option<StreamDriverEvent> {
        let has_peer = *self.replicator.peer.get() != PeerReachability::Absent;
        // Cancel safe: both branches only wait.
        tokio::select! {
            Ok(()) = self.stream.changed(), if has_peer => Some(StreamDriverEvent::StateChanged),
            Ok(()) = self.replicator.peer.changed() => Some(StreamDriverEvent::PeerChanged),
            else => std::future::pending().await,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_exchange_at
    }

    async fn handle(&mut self, event: Event<StreamDriverEvent>, now: Instant) {
        let peer = *self.replicator.peer.get();
        let is_reachable = matches!(peer, PeerReachability::Reachable(_));
        if matches!(event, Event::Message(StreamDriverEvent::PeerChanged)) {
            (self.not_before, self.retry_delay) = (now, MIN_RETRY_DELAY);
            if !is_reachable {
                self.stream.peer_lost().await;
            }
        }
        self.next_exchange_at = None;
        if peer == PeerReachability::Absent || self.stream.refresh_interval().is_none() {
            self.status.behind_since = None;
            let streams = &self.replicator.streams;
            streams.send_if_modified(|it| it.remove(S::METRIC_LABEL).is_some());
            return;
        }
        if !matches!(event, Event::Deadline) {
            self.status.behind_since.get_or_insert(now);
            self.publish_status();
        }
        if is_reachable && now < self.not_before {
            self.next_exchange_at = Some(self.not_before);
        } else if is_reachable {
            self.exchange(now).await;
        }
    }
}

impl<S: ReplicationStream> StreamDriver<S> {
    async fn exchange(&mut self, started: Instant) {
        // Cancel safe: the next process exchanges everything again.
        let outcome = tokio::select! {
            outcome = self.stream.exchange() => outcome,
            () = self.shutdown.requested() => return,
        };
        let now = self.replicator.clock.now();
        self.status.exchanges += 1;
        if outcome == ExchangeOutcome::Failed {
            self.status.failures += 1;
            self.not_before = now + self.retry_delay;
            self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
        } else {
            (self.not_before, self.retry_delay) = (now + S::MIN_EXCHANGE_INTERVAL, MIN_RETRY_DELAY);
        }
        if outcome == ExchangeOutcome::Complete {
            self.status.behind_since = None;
            self.next_exchange_at = self.stream.refresh_interval().map(|it| now + it);
        } else {
            self.status.behind_since.get_or_insert(started);
            self.next_exchange_at = Some(self.not_before);
        }
        self.publish_status();
    }

    fn publish_status(&self) {
        self.replicator.streams.send_modify(|streams| {
            streams.insert(S::METRIC_LABEL, self.status);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::ExchangeOutcome::{Complete, Failed, Partial};
    use super::*;

    const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
    const REACHABLE_PEER: PeerReachability = PeerReachability::Reachable(None);

    /// A test stream whose exchanges return the given outcomes and then `Complete`. An outcome of `None` blocks
    /// forever.
    struct ScriptedStream {
        clock: Clock,
        is_enabled: watch::Receiver<bool>,
        outcomes: std::vec::IntoIter<Option<ExchangeOutcome>>,
        log: watch::Sender<ExchangeLog>,
    }

    #[derive(Clone, Default)]
    struct ExchangeLog {
        exchange_times_ms: Vec<u64>,
        peer_losses: usize,
    }

    impl ReplicationStream for ScriptedStream {
        const ACTOR_NAME: &'static str = "scripted";
        const METRIC_LABEL: &'static str = "scripted";

        fn refresh_interval(&self) -> Option<Duration> {
            self.is_enabled.get().then_some(REFRESH_INTERVAL)
        }

        async fn changed(&mut self) -> Result<(), watch::Closed> {
            self.is_enabled.changed().await
        }

        async fn exchange(&mut self) -> ExchangeOutcome {
            let now_ms = self.clock.now().as_nanos() / 1_000_000;
            self.log.send_modify(|it| it.exchange_times_ms.push(now_ms));
            match self.outcomes.next().unwrap_or(Some(Complete)) {
                Some(outcome) => outcome,
                None => std::future::pending().await,
            }
        }

        async fn peer_lost(&mut self) {
            self.log.send_modify(|it| it.peer_losses += 1);
        }
    }

    struct DriverFixture {
        subsystem: Subsystem,
        replicator: Replicator,
        peer: watch::Sender<PeerReachability>,
        is_enabled: watch::Sender<bool>,
        log: watch::Sender<ExchangeLog>,
    }

    impl DriverFixture {
        fn new(outcomes: impl IntoIterator<Item = Option<ExchangeOutcome>>) -> Self {
            let (clock, mut subsystem) = (Clock::start(), Subsystem::default());
            let (peer, is_enabled) = (watch::Sender::new(REACHABLE_PEER), watch::Sender::new(true));
            let log = watch::Sender::default();
            let replicator = Replicator {
                clock,
                peer: peer.subscribe(),
                streams: watch::Sender::default(),
            };
            let stream = ScriptedStream {
                clock,
                is_enabled: is_enabled.subscribe(),
                outcomes: Vec::from_iter(outcomes).into_iter(),
                log: log.clone(),
            };
            replicator.spawn_stream(stream, &mut subsystem);
            Self {
                subsystem,
                replicator,
                peer,
                is_enabled,
                log,
            }
        }

        /// Advances the time to `ms`, and returns the lag in milliseconds.
        async fn advance_and_get_lag_ms(&self, ms: u64) -> Option<u128> {
            let end = Instant::START + Duration::from_millis(ms);
            self.replicator.clock.wait_until(Some(end)).await;
            let streams = self.replicator.stream_statuses();
            streams.get("scripted").map(|it| it.lag(end).as_millis())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn first_change_is_replicated_at_once_and_later_ones_after_the_minimum_interval() {
        let rig = DriverFixture::new([Some(Partial)]);
        for ms in [1_000, 1_010, 1_020] {
            rig.advance_and_get_lag_ms(ms).await;
            rig.is_enabled.send(true);
        }
        assert_eq!(rig.advance_and_get_lag_ms(1_040).await, Some(30));
        assert_eq!(rig.advance_and_get_lag_ms(7_000).await, Some(0));
        assert_eq!(
            rig.log.get().exchange_times_ms,
            [0, 50, 1_000, 1_050, 6_050]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn failed_exchanges_back_off_despite_new_changes_and_count_as_lag() {
        let rig = DriverFixture::new([Some(Failed); 6]);
        rig.advance_and_get_lag_ms(800).await;
        rig.is_enabled.send(true);
        assert_eq!(rig.advance_and_get_lag_ms(3_000).await, Some(3_000));
        assert_eq!(rig.advance_and_get_lag_ms(4_000).await, Some(0));
        let expected = [0, 100, 300, 700, 1_500, 2_500, 3_500];
        assert_eq!(rig.log.get().exchange_times_ms, expected);
        let status = rig.replicator.stream_statuses()["scripted"];
        assert_eq!((status.exchanges, status.failures), (7, 6));
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_returns_or_restarts_is_resynchronized_at_once() {
        let rig = DriverFixture::new([]);
        rig.advance_and_get_lag_ms(1_000).await;
        rig.peer.send(PeerReachability::Unreachable);
        assert_eq!(rig.advance_and_get_lag_ms(60_000).await, Some(59_000));
        rig.peer.send(REACHABLE_PEER);
        assert_eq!(rig.advance_and_get_lag_ms(61_000).await, Some(0));
        rig.peer
            .send(PeerReachability::Reachable(Some(Incarnation(2))));
        rig.advance_and_get_lag_ms(62_000).await;
        assert_eq!(rig.log.get().exchange_times_ms, [0, 60_000, 61_000]);
        assert_eq!(rig.log.get().peer_losses, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn replication_actor_sleeps_if_its_stream_is_disabled_or_there_is_no_peer() {
        for (is_enabled, peer) in [(false, REACHABLE_PEER), (true, PeerReachability::Absent)] {
            let rig = DriverFixture::new([]);
            let events = || rig.subsystem.actors().health(Instant::START)[0].events_handled;
            rig.advance_and_get_lag_ms(1_000).await;
            rig.is_enabled.send_if_changed(is_enabled);
            rig.peer.send_if_changed(peer);
            assert_eq!(rig.advance_and_get_lag_ms(3_600_000).await, None);
            assert_eq!(events(), 2);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_cancels_a_pending_exchange_with_the_peer() {
        let rig = DriverFixture::new([None]);
        rig.advance_and_get_lag_ms(1_000).await;
        assert!(rig.subsystem.stop(REFRESH_INTERVAL).await.is_empty());
    }
}
