//! Owns the fetched addresses, and publishes them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use context::NodeContext;
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, MailboxSender, watch};
use tokio::sync::oneshot;
use types::Instant;

use super::AddressSets;
use super::fetcher::FetcherThread;
use super::state::{AddressListIndex, AddressSetState, FetchedAddressList, SourceKey};
use crate::outbound::Link;

/// The minimum time between two address-set updates, each of which makes the data plane revalidate all sessions.
const MIN_SET_UPDATE_INTERVAL: Duration = Duration::from_millis(500);

const FETCHER_RESTART_DELAY: Duration = Duration::from_secs(2);

/// The capacity of the address-set actor's mailbox. Senders wait while it is full.
pub(super) const MAILBOX_CAPACITY: usize = 64;

pub(super) enum AddressSetMessage {
    /// The configuration, the DNS servers or a redundancy group's role has changed.
    Reconfigure,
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
pub(super) struct AddressSetActor {
    pub(super) ctx: NodeContext,
    /// The DNS servers of the last DHCP lease, even if it has expired; used if the router has no others.
    pub(super) dhcp_learned_resolvers: watch::Receiver<Vec<IpAddr>>,
    pub(super) state: AddressSetState,
    pub(super) published: AddressSets,
    pub(super) link: Link,
    pub(super) mailbox: Mailbox<AddressSetMessage>,
    pub(super) sender: MailboxSender<AddressSetMessage>,
    pub(super) role_changes: watch::Receiver<()>,
    pub(super) fetcher: Option<FetcherThread>,
    pub(super) fetcher_restart_at: Option<Instant>,
    pub(super) merge_at: Option<Instant>,
    pub(super) earliest_merge_at: Instant,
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
            Ok(()) = self.ctx.running_config.changed() => Some(AddressSetMessage::Reconfigure),
            Ok(()) = self.dhcp_learned_resolvers.changed(), if has_sources => Some(AddressSetMessage::Reconfigure),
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
        let has_work = !self.state.source_settings.is_empty();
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
                self.link.clone(),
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
        self.state.configure(valid.committed());
        let router = valid.router(&self.ctx.identity.router);
        let resolvers = router
            .map(|it| &it.upstream_dns_servers)
            .filter(|it| !it.is_empty());
        let fallback = self.dhcp_learned_resolvers.get();
        self.state.resolvers = resolvers.unwrap_or(&fallback).clone();
    }

    /// Publishes the copies if any address has changed, and merges those of each address-set for its status.
    async fn merge_and_publish(&mut self) {
        let (state, old) = (self.published.state.get(), self.published.merged.get());
        let (fetched, before) = (state.fetched_addresses(), self.published.fetched.get());
        if !plan::fetched::are_same(&fetched, &before) {
            self.published.fetched.send(fetched);
            self.earliest_merge_at = self.ctx.clock.now() + MIN_SET_UPDATE_INTERVAL;
        }
        let merge = move || old.with_changed_sets_merged(&state.sources_by_set, &state.copies);
        if let Ok(new) = tokio::task::spawn_blocking(merge).await {
            self.published.merged.send(new);
        }
    }
}
