//! Resolves single host names for ping and traceroute. The fetcher thread does it, because it owns the node's link
//! through the data plane.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use runtime::watch;
use tokio::task::JoinSet;

use super::AddressSets;
use super::resolver::Resolver;
use crate::local_services::DataPlaneConnector;

/// Further lookups are refused.
const MAX_PENDING_LOOKUPS: usize = 32;
/// Together with the longest series of echo requests, this stays below the time limit of the API call.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The lookups whose callers are waiting, by a random ID.
pub(super) type PendingLookups = BTreeMap<u64, Lookup>;

#[derive(Clone)]
pub(super) struct Lookup {
    name: String,
    servers: Vec<IpAddr>,
    result: watch::Sender<Option<Result<Vec<IpAddr>, String>>>,
}

/// Removes a pending lookup when its caller returns or is cancelled.
struct LookupGuard<'a>(&'a watch::Sender<PendingLookups>, u64);

impl Drop for LookupGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|all| drop(all.remove(&self.1)));
    }
}

impl AddressSets {
    /// Asks `servers` for the addresses of `name`, and returns them with IPv4 first. Works only on an active node.
    pub async fn look_up(&self, name: String, servers: Vec<IpAddr>) -> Result<Vec<IpAddr>, String> {
        if self.lookups.get().len() >= MAX_PENDING_LOOKUPS {
            return Err("too many lookups are pending; retry later".to_owned());
        }
        let (result, mut answer) = watch::channel(None);
        let guard = LookupGuard(&self.lookups, rand::random());
        let lookup = Lookup {
            name,
            servers,
            result,
        };
        self.lookups
            .send_modify(|all| drop(all.insert(guard.1, lookup)));
        let _late = tokio::time::timeout(LOOKUP_TIMEOUT, answer.changed()).await;
        answer
            .cloned()
            .unwrap_or_else(|| Err("no resolver answered in time".to_owned()))
    }
}

/// Runs one task for each pending lookup.
pub(super) async fn serve_lookups(
    connector: DataPlaneConnector,
    mut pending: watch::Receiver<PendingLookups>,
) {
    let mut tasks = BTreeMap::<u64, JoinSet<()>>::new();
    pending.mark_changed();
    while pending.changed().await.is_ok() {
        let lookups = pending.get();
        tasks.retain(|id, _| lookups.contains_key(id));
        for (id, lookup) in lookups.iter() {
            tasks.entry(*id).or_insert_with(|| {
                let (
                    Lookup {
                        name,
                        servers,
                        result,
                    },
                    connector,
                ) = (lookup.clone(), connector.clone());
                JoinSet::from_iter([async move {
                    let answer = Resolver { connector, servers }.resolve(&name).await;
                    result.send(Some(answer.map(|it| it.0).map_err(|it| format!("{it:#}"))));
                }])
            });
        }
    }
}
