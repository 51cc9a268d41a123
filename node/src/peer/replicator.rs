//! The driver of all state that replicates outside Raft.
//!
//! A [`Stream`] defines one exchange with the peer, and leaves merging to the owner of the state. Its driver decides
//! when to exchange, and measures the lag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;
use runtime::actor::{Actor, Event};
use runtime::{Clock, Shutdown, Subsystem, watch};
use types::Instant;

use super::rpc::PeerClient;
use crate::process::site::Peer;

/// The bounds of the delay after a failed exchange, which doubles each time.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    Complete,
    /// More remains to be exchanged.
    Partial,
    Failed,
}

/// One kind of replicated state.
pub(crate) trait Stream: Send + 'static {
    /// The name of the driver's actor.
    const ACTOR: &'static str;
    /// The label of the stream's metrics.
    const LABEL: &'static str;
    /// The shortest time between two exchanges.
    const PAUSE: Duration = Duration::from_millis(50);

    /// The time until the next exchange if nothing changes; `None` while there is nothing to replicate.
    fn refresh_interval(&self) -> Option<Duration>;

    /// Waits for a change that needs an exchange, or that enables or disables the stream. Cancel safe.
    fn changed(&mut self) -> impl Future<Output = Result<(), watch::Closed>> + Send;

    /// Sends or fetches one batch. Only a shutdown cancels it.
    fn exchange(&mut self) -> impl Future<Output = Outcome> + Send;

    /// Tells the owner of the state that the peer is unreachable or has left the cluster.
    fn peer_lost(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The progress of one stream.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct StreamStatus {
    /// The first change, failure or loss of the peer since the last complete exchange.
    behind_since: Option<Instant>,
    pub(crate) exchanges: u64,
    pub(crate) failures: u64,
}

impl StreamStatus {
    pub(crate) fn lag(&self, now: Instant) -> Duration {
        now.saturating_since(self.behind_since.unwrap_or(now))
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum PeerState {
    /// The router has one node.
    Absent,
    Unreachable,
    /// The incarnation changes when a restarted peer joins the state group.
    Reachable(Option<Incarnation>),
}

/// Starts the drivers of streams, and reports their progress.
#[derive(Clone)]
pub(crate) struct Replicator {
    clock: Clock,
    peer: watch::Receiver<PeerState>,
    streams: watch::Sender<BTreeMap<&'static str, StreamStatus>>,
}

impl Replicator {
    pub(crate) fn start(client: PeerClient, clock: Clock, subsystem: &mut Subsystem) -> Self {
        let (state, peer) = watch::channel(peer_state(&client));
        let monitor = PeerMonitor {
            changes: client.cluster.control.status_changes(),
            known: None,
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

    pub(crate) fn spawn<S: Stream>(&self, stream: S, subsystem: &mut Subsystem) {
        let driver = Driver {
            stream,
            replicator: self.clone(),
            shutdown: subsystem.shutdown(),
            status: StreamStatus::default(),
            due: None,
            not_before: Instant::START,
            retry_delay: MIN_RETRY_DELAY,
        };
        subsystem.spawn_actor(S::ACTOR, self.clock, driver);
    }

    /// The streams that have something to replicate, by label.
    pub(crate) fn streams(&self) -> Arc<BTreeMap<&'static str, StreamStatus>> {
        self.streams.get()
    }
}

fn peer_state(client: &PeerClient) -> PeerState {
    let Some(peer) = client.site.peer() else {
        return PeerState::Absent;
    };
    if client.reachable_peer().is_none() {
        return PeerState::Unreachable;
    }
    let members = client.cluster.state.status().members;
    let member = members.iter().find(|it| it.id == peer.id);
    PeerState::Reachable(member.and_then(|it| it.incarnation))
}

/// Publishes the state of the peer for all drivers.
struct PeerMonitor {
    client: PeerClient,
    known: Option<Peer>,
    changes: watch::Receiver<()>,
    state: watch::Sender<PeerState>,
}

impl Actor for PeerMonitor {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        // Cancel safe: both branches only wait.
        tokio::select! {
            Ok(()) = self.changes.changed() => Some(()),
            () = self.client.site.wait_for_peer_change(self.known.as_ref()) => Some(()),
        }
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        self.known = self.client.site.peer();
        self.state.send_if_changed(peer_state(&self.client));
    }
}

enum Change {
    State,
    Peer,
}

struct Driver<S> {
    stream: S,
    replicator: Replicator,
    shutdown: Shutdown,
    status: StreamStatus,
    /// The time of the next exchange.
    due: Option<Instant>,
    /// The end of the pause or retry delay.
    not_before: Instant,
    retry_delay: Duration,
}

impl<S: Stream> Actor for Driver<S> {
    type Message = Change;

    async fn receive(&mut self) -> Option<Change> {
        let has_peer = *self.replicator.peer.get() != PeerState::Absent;
        // Cancel safe: both branches only wait.
        tokio::select! {
            Ok(()) = self.stream.changed(), if has_peer => Some(Change::State),
            Ok(()) = self.replicator.peer.changed() => Some(Change::Peer),
            else => std::future::pending().await,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.due
    }

    async fn handle(&mut self, event: Event<Change>, now: Instant) {
        let peer = *self.replicator.peer.get();
        let is_reachable = matches!(peer, PeerState::Reachable(_));
        if matches!(event, Event::Message(Change::Peer)) {
            (self.not_before, self.retry_delay) = (now, MIN_RETRY_DELAY);
            if !is_reachable {
                self.stream.peer_lost().await;
            }
        }
        self.due = None;
        if peer == PeerState::Absent || self.stream.refresh_interval().is_none() {
            self.status.behind_since = None;
            let streams = &self.replicator.streams;
            streams.send_if_modified(|it| it.remove(S::LABEL).is_some());
            return;
        }
        if !matches!(event, Event::Deadline) {
            self.status.behind_since.get_or_insert(now);
            self.publish();
        }
        if is_reachable && now < self.not_before {
            self.due = Some(self.not_before);
        } else if is_reachable {
            self.exchange(now).await;
        }
    }
}

impl<S: Stream> Driver<S> {
    async fn exchange(&mut self, started: Instant) {
        // Cancel safe: the next process exchanges everything again.
        let outcome = tokio::select! {
            outcome = self.stream.exchange() => outcome,
            () = self.shutdown.requested() => return,
        };
        let now = self.replicator.clock.now();
        self.status.exchanges += 1;
        if outcome == Outcome::Failed {
            self.status.failures += 1;
            self.not_before = now + self.retry_delay;
            self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
        } else {
            (self.not_before, self.retry_delay) = (now + S::PAUSE, MIN_RETRY_DELAY);
        }
        if outcome == Outcome::Complete {
            self.status.behind_since = None;
            self.due = self.stream.refresh_interval().map(|it| now + it);
        } else {
            self.status.behind_since.get_or_insert(started);
            self.due = Some(self.not_before);
        }
        self.publish();
    }

    fn publish(&self) {
        self.replicator.streams.send_modify(|streams| {
            streams.insert(S::LABEL, self.status);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Complete, Failed, Partial};
    use super::*;

    const REFRESH: Duration = Duration::from_secs(5);
    const REACHABLE: PeerState = PeerState::Reachable(None);

    /// Returns the scripted outcomes and then `Complete`. A `None` never returns.
    struct Scripted {
        clock: Clock,
        is_enabled: watch::Receiver<bool>,
        outcomes: std::vec::IntoIter<Option<Outcome>>,
        log: watch::Sender<Log>,
    }

    #[derive(Clone, Default)]
    struct Log {
        exchanges_ms: Vec<u64>,
        losses: usize,
    }

    impl Stream for Scripted {
        const ACTOR: &'static str = "scripted";
        const LABEL: &'static str = "scripted";

        fn refresh_interval(&self) -> Option<Duration> {
            self.is_enabled.get().then_some(REFRESH)
        }

        async fn changed(&mut self) -> Result<(), watch::Closed> {
            self.is_enabled.changed().await
        }

        async fn exchange(&mut self) -> Outcome {
            let now_ms = self.clock.now().as_nanos() / 1_000_000;
            self.log.send_modify(|it| it.exchanges_ms.push(now_ms));
            match self.outcomes.next().unwrap_or(Some(Complete)) {
                Some(outcome) => outcome,
                None => std::future::pending().await,
            }
        }

        async fn peer_lost(&mut self) {
            self.log.send_modify(|it| it.losses += 1);
        }
    }

    struct Rig {
        subsystem: Subsystem,
        replicator: Replicator,
        peer: watch::Sender<PeerState>,
        is_enabled: watch::Sender<bool>,
        log: watch::Sender<Log>,
    }

    impl Rig {
        fn new(outcomes: impl IntoIterator<Item = Option<Outcome>>) -> Self {
            let (clock, mut subsystem) = (Clock::start(), Subsystem::default());
            let (peer, is_enabled) = (watch::Sender::new(REACHABLE), watch::Sender::new(true));
            let log = watch::Sender::default();
            let replicator = Replicator {
                clock,
                peer: peer.subscribe(),
                streams: watch::Sender::default(),
            };
            let stream = Scripted {
                clock,
                is_enabled: is_enabled.subscribe(),
                outcomes: Vec::from_iter(outcomes).into_iter(),
                log: log.clone(),
            };
            replicator.spawn(stream, &mut subsystem);
            Self {
                subsystem,
                replicator,
                peer,
                is_enabled,
                log,
            }
        }

        /// Advances the time to `ms`, and returns the lag in milliseconds.
        async fn run_until(&self, ms: u64) -> Option<u128> {
            let end = Instant::START + Duration::from_millis(ms);
            self.replicator.clock.wait_until(Some(end)).await;
            let streams = self.replicator.streams();
            streams.get("scripted").map(|it| it.lag(end).as_millis())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn changes_are_exchanged_at_once_or_together_after_the_pause() {
        let rig = Rig::new([Some(Partial)]);
        for ms in [1_000, 1_010, 1_020] {
            rig.run_until(ms).await;
            rig.is_enabled.send(true);
        }
        assert_eq!(rig.run_until(1_040).await, Some(30));
        assert_eq!(rig.run_until(7_000).await, Some(0));
        assert_eq!(rig.log.get().exchanges_ms, [0, 50, 1_000, 1_050, 6_050]);
    }

    #[tokio::test(start_paused = true)]
    async fn failures_back_off_despite_changes_and_count_as_lag() {
        let rig = Rig::new([Some(Failed); 6]);
        rig.run_until(800).await;
        rig.is_enabled.send(true);
        assert_eq!(rig.run_until(3_000).await, Some(3_000));
        assert_eq!(rig.run_until(4_000).await, Some(0));
        let expected = [0, 100, 300, 700, 1_500, 2_500, 3_500];
        assert_eq!(rig.log.get().exchanges_ms, expected);
        let status = rig.replicator.streams()["scripted"];
        assert_eq!((status.exchanges, status.failures), (7, 6));
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_returns_or_restarts_is_resynchronized_at_once() {
        let rig = Rig::new([]);
        rig.run_until(1_000).await;
        rig.peer.send(PeerState::Unreachable);
        assert_eq!(rig.run_until(60_000).await, Some(59_000));
        rig.peer.send(REACHABLE);
        assert_eq!(rig.run_until(61_000).await, Some(0));
        rig.peer.send(PeerState::Reachable(Some(Incarnation(2))));
        rig.run_until(62_000).await;
        assert_eq!(rig.log.get().exchanges_ms, [0, 60_000, 61_000]);
        assert_eq!(rig.log.get().losses, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_disabled_stream_or_a_single_node_causes_no_wake_up() {
        for (is_enabled, peer) in [(false, REACHABLE), (true, PeerState::Absent)] {
            let rig = Rig::new([]);
            let events = || rig.subsystem.actors().health(Instant::START)[0].events;
            rig.run_until(1_000).await;
            rig.is_enabled.send_if_changed(is_enabled);
            rig.peer.send_if_changed(peer);
            assert_eq!(rig.run_until(3_600_000).await, None);
            assert_eq!(events(), 2);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_does_not_wait_for_the_peer() {
        let rig = Rig::new([None]);
        rig.run_until(1_000).await;
        assert!(rig.subsystem.stop(REFRESH).await.is_empty());
    }
}
