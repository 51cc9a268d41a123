//! Load generators: clients that read and commit configurations back to back, and hosts that keep opening
//! sessions.

use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use runtime::Clock;

use super::recorder::{HistoryRecorder, RequestTimes, config_digest};
use lab::cluster::{Cluster, Member};
use lab::netns::NamespaceError;
use lab::operator::{CommandClient, CommitOutcome};
use lab::topology::pair_witness::SERVER;
use lab::topology::{PairNetwork, Side};

/// Delay before retrying a node that does not reply, because it is down or restarting.
const UNREACHABLE_NODE_RETRY_DELAY: Duration = Duration::from_millis(50);
/// One in this many iterations starts by reading the node's running configuration.
const ITERATIONS_PER_CONFIG_READ: u64 = 3;
/// Interval between two new sessions, which keeps the state group committing.
const NEW_SESSION_INTERVAL: Duration = Duration::from_millis(20);
/// The port of the discard service (RFC 863), which sends no replies.
const DISCARD_PORT: u16 = 9;
/// The line of the lab's configuration before which a new tenant is inserted.
const TENANT_INSERTION_ANCHOR_LINE: &str = "        service  internet\n";

/// All load generators of the cluster. They stop when this is dropped.
#[derive(Debug)]
pub(crate) struct CommitAndSessionLoad {
    stop_and_count_opened_sessions: Arc<AtomicBool>,
    commit_threads: Vec<JoinHandle<anyhow::Result<()>>>,
    session_thread: Option<JoinHandle<Result<u64, NamespaceError>>>,
}

/// One client that reads and commits configurations at one node.
#[derive(Debug)]
struct CommitClient {
    number: u8,
    side: Side,
    operator: CommandClient,
    file: PathBuf,
    base_config: String,
    clock: Clock,
    recorder: Arc<HistoryRecorder>,
    stop_and_count_opened_sessions: Arc<AtomicBool>,
}

impl CommitAndSessionLoad {
    /// Starts `count` clients, alternating between the nodes, and the session generator.
    pub(crate) fn start(
        cluster: &Cluster,
        count: u8,
        text: &str,
        clock: Clock,
        recorder: &Arc<HistoryRecorder>,
    ) -> anyhow::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut clients = Self {
            stop_and_count_opened_sessions: Arc::clone(&stop),
            commit_threads: Vec::new(),
            session_thread: None,
        };
        for (number, side) in (1..=count).zip(Side::BOTH.into_iter().cycle()) {
            let member = Member::Node(side);
            let client = CommitClient {
                number,
                side,
                operator: cluster.command_client(side),
                file: cluster
                    .member_directory(member)
                    .join(format!("client-{number}.conf")),
                base_config: text.to_owned(),
                clock,
                recorder: Arc::clone(recorder),
                stop_and_count_opened_sessions: Arc::clone(&stop),
            };
            let thread = std::thread::Builder::new().name(format!("client-{number}"));
            clients
                .commit_threads
                .push(thread.spawn(move || client.run())?);
        }
        clients.session_thread = Some(spawn_session_opener(cluster.network(), stop)?);
        Ok(clients)
    }

    /// Fails if a client thread has exited with an error.
    pub(crate) fn check_running(&mut self) -> anyhow::Result<()> {
        let ended = self.commit_threads.iter().position(JoinHandle::is_finished);
        match ended {
            Some(at) => {
                join_client_thread(self.commit_threads.swap_remove(at)).context("a client exited")
            }
            None => Ok(()),
        }
    }

    /// Stops all threads and waits for them. Returns the number of sessions opened.
    pub(crate) fn stop_and_count_opened_sessions(mut self) -> anyhow::Result<u64> {
        self.stop_and_count_opened_sessions
            .store(true, Ordering::Relaxed);
        for operator in self.commit_threads.drain(..) {
            join_client_thread(operator).context("a client failed")?;
        }
        let Some(hosts) = self.session_thread.take() else {
            return Ok(0);
        };
        Ok(hosts
            .join()
            .map_err(|_| anyhow::anyhow!("the session generator thread panicked"))??)
    }
}

impl Drop for CommitAndSessionLoad {
    fn drop(&mut self) {
        self.stop_and_count_opened_sessions
            .store(true, Ordering::Relaxed);
    }
}

fn join_client_thread(thread: JoinHandle<anyhow::Result<()>>) -> anyhow::Result<()> {
    thread
        .join()
        .map_err(|_| anyhow::anyhow!("its thread panicked"))?
}

impl CommitClient {
    fn run(self) -> anyhow::Result<()> {
        let mut iteration = 0_u64;
        let mut base = None;
        while !self.stop_and_count_opened_sessions.load(Ordering::Relaxed) {
            iteration += 1;
            // A commit reply already gives the latest revision, but the history also needs reads from the nodes.
            if iteration.is_multiple_of(ITERATIONS_PER_CONFIG_READ) {
                base = None;
            }
            let Some(newest) = base.or_else(|| self.read_revision()) else {
                std::thread::sleep(UNREACHABLE_NODE_RETRY_DELAY);
                continue;
            };
            base = self.commit(iteration, newest)?;
        }
        Ok(())
    }

    /// Reads and records the node's running revision. Returns `None` if the node does not reply.
    fn read_revision(&self) -> Option<u64> {
        let sent_at = self.clock.now();
        let shown = self.operator.running_config().ok()?;
        self.recorder
            .record_read(self.side, self.request_times(sent_at), &shown);
        Some(shown.revision)
    }

    /// Commits a new text based on revision `base`. Returns the latest revision, if the reply has it.
    fn commit(&self, iteration: u64, base: u64) -> anyhow::Result<Option<u64>> {
        let text = self.unique_config_text(iteration);
        std::fs::write(&self.file, &text)?;
        let sent_at = self.clock.now();
        let outcome = self.operator.commit(&self.file, base)?;
        let span = self.request_times(sent_at);
        self.recorder
            .record_commit(self.side, span, base, config_digest(&text), &outcome);
        Ok(match outcome {
            CommitOutcome::Committed { revision, .. } | CommitOutcome::Stale { revision, .. } => {
                Some(revision)
            }
            CommitOutcome::Unknown | CommitOutcome::Failed(_) => None,
        })
    }

    /// Builds a configuration text that is unique within the run.
    fn unique_config_text(&self, iteration: u64) -> String {
        let name = format!("load-{}-{iteration}", self.number);
        let tenant = format!(
            "        tenant  {name}\n            name  {name}\n        exit\n{TENANT_INSERTION_ANCHOR_LINE}"
        );
        self.base_config
            .replacen(TENANT_INSERTION_ANCHOR_LINE, &tenant, 1)
    }

    fn request_times(&self, sent_at: types::Instant) -> RequestTimes {
        RequestTimes {
            sent_at,
            replied_at: self.clock.now(),
        }
    }
}

/// Starts a thread that opens one session after another through the pair. Packets are lost while no node is active.
fn spawn_session_opener(
    network: &PairNetwork,
    stop: Arc<AtomicBool>,
) -> anyhow::Result<JoinHandle<Result<u64, NamespaceError>>> {
    let target = SocketAddr::from((SERVER, DISCARD_PORT));
    Ok(network.client.spawn_thread("hosts", move || {
        let mut opened = 0;
        while !stop.load(Ordering::Relaxed) {
            // Each new socket has a new source port, and so opens a new session.
            let socket = UdpSocket::bind("0.0.0.0:0");
            let sent = socket.and_then(|socket| socket.send_to(b"hello", target));
            opened += u64::from(sent.is_ok());
            std::thread::sleep(NEW_SESSION_INTERVAL);
        }
        opened
    })?)
}
