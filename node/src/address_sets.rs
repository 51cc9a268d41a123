//! Fills address-sets from host names and URLs.
//!
//! ```text
//! fetcher (active node) ──► SetActor ──► merge ──► reconciler ──► data plane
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
use runtime::actor::{Actor, Event};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, MailboxSender, Subsystem, watch};
use tokio::sync::oneshot;
use types::Instant;

use self::fetcher::FetcherThread;
use self::merge::Merged;
use self::state::{Index, Key, SetCopy, State};
use crate::configuration::running::RunningConfig;
use crate::peer::replicator::Replicator;
use crate::peer::rpc::PeerClient;
use crate::plan::firewall::Fetched;
use crate::roles::Roles;

/// The shortest time between two changes of the sets, each of which makes the data plane revalidate all sessions.
const MERGE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause before a failed fetcher thread starts again.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// Senders wait while the mailbox is full.
const MAILBOX_CAPACITY: usize = 64;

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

/// The snapshots of this node's fetched lists and resolved host names.
#[derive(Clone)]
pub(crate) struct AddressSets {
    directory: PathBuf,
    state: watch::Sender<State>,
    merged: watch::Sender<Merged>,
    fetched: watch::Sender<Fetched>,
    /// The digest of the peer's index, from its last request.
    peer_digest: watch::Sender<u64>,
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
            peer_digest: watch::Sender::default(),
        }
    }

    pub(crate) fn fetched(&self) -> Arc<Fetched> {
        self.fetched.get()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Fetched> {
        self.fetched.subscribe()
    }

    /// Starts the actors that fetch, replicate and store the copies.
    pub(crate) fn start(&self, ctx: Context, replicator: &Replicator, subsystem: &mut Subsystem) {
        let (clock, (sender, mailbox)) = (ctx.clock, mailbox(MAILBOX_CAPACITY));
        let stream = replica::CopyStream {
            state: self.state.subscribe(),
            peer_digest: self.peer_digest.subscribe(),
            owner: sender.clone(),
            peer: ctx.peer.clone(),
        };
        replicator.spawn(stream, subsystem);
        let writer = files::Writer::new(self, sender.clone());
        subsystem.spawn_actor("address-set files", clock, writer);
        let actor = SetActor {
            role_changes: ctx.roles.changes(),
            ctx,
            state: State::clone(&self.state.get()),
            published: self.clone(),
            mailbox,
            sender,
            fetcher: None,
            restart_at: None,
            merge_at: None,
            merge_pause_end: Instant::START,
        };
        subsystem.spawn_actor("address-sets", clock, actor);
    }
}

pub(crate) struct Context {
    pub(crate) clock: Clock,
    pub(crate) punt: PuntHandle,
    pub(crate) roles: Roles,
    pub(crate) peer: PeerClient,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// The resolvers of an expired lease, which the DNS forwarder also falls back on.
    pub(crate) last_resolvers: watch::Receiver<Vec<IpAddr>>,
}

enum Message {
    /// The configuration, the resolvers or a role has changed.
    Reconfigure,
    /// A copy that this node has fetched. The reply says whether it fits.
    Fetched(Key, SetCopy, oneshot::Sender<Result<(), String>>),
    /// The error of an attempt to fetch, or `None` for a success.
    Attempted(Key, Option<String>),
    FetcherEnded(anyhow::Result<()>),
    /// `None` if the peer is unreachable.
    PeerIndex(Option<Index>),
    PeerCopy(Key, SetCopy),
    /// The error of the last write, or `None` for a success.
    Written(Option<String>),
}

/// Owns the copies, and runs the fetcher while this node is active.
struct SetActor {
    ctx: Context,
    state: State,
    published: AddressSets,
    mailbox: Mailbox<Message>,
    sender: MailboxSender<Message>,
    role_changes: watch::Receiver<()>,
    fetcher: Option<FetcherThread>,
    restart_at: Option<Instant>,
    merge_at: Option<Instant>,
    merge_pause_end: Instant,
}

impl Actor for SetActor {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        let has_sources = !self.state.sources.is_empty();
        let ended = async { Some(self.fetcher.as_mut()?.ended().await) };
        // Cancel safe: no branch consumes input until it completes.
        tokio::select! {
            message = self.mailbox.next() => message,
            Some(result) = ended => Some(Message::FetcherEnded(result)),
            Ok(()) = self.ctx.running.changed() => Some(Message::Reconfigure),
            Ok(()) = self.ctx.last_resolvers.changed(), if has_sources => Some(Message::Reconfigure),
            Ok(()) = self.role_changes.changed(), if has_sources => Some(Message::Reconfigure),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.merge_at.into_iter().chain(self.restart_at).min()
    }

    async fn handle(&mut self, event: Event<Message>, now: Instant) {
        match event {
            Event::Started => self.configure(),
            Event::Message(message) => self.apply(message, now),
            Event::Deadline => {}
        }
        for _ in 0..MAILBOX_CAPACITY {
            let Some(message) = self.mailbox.try_next() else {
                break;
            };
            self.apply(message, now);
        }
        self.restart_at.take_if(|at| now >= *at);
        let should_fetch = self.ctx.roles.is_active() && !self.state.sources.is_empty();
        if !should_fetch {
            self.state.outcomes.clear();
            self.fetcher.iter_mut().for_each(FetcherThread::stop);
        }
        self.state.update_differences(now);
        if self.published.state.send_if_changed(self.state.clone()) {
            self.merge_at = Some(self.merge_pause_end);
        }
        if should_fetch && self.fetcher.is_none() && self.restart_at.is_none() {
            let state = self.published.state.subscribe();
            self.fetcher = Some(FetcherThread::start(&self.ctx, state, self.sender.clone()));
        }
        if self.merge_at.take_if(|at| now >= *at).is_some() {
            self.merge().await;
        }
    }
}

impl SetActor {
    fn apply(&mut self, message: Message, now: Instant) {
        let state = &mut self.state;
        match message {
            Message::Reconfigure => self.configure(),
            Message::Fetched(key, copy, reply) => drop(reply.send(state.record(&key, copy))),
            Message::Attempted(key, error) if state.sources.contains_key(&key) => {
                let previous = state.outcomes.insert(key.clone(), error.clone()).flatten();
                if let Some(error) = error.filter(|it| previous.as_ref() != Some(it)) {
                    tracing::warn!(%key, %error, "fetch failed; the last copy stays in use");
                }
            }
            Message::Attempted(..) => {}
            Message::FetcherEnded(result) => {
                self.fetcher = None;
                if let Err(error) = result {
                    let error = format!("cannot open connections: {error:#}");
                    let keys = state.sources.keys().cloned();
                    state.outcomes = keys.map(|key| (key, Some(error.clone()))).collect();
                    self.restart_at = Some(now + RESTART_DELAY);
                }
            }
            Message::PeerIndex(index) => state.peer = index,
            Message::PeerCopy(key, copy) => {
                state.offer(&key, copy);
                state.differences.remove(&key);
            }
            Message::Written(error) => state.file_error = error,
        }
    }

    fn configure(&mut self) {
        let valid = Arc::clone(&self.ctx.running.get().valid);
        self.state.configure(&valid);
        let router = valid.router(&self.ctx.peer.site.router);
        let resolvers = router.map(|it| &it.resolvers).filter(|it| !it.is_empty());
        let fallback = self.ctx.last_resolvers.get();
        self.state.resolvers = resolvers.unwrap_or(&fallback).clone();
    }

    /// Passes changed addresses to the reconciler.
    async fn merge(&mut self) {
        let (state, old) = (self.published.state.get(), self.published.merged.get());
        let merge = move || old.updated(&state.sets, &state.copies);
        if let Ok(new) = tokio::task::spawn_blocking(merge).await {
            if !new.has_same_addresses(&self.published.merged.get()) {
                self.published.fetched.send(new.fetched());
                self.merge_pause_end = self.ctx.clock.now() + MERGE_INTERVAL;
            }
            self.published.merged.send(new);
        }
    }
}
