//! Publishes data plane changes to the state group and installs committed changes in the data plane. Also
//! records when the other node's sessions arrive.

use std::sync::Arc;
use std::time::Duration;

use forwarding::{Event, Handle};
use parking_lot::Mutex;
use raft::{ChangeStream, CommittedUpdate, StateGroupHandle};
use runtime::mailbox::{Mailbox, MailboxSender, mailbox};
use runtime::{Clock, Subsystem};
use types::{Instant, NeighborRecord, SessionChange};

use super::lag::LagHistogram;

/// The number of uncommitted session and neighbour changes at which the node stops publishing more to the Raft state
/// group, as a production node does.
const MAX_PENDING_SESSION_CHANGES: usize = 150_000;
/// Interval between checks of the number of pending changes.
const BACKPRESSURE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Capacity, in batches, of the queue to the task that records lag. Installation blocks while the queue is full.
const LAG_RECORDER_QUEUE_CAPACITY: usize = 64;
/// Number of sessions from a snapshot that are installed in one call.
const SNAPSHOT_CHUNK_SESSIONS: usize = 4096;

/// The shared histogram of replication lag. Locked once per installed batch and once per status request.
pub(super) type SharedLagHistogram = Arc<Mutex<LagHistogram>>;

/// Publishes the data plane's session and neighbour changes to the state group.
pub(super) async fn publish_data_plane_changes(
    mut events: Mailbox<Event>,
    state: StateGroupHandle,
    clock: Clock,
) {
    while let Some(event) = events.next().await {
        while state.queued_change_count() >= MAX_PENDING_SESSION_CHANGES {
            clock
                .wait_until(Some(clock.now() + BACKPRESSURE_POLL_INTERVAL))
                .await;
        }
        let (sessions, neighbors) = match event {
            Event::Sessions(changes) => (changes, Vec::new()),
            Event::Neighbors(records) => (Vec::new(), records),
            Event::FirstPacket { .. } => continue,
        };
        if let Err(refused) = state.queue_for_replication(sessions, neighbors) {
            eprintln!("{refused}");
        }
    }
}

/// Spawns the tasks that install committed changes in the data plane and record their lag.
pub(super) fn spawn_session_install_tasks(
    changes: ChangeStream,
    data_plane: &Handle,
    lags: &SharedLagHistogram,
    clock: Clock,
    subsystem: &mut Subsystem,
) {
    let (lag_queue, installed_batches) = mailbox(LAG_RECORDER_QUEUE_CAPACITY);
    subsystem.spawn(
        "program",
        install_committed_changes(changes, data_plane.clone(), lag_queue, clock),
    );
    let recorder = record_replication_lag(
        installed_batches,
        data_plane.clone(),
        Arc::clone(lags),
        clock,
    );
    subsystem.spawn("note", recorder);
}

async fn install_committed_changes(
    mut changes: ChangeStream,
    data_plane: Handle,
    lag_queue: MailboxSender<Vec<u64>>,
    clock: Clock,
) {
    while let Some(committed) = changes.next().await {
        let done = match committed {
            CommittedUpdate::Snapshot(state) => {
                let mut records = state.sessions().map(SessionChange::Put);
                loop {
                    let chunk: Vec<_> = records.by_ref().take(SNAPSHOT_CHUNK_SESSIONS).collect();
                    if chunk.is_empty() {
                        break true;
                    }
                    if data_plane
                        .replication()
                        .install_session_changes(chunk, clock.now())
                        .await
                        .is_err()
                    {
                        break false;
                    }
                }
            }
            CommittedUpdate::Batch {
                is_local,
                sessions,
                neighbors,
                applied_at,
                ..
            } => {
                let opened = if is_local {
                    Vec::new()
                } else {
                    creation_times_ms(&sessions)
                };
                try_install_in_data_plane(&data_plane, sessions, neighbors, applied_at).await
                    && (opened.is_empty() || lag_queue.send(opened).await.is_ok())
            }
        };
        if !done {
            return;
        }
    }
}

async fn try_install_in_data_plane(
    data_plane: &Handle,
    sessions: Vec<SessionChange>,
    neighbors: Vec<NeighborRecord>,
    agreed_at: Instant,
) -> bool {
    (neighbors.is_empty()
        || data_plane
            .replication()
            .install_neighbors(neighbors)
            .await
            .is_ok())
        && data_plane
            .replication()
            .install_session_changes(sessions, agreed_at)
            .await
            .is_ok()
}

/// The creation times of the sessions in `changes`, in Unix milliseconds.
fn creation_times_ms(changes: &[SessionChange]) -> Vec<u64> {
    changes
        .iter()
        .filter_map(|change| match change {
            SessionChange::Put(record) => Some(record.opened_unix_ms),
            SessionChange::Remove { .. } => None,
        })
        .collect()
}

/// Records the replication lag of each installed session. A digest request serves as a barrier: the session processors
/// reply only after all earlier installs. Creation times are rounded down to milliseconds, so lag is never
/// underestimated.
async fn record_replication_lag(
    mut batches: Mailbox<Vec<u64>>,
    data_plane: Handle,
    lags: SharedLagHistogram,
    clock: Clock,
) {
    while let Some(opened) = batches.next().await {
        if let Ok(request) = data_plane
            .replication()
            .request_session_table_digest()
            .await
        {
            let _stopped = request.wait().await;
        }
        let arrived = clock.unix_nanos(clock.now());
        let mut lags = lags.lock();
        for at in opened {
            lags.add(arrived.saturating_sub(at.saturating_mul(1_000_000)));
        }
    }
}
