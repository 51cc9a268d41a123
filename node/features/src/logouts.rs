//! Keeps the list of ended logins and used one-time passwords on disk and on the peer.

use std::sync::Arc;
use std::time::Duration;

use access::Logouts;
use context::peer::client::RAFT_SILENCE_UNTIL_UNREACHABLE;
use context::peer::replicator::{ExchangeOutcome, ReplicationStream};
use context::peer::{PeerCall, PeerClient};
use context::state_file::{Format, StateFile};
use context::{Feature, Setup};
use ops::ApiError;
use runtime::actor::{Actor, Event};
use runtime::{Clock, watch};
use types::{ClusterVersion, Instant};

/// Request and reply each carry all the logouts that their sender knows.
const LOGOUTS: PeerCall<Logouts, Logouts> = PeerCall::new(20);
const LOGOUTS_FILE: &str = "logouts.json";
/// How long an exchange waits for the peer, and a logout for the disk.
const TIMEOUT: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const FIRST_EXCHANGE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The ended logins that this node knows. Clones share their state.
#[derive(Clone)]
pub struct SharedLogouts {
    known: watch::Sender<Logouts>,
    on_disk: watch::Receiver<Logouts>,
    /// Whether this process has fetched the logouts that it missed, or has stopped waiting for the peer.
    pub has_caught_up: watch::Receiver<bool>,
    peer: PeerClient,
    clock: Clock,
}

impl SharedLogouts {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let (peer, clock) = (setup.node.peer.clone(), setup.node.clock);
        let path = setup.node.bootstrap.data_directory.join(LOGOUTS_FILE);
        let known = watch::Sender::default();
        let file = StateFile::open(path, Format::JSON, known.subscribe(), clock);
        known.send_arc(file.stored().get());
        let (caught_up, has_caught_up) = watch::channel(peer.site.peer().is_none());
        let logouts = Self {
            on_disk: file.stored(),
            known,
            has_caught_up,
            peer,
            clock,
        };
        setup.spawn("logouts.json", file);
        let first = FirstExchange {
            logouts: logouts.clone(),
            caught_up,
            give_up_at: clock.now() + RAFT_SILENCE_UNTIL_UNREACHABLE,
            retry_at: None,
        };
        setup.spawn("missed logouts", first);
        let stream = LogoutReplication {
            changes: logouts.known.subscribe(),
            logouts: logouts.clone(),
        };
        setup.stream(stream);
        setup
            .peer_handlers
            .answer(LOGOUTS, &logouts, |ours, theirs| {
                ours.merge(&theirs);
                ours.known.cloned()
            });
        logouts
    }

    pub fn get(&self) -> Arc<Logouts> {
        self.known.get()
    }

    /// Ends a login at once, and then waits for the disk and the peer. Fails if neither has taken the record.
    pub async fn add(&self, logout: &Logouts) -> Result<(), ApiError> {
        self.merge(logout);
        let mut on_disk = self.on_disk.clone();
        let stored = tokio::time::timeout(TIMEOUT, on_disk.wait_for(|it| it.includes(logout)));
        let (stored, is_on_peer) = tokio::join!(stored, self.exchange());
        if is_on_peer || matches!(stored, Ok(Ok(_))) {
            return Ok(());
        }
        let reason = "this node refuses the login now, but has stored that neither on its disk nor on its peer: \
            change the password to end the login for certain";
        Err(ApiError::OutcomeUnknown {
            reason: reason.to_owned(),
        })
    }

    /// Records that a login uses the one-time password of `user` for the time `step`. Returns whether it is the only one that
    /// either node knows.
    pub async fn claim_code(&self, user: &str, step: u64) -> bool {
        let claim = Logouts::of_used_code(user, step, rand::random());
        if self.get().has_other_use_of(&claim) {
            return false;
        }
        // A failed disk must not keep the user out while the peer is down.
        let _kept_in_memory = self.add(&claim).await;
        !self.get().has_other_use_of(&claim)
    }

    fn merge(&self, more: &Logouts) {
        let unix_s = self.clock.unix_millis() / 1_000;
        self.known.send_if_modified(|it| it.merge(more, unix_s));
    }

    /// Exchanges all records with the peer, and returns whether it has answered.
    async fn exchange(&self) -> bool {
        let reply = self.peer.call(LOGOUTS, self.known.cloned(), TIMEOUT).await;
        reply.is_ok_and(|theirs| {
            self.merge(&theirs);
            true
        })
    }

    /// Whether the peer may run a build that does not answer the request.
    fn may_peer_be_older(&self) -> bool {
        self.peer.cluster.control.state().cluster_version() < ClusterVersion::V18
    }
}

impl Feature for SharedLogouts {}

/// Fetches the logouts that this node has missed while it was down. The HTTPS server starts afterwards.
struct FirstExchange {
    logouts: SharedLogouts,
    caught_up: watch::Sender<bool>,
    give_up_at: Instant,
    retry_at: Option<Instant>,
}

impl Actor for FirstExchange {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let is_done =
            *self.caught_up.get() || self.logouts.exchange().await || now >= self.give_up_at;
        self.caught_up.send_if_changed(is_done);
        self.retry_at = (!is_done).then(|| now + FIRST_EXCHANGE_RETRY_INTERVAL);
    }
}

struct LogoutReplication {
    logouts: SharedLogouts,
    changes: watch::Receiver<Logouts>,
}

impl ReplicationStream for LogoutReplication {
    const ACTOR_NAME: &'static str = "logout replication";
    const METRIC_LABEL: &'static str = "logouts";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.changes.get().is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.changes.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        if self.logouts.exchange().await || self.logouts.may_peer_be_older() {
            ExchangeOutcome::Complete
        } else {
            ExchangeOutcome::Failed
        }
    }
}
