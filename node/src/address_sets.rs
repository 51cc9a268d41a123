//! Fills address-sets from host names and URLs.
//!
//! ```text
//! fetcher (active node) ──► State ──► merge ──► reconciler ──► data plane
//!        peer ◄──replica──►   └──► files
//! ```
//!
//! Each list and each host name has one versioned copy. Both nodes take the newer one, so none of this needs a quorum.

mod download;
mod fetcher;
mod files;
mod health;
mod merge;
mod replica;
mod resolver;
mod state;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use forwarding::PuntHandle;
use runtime::{Clock, Shutdown, watch};

use self::merge::Merged;
use self::state::State;
use crate::configuration::running::RunningConfig;
use crate::peer::rpc::PeerClient;
use crate::plan::firewall::Fetched;
use crate::roles::Roles;

/// The shortest time between two changes of the sets, each of which makes the data plane revalidate all sessions.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);

/// The fetched part of one address-set.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct SetStatus {
    /// The number of ranges after merging.
    pub(crate) ranges: u64,
    /// When the list was last downloaded or, without a list, the addresses last changed; `None` without a copy.
    pub(crate) fetched_unix_ms: Option<u64>,
    /// The error of the last fetch, if it failed.
    pub(crate) error: Option<String>,
    /// A checksum of the addresses, which is equal on nodes with the same ones.
    pub(crate) checksum: u64,
}

/// This node's copies of the fetched lists and resolved host names. Clones share the same state.
#[derive(Clone)]
pub(crate) struct AddressSets {
    directory: PathBuf,
    state: watch::Sender<State>,
    merged: watch::Sender<Merged>,
    fetched: watch::Sender<Fetched>,
}

impl AddressSets {
    /// Reads the stored copies of the sets in `valid`.
    pub(crate) fn load(data_directory: &Path, valid: &Valid) -> Self {
        let directory = data_directory.join(files::DIRECTORY);
        let mut state = State::default();
        state.configure(valid);
        state.copies = files::read(&directory, state.sources.keys());
        let merged = Merged::default().updated(&state.sets, &state.copies);
        Self {
            directory,
            state: watch::Sender::new(state),
            fetched: watch::Sender::new(merged.fetched()),
            merged: watch::Sender::new(merged),
        }
    }

    pub(crate) fn fetched(&self) -> Arc<Fetched> {
        self.fetched.get()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Fetched> {
        self.fetched.subscribe()
    }

    /// Passes changed copies to the reconciler.
    async fn publish(&self) {
        let mut changes = self.state.subscribe();
        loop {
            let (sets, copies) = {
                let state = changes.get_and_update();
                (state.sets.clone(), state.copies.clone())
            };
            let old = self.merged.cloned();
            if let Ok(new) = tokio::task::spawn_blocking(move || old.updated(&sets, &copies)).await
            {
                if !new.has_same_addresses(&self.merged.get()) {
                    self.fetched.send(new.fetched());
                }
                self.merged.send(new);
            }
            tokio::time::sleep(PUBLISH_INTERVAL).await;
            let _the_sender_is_in_self = changes.changed().await;
        }
    }
}

/// The task that fetches address sets, replicates them with the peer and stores them on disk.
pub(crate) struct AddressSetTask {
    pub(crate) sets: AddressSets,
    pub(crate) clock: Clock,
    pub(crate) punt: PuntHandle,
    pub(crate) roles: Roles,
    pub(crate) peer: PeerClient,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// The resolvers of an expired lease, which the DNS forwarder also falls back on.
    pub(crate) last_resolvers: watch::Receiver<Vec<IpAddr>>,
}

impl AddressSetTask {
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        // Only the shutdown branch completes.
        tokio::select! {
            () = self.follow_configuration() => {}
            () = fetcher::supervise(&self) => {}
            () = replica::pull(&self) => {}
            () = self.sets.publish() => {}
            () = files::keep(&self.sets) => {}
            () = shutdown.requested() => {}
        }
    }

    async fn follow_configuration(&self) {
        let (mut running, mut last) = (self.running.clone(), self.last_resolvers.clone());
        loop {
            let valid = Arc::clone(&running.get_and_update().valid);
            let fallback = last.get_and_update().to_vec();
            let router = valid.router(&self.peer.site.router);
            let resolvers = router.map(|it| it.resolvers.clone());
            let resolvers = resolvers.filter(|it| !it.is_empty()).unwrap_or(fallback);
            self.sets.state.send_if_modified(|state| {
                let has_changed = state.configure(&valid) || state.resolvers != resolvers;
                state.resolvers = resolvers;
                has_changed
            });
            // Cancel safe: both only wait.
            tokio::select! {
                Ok(()) = running.changed() => {}
                Ok(()) = last.changed() => {}
                else => return std::future::pending().await,
            }
        }
    }

    /// Returns once a set has a host name or a URL.
    async fn wait_for_sources(&self) {
        let mut state = self.sets.state.subscribe();
        let _the_sender_is_in_self = state.wait_for(|it| !it.sources.is_empty()).await.is_ok();
    }
}
