//! Clients that read and commit configurations on both nodes, while a host opens sessions. Their history is checked
//! without any log of the nodes.

use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use history::{
    Commit, CommitReply, FinalVersion, History, HistorySummary, Read, ReadSource, Timestamp,
    Version,
};
use integration::{Pair, wait};
use lab::operator::{CommandClient, CommitOutcome, RunningConfig};
use lab::topology::Side;
use lab::topology::pair_witness::SERVER;
use parking_lot::Mutex;
use raft_state::Checksum;

/// A commit reply gives the latest revision, but the history also needs reads.
const COMMITS_PER_READ: u64 = 3;
const UNREACHABLE_NODE_RETRY_DELAY: Duration = Duration::from_millis(50);
/// New sessions keep the state group committing.
const NEW_SESSION_INTERVAL: Duration = Duration::from_millis(20);
const DISCARD_PORT: u16 = 9;

/// The running clients. They stop when this is dropped.
pub(crate) struct CommitLoad {
    first: RunningConfig,
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<Result<()>>>,
}

/// What the clients did, in a history that is linearizable.
pub(crate) struct CommitTotals {
    pub(crate) summary: HistorySummary,
    /// Commits that certainly failed. The history omits them.
    pub(crate) failed: usize,
    pub(crate) slowest: Duration,
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    records: Mutex<Records>,
}

#[derive(Default)]
struct Records {
    commits: Vec<(Side, Commit)>,
    reads: Vec<Read>,
    observed_versions: Vec<Version>,
    restarts: Vec<(Side, Timestamp)>,
    failed: usize,
}

impl CommitLoad {
    pub(crate) fn start(pair: &Pair, clients_per_node: usize) -> Result<Self> {
        let first = command_client(pair, Side::A).running_config()?;
        let shared = Arc::<Shared>::default();
        let sides = Side::BOTH.repeat(clients_per_node);
        let clients = sides.into_iter().enumerate().map(|(number, side)| {
            let client = Client {
                number,
                side,
                operator: command_client(pair, side),
                file: pair.directory().join(format!("client-{number}.conf")),
                first_text: first.text.clone(),
                shared: Arc::clone(&shared),
            };
            std::thread::spawn(move || client.run())
        });
        let clients = clients.collect();

        let for_host = Arc::clone(&shared);
        pair.network.client.spawn_thread("sessions", move || {
            while !for_host.is_stopped.load(Ordering::Relaxed) {
                // Each socket has a new source port. Sending may fail while no node is active.
                let _lost = UdpSocket::bind("0.0.0.0:0")
                    .and_then(|socket| socket.send_to(b"hello", (SERVER, DISCARD_PORT)));
                std::thread::sleep(NEW_SESSION_INTERVAL);
            }
        })?;
        Ok(Self {
            first,
            shared,
            clients,
        })
    }

    /// Call this before a killed node starts again: its reads may then go back to an older revision.
    pub(crate) fn record_restart(&self, side: Side) {
        self.shared.records.lock().restarts.push((side, now()));
    }

    /// The commits that the node `side` has acknowledged.
    pub(crate) fn acknowledged_by(&self, side: Side) -> Vec<Commit> {
        let records = self.shared.records.lock();
        let commits = records.commits.iter().filter(|(asked, commit)| {
            *asked == side && matches!(commit.outcome, CommitReply::Committed(_))
        });
        commits.map(|(_, commit)| *commit).collect()
    }

    /// Waits until each node has acknowledged `count` more commits.
    pub(crate) fn wait_for_commits(&self, count: usize) -> Result<()> {
        let before = Side::BOTH.map(|side| (side, self.acknowledged_by(side).len()));
        wait::until_true("commits at both nodes", || {
            // `stop_and_check` reports the error of a client that has ended.
            Ok(self.clients.iter().any(JoinHandle::is_finished)
                || before
                    .iter()
                    .all(|(side, before)| self.acknowledged_by(*side).len() >= before + count))
        })
    }

    /// Stops the clients, and fails unless their history is linearizable and both nodes have every acknowledged commit.
    pub(crate) fn stop_and_check(mut self, pair: &Pair) -> Result<CommitTotals> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        let last = wait::until("the same revision on both nodes", || {
            let [a, b] = Side::BOTH.map(|side| command_client(pair, side).running_config());
            let (a, b) = (a?, b?);
            Ok((a == b).then(|| version_of(&a)))
        })?;

        let records = self.shared.records.lock();
        let final_version = |side: Side| FinalVersion {
            node: side.member_id(),
            version: last,
        };
        let history = History {
            initial_version: version_of(&self.first),
            commits: records.commits.iter().map(|(_, commit)| *commit).collect(),
            reads: records.reads.clone(),
            other_observed_versions: records.observed_versions.clone(),
            final_versions: Side::BOTH.map(final_version).into(),
        };
        let checked = history.check();
        if checked.is_err() {
            let file = pair.directory().join("history.log");
            std::fs::write(file, format!("{history:#?}\n"))?;
        }
        let durations = history.commits.iter();
        let slowest = durations.map(|it| it.replied_at.0 - it.invoked_at.0).max();
        Ok(CommitTotals {
            summary: checked.map_err(|violation| anyhow!("not linearizable: {violation}"))?,
            failed: records.failed,
            slowest: Duration::from_nanos(slowest.context("no commit was answered")?),
        })
    }
}

impl Drop for CommitLoad {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

struct Client {
    number: usize,
    side: Side,
    operator: CommandClient,
    file: PathBuf,
    first_text: String,
    shared: Arc<Shared>,
}

impl Client {
    fn run(self) -> Result<()> {
        let (mut iteration, mut latest) = (0_u64, None);
        while !self.shared.is_stopped.load(Ordering::Relaxed) {
            iteration += 1;
            let known = latest.filter(|_| !iteration.is_multiple_of(COMMITS_PER_READ));
            match known.or_else(|| self.read()) {
                Some(base) => latest = self.commit(iteration, base)?,
                None => std::thread::sleep(UNREACHABLE_NODE_RETRY_DELAY),
            }
        }
        Ok(())
    }

    /// Returns the node's running revision, if it replies.
    fn read(&self) -> Option<u64> {
        let invoked_at = now();
        let shown = self.operator.running_config().ok()?;
        self.record_read(invoked_at, now(), version_of(&shown));
        Some(shown.revision)
    }

    fn record_read(&self, invoked_at: Timestamp, replied_at: Timestamp, version: Version) {
        let mut records = self.shared.records.lock();
        let restarts = records.restarts.iter();
        let restarts = restarts.filter(|(side, at)| *side == self.side && *at <= replied_at);
        let source = ReadSource {
            node: self.side.member_id(),
            incarnation: u16::try_from(restarts.count()).unwrap_or(u16::MAX),
        };
        records.reads.push(Read {
            invoked_at,
            replied_at,
            source,
            version,
        });
    }

    /// Commits a text that no other commit has. Returns the latest revision, if the reply names it.
    fn commit(&self, iteration: u64, base_revision: u64) -> Result<Option<u64>> {
        let (first_text, number) = (&self.first_text, self.number);
        let text = format!("{first_text}# commit {iteration} of client {number}\n");
        std::fs::write(&self.file, &text)?;
        let invoked_at = now();
        let reply = self.operator.commit(&self.file, base_revision)?;
        let (replied_at, digest) = (now(), digest_of(&text));
        let (outcome, latest) = match reply {
            CommitOutcome::Committed {
                revision,
                is_applied,
            } => {
                if is_applied {
                    // Later reads at this node must not go behind the revision.
                    self.record_read(invoked_at, replied_at, Version { revision, digest });
                }
                (CommitReply::Committed(revision), Some(revision))
            }
            CommitOutcome::Stale {
                revision,
                newer_revisions,
            } => {
                let newer = newer_revisions.into_iter();
                let newer = newer.map(|(revision, digest)| Version { revision, digest });
                self.shared.records.lock().observed_versions.extend(newer);
                (CommitReply::Stale(revision), Some(revision))
            }
            CommitOutcome::Unknown => (CommitReply::Unknown, None),
            CommitOutcome::Failed(_) => {
                self.shared.records.lock().failed += 1;
                return Ok(None);
            }
        };
        let commit = Commit {
            invoked_at,
            replied_at,
            base_revision,
            digest,
            outcome,
        };
        self.shared.records.lock().commits.push((self.side, commit));
        Ok(latest)
    }
}

pub(crate) fn command_client(pair: &Pair, side: Side) -> CommandClient {
    pair.node(side).command_client()
}

/// The time on the clock of the history.
pub(crate) fn now() -> Timestamp {
    Timestamp(u64::try_from(wait::monotonic_now().as_nanos()).unwrap_or(u64::MAX))
}

/// The checksum by which a node names a revision whose text it omits.
fn digest_of(text: &str) -> u64 {
    Checksum::of_bytes(0, text.as_bytes()).0
}

fn version_of(shown: &RunningConfig) -> Version {
    Version {
        revision: shown.revision,
        digest: digest_of(&shown.text),
    }
}
