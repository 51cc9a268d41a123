//! Runs single lookups and connections for other parts of the node. The fetcher thread does it, because it owns the node's
//! link through the data plane, so this works only on an active node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use runtime::watch;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::AddressSets;
use super::resolver::Resolver;
use crate::local_services::DataPlaneConnector;

/// Further jobs are refused.
const MAX_PENDING_LOOKUPS: usize = 64;
/// Together with the longest series of echo requests, this stays below the time limit of the API call.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

type Job = Arc<dyn Fn(DataPlaneConnector) -> BoxFuture<'static, ()> + Send + Sync>;

/// The jobs whose callers are waiting, by a random ID.
pub(super) type PendingLookups = BTreeMap<u64, Job>;

/// Ends a job when it is dropped. The thread runs while there is one.
pub(crate) struct JobGuard(watch::Sender<PendingLookups>, u64);

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.0.send_modify(|all| drop(all.remove(&self.1)));
    }
}

impl AddressSets {
    /// Runs `work`, and returns its first value. The second lives as long as the guard.
    async fn run_job<
        T: Send + 'static,
        K: Send,
        F: Future<Output = Result<(T, K)>> + Send + 'static,
    >(
        &self,
        work: impl Fn(DataPlaneConnector) -> F + Send + Sync + 'static,
    ) -> Result<(T, JobGuard)> {
        ensure!(
            self.lookups.get().len() < MAX_PENDING_LOOKUPS,
            "too many lookups are pending; retry later"
        );
        let (sender, mut answer) = mpsc::channel(1);
        let job: Job = Arc::new(move |connector| {
            let (work, sender) = (work(connector), sender.clone());
            Box::pin(async move {
                let mut kept = None;
                drop(
                    sender.try_send(
                        work.await
                            .map(|(value, guard)| (value, kept.insert(guard)).0),
                    ),
                );
                std::future::pending::<()>().await;
            })
        });
        let guard = JobGuard(self.lookups.clone(), rand::random());
        self.lookups
            .send_modify(|all| drop(all.insert(guard.1, job)));
        let answer = tokio::time::timeout(LOOKUP_TIMEOUT, answer.recv()).await;
        Ok((answer.ok().flatten().context("no answer in time")??, guard))
    }

    /// Asks `servers` for the addresses of `name`, and returns them with IPv4 first.
    pub(crate) async fn look_up(&self, name: String, servers: Vec<IpAddr>) -> Result<Vec<IpAddr>> {
        let work = move |connector| {
            let (name, resolver) = (
                name.clone(),
                Resolver {
                    connector,
                    servers: servers.clone(),
                },
            );
            async move { resolver.resolve(&name).await }
        };
        Ok(self.run_job(work).await?.0)
    }

    pub(crate) async fn connect(&self, server: SocketAddr) -> Result<(TcpStream, JobGuard)> {
        let work = move |connector: DataPlaneConnector| async move {
            let (stream, admission) = connector.connect_tcp(server).await?;
            Ok((stream.into_std()?, admission))
        };
        self.run_job(work).await
    }

    /// Keeps the link open between other jobs.
    pub(crate) fn keep_link(&self) -> JobGuard {
        let guard = JobGuard(self.lookups.clone(), rand::random());
        self.lookups
            .send_modify(|all| drop(all.insert(guard.1, Arc::new(|_| async {}.boxed()))));
        guard
    }
}

/// Runs one task for each pending job.
pub(super) async fn serve_lookups(
    connector: DataPlaneConnector,
    mut pending: watch::Receiver<PendingLookups>,
) {
    let mut tasks = BTreeMap::<u64, JoinSet<()>>::new();
    pending.mark_changed();
    while pending.changed().await.is_ok() {
        let jobs = pending.get();
        tasks.retain(|id, _| jobs.contains_key(id));
        for (id, job) in jobs.iter() {
            tasks
                .entry(*id)
                .or_insert_with(|| JoinSet::from_iter([job(connector.clone())]));
        }
    }
}
