//! Sends replicated state to the workers, and audits their tables against the committed state.
//!
//! Requests are split into small pieces so that they do not delay packets. A worker handles
//! commands in order, so a digest includes every change installed before it was requested.

use session::table::{Held, Repair};
use tokio::sync::oneshot;
use types::{Coverage, GroupId, Instant, NeighborRecord, SessionChange, ShardSet};

use crate::control::context::Context;
use crate::model::error::Stopped;
use crate::shard::replicate::{RepairCounts, TableReport};
use crate::state::steering::{Arrival, ShardIndex};
use crate::worker::command::Command;
use crate::worker::neighbor_actor::Message;

/// Repairs in one command.
const REPAIRS: usize = 512;

/// Changes in one command: about half a millisecond of a worker's time.
const CHANGES_A_COMMAND: usize = 512;

/// Installs replicated state, and audits and repairs the session tables.
#[derive(Clone, Copy)]
pub struct ReplicationHandle<'a>(pub(super) &'a Context);

impl ReplicationHandle<'_> {
    /// Programs sessions as the cluster has them. Waits while the workers are behind: a standby that
    /// skipped one would lose it at takeover. How late they are in the tables is counted from `agreed_at`.
    pub async fn install(
        self,
        changes: Vec<SessionChange>,
        agreed_at: Instant,
    ) -> Result<(), Stopped> {
        let install = |changes| Command::Install { changes, agreed_at };
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        // Records are large: each is moved once, into the command that carries it.
        let room = changes.len().min(CHANGES_A_COMMAND);
        let workers = pool.workers.iter();
        let mut batches: Vec<_> = workers
            .map(|worker| (worker, Vec::with_capacity(room)))
            .collect();
        for change in changes {
            match &change {
                SessionChange::Put(record) => {
                    let steering = &self.0.shared.steering;
                    let ShardIndex(owner) =
                        steering.shard(&session::Translation::of(record).inside, Arrival::Inside);
                    if let Some((_, batch)) = batches.get_mut(owner) {
                        batch.push(change);
                    }
                }
                // It names no flow: the shard that has the session knows it.
                SessionChange::Remove { .. } => {
                    for (_, batch) in &mut batches {
                        batch.push(change.clone());
                    }
                }
            }
            for (worker, batch) in &mut batches {
                if batch.len() == CHANGES_A_COMMAND {
                    let full = std::mem::replace(batch, Vec::with_capacity(room));
                    worker.send(install(full)).await?;
                }
            }
        }
        for (worker, batch) in batches {
            if !batch.is_empty() {
                worker.send(install(batch)).await?;
            }
        }
        Ok(())
    }

    /// Takes over neighbours as the cluster knows them, so that a takeover asks nobody.
    pub async fn install_neighbors(self, records: Vec<NeighborRecord>) -> Result<(), Stopped> {
        let message = Message::Learn(records);
        self.0.neighbors.send(message).await.map_err(|_| Stopped)
    }

    /// The tables hold this much of what the cluster knows. Until it is everything, TCP without a session
    /// is not reset: see [`Coverage`].
    pub fn set_coverage(self, group: GroupId, coverage: Coverage) {
        self.0.shared.cover(group, coverage);
    }

    /// The flag that lets the standby of `group` forward flooded frames of replicated sessions.
    pub fn forwards_flooded(self, group: GroupId) -> std::sync::Arc<std::sync::atomic::AtomicBool> {
        self.0.shared.forwards_flooded[group].clone()
    }

    /// Asks every processor for its digest, behind everything that it has been sent so far.
    pub async fn request_digest(self) -> Result<PendingReport, Stopped> {
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        let mut answers = Vec::new();
        for worker in &pool.workers {
            let (reply, answer) = oneshot::channel();
            worker.send(Command::Digest { reply }).await?;
            answers.push(answer);
        }
        Ok(PendingReport(answers))
    }

    /// Lists the sessions of some shards that the cluster has been told and that have nothing new to
    /// tell. The processors go on with their packets in between, so it is no picture of one moment.
    pub async fn held(self, shards: &ShardSet) -> Result<Vec<Held>, Stopped> {
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        let mut held = Vec::new();
        for worker in &pool.workers {
            let mut from = Some(0);
            while let Some(place) = from {
                let (reply, answer) = oneshot::channel();
                let shards = shards.clone();
                let command = Command::List {
                    shards,
                    from: place,
                    reply,
                };
                worker.send(command).await?;
                let (listed, next) = answer.await.map_err(|_| Stopped)?;
                held.extend(listed);
                from = next;
            }
        }
        Ok(held)
    }

    /// Mends differences, each unless its session has changed since; waits until that is done.
    pub async fn repair(self, repairs: Vec<Repair>) -> Result<RepairCounts, Stopped> {
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        let mut by_shard = vec![Vec::new(); pool.workers.len()];
        for repair in repairs {
            match &repair {
                Repair {
                    held: None,
                    agreed: Some(record),
                    ..
                } => {
                    let steering = &self.0.shared.steering;
                    let ShardIndex(owner) =
                        steering.shard(&session::Translation::of(record).inside, Arrival::Inside);
                    if let Some(batch) = by_shard.get_mut(owner) {
                        batch.push(repair);
                    }
                }
                // The processor that has the session knows it.
                Repair { .. } => {
                    for batch in &mut by_shard {
                        batch.push(repair.clone());
                    }
                }
            }
        }
        let mut answers = Vec::new();
        for (worker, batch) in pool.workers.iter().zip(by_shard) {
            for chunk in batch.chunks(REPAIRS) {
                let (reply, answer) = oneshot::channel();
                let repairs = chunk.to_vec();
                worker.send(Command::Repair { repairs, reply }).await?;
                answers.push(answer);
            }
        }
        let mut counts = RepairCounts::default();
        for answer in answers {
            counts.join(answer.await.map_err(|_| Stopped)?);
        }
        Ok(counts)
    }
}

/// A [`TableReport`] that has been requested from the workers.
#[derive(Debug)]
pub struct PendingReport(Vec<oneshot::Receiver<TableReport>>);

impl PendingReport {
    /// Waits until every worker has come to the question.
    pub async fn answer(self) -> Result<TableReport, Stopped> {
        let mut whole = TableReport::default();
        for answer in self.0 {
            // Without a bound: a worker's turn never waits, and a thread that ends drops the question.
            let part = answer.await.map_err(|_| Stopped)?;
            whole.digest.join(&part.digest);
            whole.waiting += part.waiting;
            whole.lost_removals += part.lost_removals;
            whole.collisions += part.collisions;
            whole.lags.extend(part.lags);
        }
        Ok(whole)
    }
}
