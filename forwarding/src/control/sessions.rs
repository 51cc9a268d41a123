//! Lists sessions and their traffic, in pieces small enough not to delay packets.

use session::PerServiceSessionStats;
use session::table::ClientSample;
use types::SessionId;

use crate::control::context::DataPlaneContext;
use crate::model::error::Stopped;
use crate::shard::table_reader::{SessionRow, SessionTraffic};
use crate::worker::command::Command;

/// The number of sessions per worker in one request for traffic counters. Each session costs two kernel lookups.
const SESSIONS_PER_TRAFFIC_QUERY: usize = 64;

/// Queries the session tables.
#[derive(Clone, Copy)]
pub struct SessionsHandle<'a>(pub(super) &'a DataPlaneContext);

impl SessionsHandle<'_> {
    /// Calls `each` for every session. Workers keep forwarding between chunks, so the result is not an atomic snapshot.
    pub async fn list(self, mut each: impl FnMut(SessionRow) + Send) -> Result<(), Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut cursors: Vec<_> = pool.workers.iter().map(|worker| (worker, 0)).collect();
        while !cursors.is_empty() {
            let mut answers = Vec::new();
            for (worker, from) in cursors {
                let command = |reply| Command::ListSessions(from, reply);
                answers.push((worker, worker.send_with_reply_channel(command).await?));
            }
            cursors = Vec::new();
            for (worker, answer) in answers {
                let (records, rest) = answer.await.map_err(|_| Stopped)?;
                records.into_iter().for_each(&mut each);
                cursors.extend(rest.map(|from| (worker, from)));
            }
        }
        Ok(())
    }

    /// Collects each worker's session and traffic counts by service, tenant and interface, and its new sample of the
    /// traffic per client. The call resets counts, so there must be only one caller.
    pub async fn take_traffic_samples(
        self,
    ) -> Result<(Vec<PerServiceSessionStats>, Vec<Option<ClientSample>>), Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let (mut shares, mut clients) = (Vec::new(), Vec::new());
        for worker in &self.0.worker_pool.load_full().workers {
            let (by_service, by_client) = worker.request(Command::SessionBreakdown).await?;
            shares.extend(by_service);
            clients.push(by_client);
        }
        Ok((shares, clients))
    }

    /// The traffic that this node has counted for `sessions`. Sessions that have ended are omitted.
    pub async fn traffic(
        self,
        sessions: &[SessionId],
    ) -> Result<Vec<(SessionId, SessionTraffic)>, Stopped> {
        let _reshard_guard = self.0.reshard_lock.read().await;
        let pool = self.0.worker_pool.load_full();
        let mut volumes = Vec::with_capacity(sessions.len());
        // The owning worker of a session ID is unknown, so every worker is queried.
        for chunk in sessions.chunks(SESSIONS_PER_TRAFFIC_QUERY * pool.workers.len().max(1)) {
            let mut answers = Vec::new();
            for worker in &pool.workers {
                let command = |reply| Command::ReadTraffic(chunk.to_vec(), reply);
                answers.push(worker.send_with_reply_channel(command).await?);
            }
            for answer in answers {
                volumes.extend(answer.await.map_err(|_| Stopped)?);
            }
        }
        Ok(volumes)
    }

    /// The configured size of the session table.
    #[must_use]
    pub fn max_sessions(self) -> u64 {
        self.0.running_plan.load().topology.plan.limits.max_sessions as u64
    }
}
