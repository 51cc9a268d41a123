//! Lists sessions and their traffic, in pieces small enough not to delay packets.

use session::Share;
use tokio::sync::oneshot;
use types::SessionId;

use crate::control::context::Context;
use crate::model::error::Stopped;
use crate::shard::reader::{SessionRow, Volumes};
use crate::worker::command::Command;

/// Sessions whose volumes are asked for at once: two questions to the kernel for each.
const VOLUMES: usize = 64;

/// Queries the session tables.
#[derive(Clone, Copy)]
pub struct SessionsHandle<'a>(pub(super) &'a Context);

impl SessionsHandle<'_> {
    /// Gives all sessions to `each`. The processors go on with their packets in between, so it is no picture of one moment.
    pub async fn list(self, mut each: impl FnMut(SessionRow) + Send) -> Result<(), Stopped> {
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        let mut rests: Vec<_> = pool.workers.iter().map(|worker| (worker, 0)).collect();
        while !rests.is_empty() {
            let mut answers = Vec::new();
            for (worker, from) in rests {
                let (reply, answer) = oneshot::channel();
                worker.send(Command::Sessions { from, reply }).await?;
                answers.push((worker, answer));
            }
            rests = Vec::new();
            for (worker, answer) in answers {
                let (records, rest) = answer.await.map_err(|_| Stopped)?;
                records.into_iter().for_each(&mut each);
                rests.extend(rest.map(|from| (worker, from)));
            }
        }
        Ok(())
    }

    /// Whose the sessions are, by each processor. What has come and gone is told once: there is to be one caller.
    pub async fn take_shares(self) -> Result<Vec<Share>, Stopped> {
        let _stay = self.0.moving.read().await;
        let mut shares = Vec::new();
        for worker in &self.0.pool.load_full().workers {
            let (reply, answer) = oneshot::channel();
            worker.send(Command::Shares { reply }).await?;
            shares.extend(answer.await.map_err(|_| Stopped)?);
        }
        Ok(shares)
    }

    /// What this node has seen of some sessions. Those that are gone by now are not in the answer.
    pub async fn volumes(
        self,
        sessions: &[SessionId],
    ) -> Result<Vec<(SessionId, Volumes)>, Stopped> {
        let _stay = self.0.moving.read().await;
        let pool = self.0.pool.load_full();
        let mut volumes = Vec::with_capacity(sessions.len());
        // Each session is one worker's, and nobody knows whose.
        for chunk in sessions.chunks(VOLUMES * pool.workers.len().max(1)) {
            let mut answers = Vec::new();
            for worker in &pool.workers {
                let (reply, answer) = oneshot::channel();
                let sessions = chunk.to_vec();
                worker.send(Command::Volumes { sessions, reply }).await?;
                answers.push(answer);
            }
            for answer in answers {
                volumes.extend(answer.await.map_err(|_| Stopped)?);
            }
        }
        Ok(volumes)
    }

    /// The configured size of the session table.
    #[must_use]
    pub fn limit(self) -> u64 {
        self.0.live.load().topology.plan.limits.max_sessions as u64
    }
}
