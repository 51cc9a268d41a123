//! Fills address-sets from host names and URLs.
//!
//! ```text
//! fetcher (active node) ──► SetActor ──► merge ──► reconciler ──► data plane
//!        peer ◄──replica──►   └──► files
//! ```
//!
//! A source is a downloaded list or a host name. Each has one versioned copy of its addresses. Both nodes keep the
//! newer copy, so none of this needs a quorum.

mod download;
mod fetcher;
mod files;
mod health;
mod lookups;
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
use runtime::actor::{Actor, Event};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, MailboxSender, Subsystem, watch};
use tokio::sync::oneshot;
use types::Instant;

use self::fetcher::FetcherThread;
use self::merge::MergedSets;
use self::state::{AddressListIndex, AddressSetState, FetchedAddressList, SourceKey};
use crate::configuration::running::RunningConfig;
use crate::peer::replicator::Replicator;
use crate::peer::rpc::PeerClient;
use crate::plan::firewall::FetchedAddresses;
use crate::roles::GroupRoles;

/// The minimum time between two address-set updates, each of which makes the data plane revalidate all sessions.
const MIN_SET_UPDATE_INTERVAL: Duration = Duration::from_millis(500);
const FETCHER_RESTART_DELAY: Duration = Duration::from_secs(2);
/// The capacity of the address-set actor's mailbox. Senders wait while it is full.
const MAILBOX_CAPACITY: usize = 64;

/// The status of the addresses that one address-set gets from its URL and host names.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct AddressSetStatus {
    /// The number of address ranges in the set, after merging all its sources.
    pub(crate) range_count: u64,
    /// When the set's list was last downloaded or, if it has only host names, when their addresses last changed. `None`
    /// if nothing has been fetched.
    pub(crate) fetched_unix_ms: Option<u64>,
    pub(crate) error: Option<String>,
    /// A checksum of the addresses, which is equal on nodes with the same ones.
    pub(crate) checksum: u64,
}

/// Read access to this node's downloaded address lists and resolved host names.
#[derive(Clone)]
pub(crate) struct AddressSets {
    directory: PathBuf,
    state: watch::Sender<AddressSetState>,
    merged: watch::Sender<MergedSets>,
    fetched: watch::Sender<FetchedAddresses>,
    /// The hash of the peer's [`AddressListIndex`], as sent in its last request.
    peer_index_digest: watch::Sender<u64>,
    lookups: watch::Sender<lookups::PendingLookups>,
}

impl AddressSets {
    /// Loads the stored addresses of each address-set in the configuration `valid` from `data_directory`.
    pub(crate) fn load(data_directory: &Path, valid: &Valid) -> Self {
        let directory = data_directory.join(files::ADDRESS_SETS_DIRECTORY);
        let mut state = AddressSetState::default();
        state.configure(valid);
        let stored = files::stored_lists(&directory);
        state.copies =
            files::read_address_files(&directory, state.source_settings.keys().chain(&stored));
        state.configure(valid);
        let merged =
            MergedSets::default().with_changed_sets_merged(&state.sources_by_set, &state.copies);
        Self {
            directory,
            fetched: watch::Sender::new(state.fetched_addresses()),
            state: watch::Sender::new(state),
            merged: watch::Sender::new(merged),
            peer_index_digest: watch::Sender::default(),
            lookups: watch::Sender::default(),
        }
    }

    pub(crate) fn fetched_addresses(&self) -> Arc<FetchedAddresses> {
        self.fetched.get()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<FetchedAddresses> {
        self.fetched.subscribe()
    }

    /// Starts the actors that fetch, replicate and store the addresses of address-sets.
    pub(crate) fn start(
        &self,
        ctx: AddressSetContext,
        replicator: &Replicator,
        subsystem: &mut Subsystem,
    ) {
        let (clock, (sender, mailbox)) = (ctx.clock, mailbox(MAILBOX_CAPACITY));
        let stream = replica::AddressSetReplication {
            state: self.state.subscribe(),
            peer_index_digest: self.peer_index_digest.subscribe(),
            actor_mailbox: sender.clone(),
            peer: ctx.peer.clone(),
        };
        replicator.spawn_stream(stream, subsystem);
        let writer = files::AddressFileWriter::new(self, sender.clone());
        subsystem.spawn_actor("address-set files", clock, writer);
        let actor = AddressSetActor {
            role_changes: ctx.roles.subscribe_to_changes(),
            ctx,
            state: AddressSetState::clone(&self.state.get()),
            published: self.clone(),
            lookups: self.lookups.subscribe(),
            mailbox,
            sender,
            fetcher: None,
            fetcher_restart_at: None,
            merge_at: None,
            earliest_merge_at: Instant::START,
        };
        subsystem.spawn_actor("address-sets", clock, actor);
    }
}

pub(crate) struct AddressSetContext {
    pub(crate) clock: Clock,
    pub(crate) punt: PuntHandle,
    pub(crate) roles: GroupRoles,
    pub(crate) peer: PeerClient,
    pub(crate) running_config: watch::Receiver<RunningConfig>,
    /// The DNS servers of the last DHCP lease, even if it has expired; used if the router has no others.
    pub(crate) dhcp_learned_resolvers: watch::Receiver<Vec<IpAddr>>,
}

enum AddressSetMessage {
    /// The configuration, the DNS servers or a redundancy group's role has changed.
    Reconfigure,
    /// A lookup of a single name has started or ended.
    LookupsChanged,
    /// The addresses that this node has fetched for a list or host name. The reply is an error if they exceed the total
    /// range limit.
    Fetched(
        SourceKey,
        FetchedAddressList,
        oneshot::Sender<Result<(), String>>,
    ),
    /// A download or DNS lookup has ended, with its error, or `None` on success.
    FetchFinished(SourceKey, Option<String>),
    FetcherEnded(anyhow::Result<()>),
    /// The peer's index of fetched address lists, or `None` if the peer is unreachable.
    PeerIndex(Option<AddressListIndex>),
    PeerCopy(SourceKey, FetchedAddressList),
    /// The fetched addresses were written to disk, with the error, or `None` on success.
    FilesWritten(Option<String>),
}

/// The actor that owns the fetched addresses of all address-sets, and runs the fetcher thread while this node is
/// active.
struct AddressSetActor {
    ctx: AddressSetContext,
    state: AddressSetState,
    published: AddressSets,
    lookups: watch::Receiver<lookups::PendingLookups>,
    mailbox: Mailbox<AddressSetMessage>,
    sender: MailboxSender<AddressSetMessage>,
    role_changes: watch::Receiver<()>,
    fetcher: Option<FetcherThread>,
    fetcher_restart_at: Option<Instant>,
    merge_at: Option<Instant>,
    earliest_merge_at: Instant,
}

impl Actor for AddressSetActor {
    type Message = AddressSetMessage;

    async fn receive(&mut self) -> Option<AddressSetMessage> {
        let has_sources = !self.state.source_settings.is_empty();
        let ended = async { Some(self.fetcher.as_mut()?.wait_for_exit().await) };
        // Cancel safe: no branch consumes input until it completes.
        tokio::select! {
            message = self.mailbox.next() => message,
            Some(result) = ended => Some(AddressSetMessage::FetcherEnded(result)),
            Ok(()) = self.lookups.changed() => Some(AddressSetMessage::LookupsChanged),
            Ok(()) = self.ctx.running_config.changed() => Some(AddressSetMessage::Reconfigure),
            Ok(()) = self.ctx.dhcp_learned_resolvers.changed(), if has_sources => Some(AddressSetMessage::Reconfigure),
            Ok(()) = self.role_changes.changed(), if has_sources => Some(AddressSetMessage::Reconfigure),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let deadlines = [self.merge_at, self.fetcher_restart_at];
        deadlines.into_iter().flatten().min()
    }

    async fn handle(&mut self, event: Event<AddressSetMessage>, now: Instant) {
        match event {
            Event::Started => self.apply_running_config(),
            Event::Message(message) => self.handle_message(message, now),
            Event::Deadline => {}
        }
        for _ in 0..MAILBOX_CAPACITY {
            let Some(message) = self.mailbox.try_next() else {
                break;
            };
            self.handle_message(message, now);
        }
        self.fetcher_restart_at.take_if(|at| now >= *at);
        let has_work = !self.state.source_settings.is_empty() || !self.lookups.get().is_empty();
        let should_fetch = self.ctx.roles.is_active() && has_work;
        if !should_fetch {
            self.state.fetch_results.clear();
            self.fetcher.iter_mut().for_each(FetcherThread::stop);
        }
        self.state.update_peer_differences(now);
        if self.published.state.send_if_changed(self.state.clone()) {
            self.merge_at = Some(self.earliest_merge_at);
        }
        if should_fetch && self.fetcher.is_none() && self.fetcher_restart_at.is_none() {
            let state = self.published.state.subscribe();
            self.fetcher = Some(FetcherThread::start(
                &self.ctx,
                state,
                self.lookups.clone(),
                self.sender.clone(),
            ));
        }
        if self.merge_at.take_if(|at| now >= *at).is_some() {
            self.merge_and_publish().await;
        }
    }
}

impl AddressSetActor {
    fn handle_message(&mut self, message: AddressSetMessage, now: Instant) {
        let state = &mut self.state;
        match message {
            AddressSetMessage::Reconfigure => self.apply_running_config(),
            AddressSetMessage::LookupsChanged => {}
            AddressSetMessage::Fetched(key, copy, reply) => {
                drop(reply.send(state.store_fetched(&key, copy)));
            }
            AddressSetMessage::FetchFinished(key, error) => state.record_fetch_result(&key, error),
            AddressSetMessage::FetcherEnded(result) => {
                self.fetcher = None;
                if let Err(error) = result {
                    let error = format!("cannot open connections: {error:#}");
                    let keys = state.source_settings.keys().cloned();
                    state.fetch_results = keys.map(|key| (key, Some(error.clone()))).collect();
                    self.fetcher_restart_at = Some(now + FETCHER_RESTART_DELAY);
                }
            }
            AddressSetMessage::PeerIndex(index) => state.peer_index = index,
            AddressSetMessage::PeerCopy(key, copy) => {
                state.store_if_newer(&key, copy);
                state.differs_from_peer_since.remove(&key);
            }
            AddressSetMessage::FilesWritten(error) => state.file_error = error,
        }
    }

    fn apply_running_config(&mut self) {
        let valid = Arc::clone(&self.ctx.running_config.get().valid);
        self.state.configure(&valid);
        let router = valid.router(&self.ctx.peer.site.router);
        let resolvers = router
            .map(|it| &it.upstream_dns_servers)
            .filter(|it| !it.is_empty());
        let fallback = self.ctx.dhcp_learned_resolvers.get();
        self.state.resolvers = resolvers.unwrap_or(&fallback).clone();
    }

    /// Publishes the copies if any address has changed, and merges those of each address-set for its status.
    async fn merge_and_publish(&mut self) {
        let (state, old) = (self.published.state.get(), self.published.merged.get());
        let (fetched, before) = (state.fetched_addresses(), self.published.fetched.get());
        let mut pairs = fetched.values().zip(before.values());
        if !fetched.keys().eq(before.keys()) || !pairs.all(|(new, old)| Arc::ptr_eq(new, old)) {
            self.published.fetched.send(fetched);
            self.earliest_merge_at = self.ctx.clock.now() + MIN_SET_UPDATE_INTERVAL;
        }
        let merge = move || old.with_changed_sets_merged(&state.sources_by_set, &state.copies);
        if let Ok(new) = tokio::task::spawn_blocking(merge).await {
            self.published.merged.send(new);
        }
    }
}
