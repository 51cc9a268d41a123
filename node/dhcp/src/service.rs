//! The DHCP actor. It owns the lease table, and runs the servers, relay agents and clients.
//!
//! It never waits for the disk or the peer. A reply that needs either is parked in the [`LeaseStore`].

mod backlog;
mod clear;
mod clients;
mod context;
mod relays;
#[cfg(test)]
mod server_tests;
mod servers;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::{Clock, Mailbox, watch};
use tokio::sync::oneshot;
use types::{DropReason, Giid, Instant};
use wire::dhcp::{CLIENT_PORT, SERVER_PORT};

pub use self::clear::{ClearedLeases, LeaseSelector};
use self::clients::Clients;
use self::context::Context;
use self::relays::Relays;
use self::servers::{AckAwaitingLeaseCommit, ReceivedRequest, Servers};
use crate::client::{ClientCommand, ClientCommandError, ClientStatus};
use crate::datagram::IncomingMessage;
use crate::handle::ClientLeases;
use crate::names;
use crate::network::{Input, Network};
use crate::plan::Plan;
use crate::status::{self, GrantedLease, Status};
use crate::store::{LeaseFileIoResult, LeaseStore};
use crate::table::{Acknowledgement, LeaseUpdate};
use crate::time::Now;

/// How often a node with a DHCP server or client checks the lease timers, the link states and the wall clock.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the timers in an unchanged lease file are updated. A reboot resumes from them.
const LEASE_TIMER_SAVE_INTERVAL_MS: u64 = 600_000;
/// The maximum number of replies that wait for a disk write or the peer. Further requests are dropped as `queue-full`.
const MAX_DEFERRED_REPLIES: usize = 2_048;
/// The maximum number of received frames that are moved to the per-interface queues before the next DHCP request is
/// served.
const MAX_FRAMES_READ_PER_REQUEST_SERVED: usize = 256;

pub(crate) enum ActorRequest {
    NextUpdate(oneshot::Sender<LeaseUpdate>),
    FinishExchange(Option<Acknowledgement>, oneshot::Sender<bool>),
    MergeUpdate(LeaseUpdate, oneshot::Sender<Acknowledgement>),
    ListGranted(oneshot::Sender<Vec<GrantedLease>>),
    CommandClient(
        (Giid, ClientCommand),
        oneshot::Sender<Result<ClientStatus, ClientCommandError>>,
    ),
    ClearLeases(LeaseSelector, Option<Giid>, oneshot::Sender<ClearedLeases>),
}

pub(crate) enum ServiceMessage {
    Input(Input),
    ActorRequest(ActorRequest),
    Disk(LeaseFileIoResult),
    /// More requests wait for the servers.
    Backlog,
}

/// A DHCP request or reply that is deferred until a disk write or an exchange with the peer completes.
pub(crate) enum DeferredMessage {
    /// A client's request for an address that the peer node owns, and must assign first.
    Claim(Box<ReceivedRequest>),
    Ack(Box<AckAwaitingLeaseCommit>),
    /// The number of leases that an operator has cleared.
    Cleared(u64, oneshot::Sender<ClearedLeases>),
    Update(LeaseUpdate, oneshot::Sender<LeaseUpdate>),
    PeerAck(Acknowledgement, oneshot::Sender<Acknowledgement>),
}

/// The watch channels on which the DHCP actor publishes its state.
#[derive(Clone, Default)]
pub(crate) struct PublishedState {
    pub(crate) plan: watch::Sender<Plan>,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) client_leases: watch::Sender<ClientLeases>,
    pub(crate) dhcp_learned_resolvers: watch::Sender<Vec<IpAddr>>,
    pub(crate) hosts_file: watch::Sender<String>,
    pub(crate) host_limit_violations: types::LimitHits,
}

pub(crate) struct DhcpActor<N> {
    context: Context<N>,
    servers: Servers,
    clients: Clients,
    relays: Relays,
    calls: Mailbox<ActorRequest>,
    outputs: PublishedState,
    tick_at: Instant,
    timers_saved_at: Now,
}

impl<N: Network> Actor for DhcpActor<N> {
    type Message = ServiceMessage;

    async fn receive(&mut self) -> Option<ServiceMessage> {
        // Cancel safe: all branches are.
        tokio::select! {
            input = self.context.network.next_input() => Some(ServiceMessage::Input(input)),
            Some(call) = self.calls.next() => Some(ServiceMessage::ActorRequest(call)),
            Some(result) = self.context.store.await_file_io_result() => Some(ServiceMessage::Disk(result)),
            () = tokio::task::yield_now(), if self.servers.has_backlog() => Some(ServiceMessage::Backlog),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let has_timers = self.context.plan.needs_lease_table
            || self.context.store.write_error.is_some()
            || self.relays.is_awaiting_reply();
        let tick_at = has_timers.then_some(self.tick_at);
        tick_at
            .into_iter()
            .chain(self.clients.next_poll_at())
            .chain(self.servers.next_probe_poll_at())
            .min()
    }

    async fn handle(&mut self, event: Event<ServiceMessage>, now: Instant) {
        let mut disk_result = None;
        match event {
            Event::Started | Event::Message(ServiceMessage::Input(Input::ConfigChanged)) => {
                self.rebuild_plan();
                self.tick();
            }
            Event::Deadline => {
                self.servers.poll_probes(&mut self.context);
                if now >= self.tick_at {
                    self.tick();
                } else if self.clients.next_poll_at().is_some_and(|at| now >= at) {
                    self.poll_clients();
                }
            }
            Event::Message(ServiceMessage::Input(Input::InterfacesChanged)) => self.poll_clients(),
            Event::Message(ServiceMessage::Input(Input::Frame(interface, frame))) => {
                self.dispatch_frame(interface, &frame);
                self.serve_backlog();
            }
            Event::Message(ServiceMessage::Backlog) => self.serve_backlog(),
            Event::Message(ServiceMessage::ActorRequest(call)) => self.handle_call(call),
            Event::Message(ServiceMessage::Disk(result)) => disk_result = Some(result),
        }
        let now = self.context.now();
        for parked in self.context.store.advance_file_io(disk_result, now) {
            self.resume_deferred_message(parked);
        }
        let Context { status, store, .. } = &mut self.context;
        let replicates = *store.is_replicating.get();
        status.are_leases_synced_with_peer = replicates.then_some(store.table.is_peer_up_to_date);
        status.is_lease_table_incomplete = store.table.is_incomplete(now.monotonic_ms);
        status.lease_file_write_error.clone_from(&store.write_error);
        self.outputs.status.send_if_changed(status.clone());
    }
}

impl<N: Network> DhcpActor<N> {
    pub(crate) fn new(
        network: N,
        store: LeaseStore<DeferredMessage>,
        calls: Mailbox<ActorRequest>,
        outputs: PublishedState,
        clock: Clock,
    ) -> Self {
        Self {
            context: Context {
                network,
                plan: outputs.plan.get(),
                clock,
                store,
                status: Status::default(),
                host_limit_violations: outputs.host_limit_violations.clone(),
            },
            servers: Servers::default(),
            clients: Clients::default(),
            relays: Relays::default(),
            calls,
            outputs,
            tick_at: Instant::START,
            timers_saved_at: Now::read(clock),
        }
    }

    fn rebuild_plan(&mut self) {
        let context = &mut self.context;
        let resolvers = self.outputs.dhcp_learned_resolvers.get();
        context.plan = context.network.rebuild_plan(&resolvers);
        if context.plan != self.outputs.plan.get() {
            self.outputs.plan.send_arc(context.plan.clone());
        }
        let released = context.store.apply_plan(&context.plan);
        self.resume_after_peer_exchange(released);
    }

    fn tick(&mut self) {
        self.tick_at = self.context.clock.next_tick(TICK_INTERVAL);
        self.poll_clients();
        self.servers.clear_pool_exhausted_faults(&mut self.context);
        self.relays.update_faults(&mut self.context);
        let now = self.context.now();
        let Context { plan, store, .. } = &mut self.context;
        let is_served = |ip| plan.dhcp_server_subnets.iter().any(|it| it.contains(&ip));
        store.table.prune(is_served, now.monotonic_ms);
        if plan.needs_lease_table
            && (now.monotonic_ms
                >= self.timers_saved_at.monotonic_ms + LEASE_TIMER_SAVE_INTERVAL_MS
                || now.wall_clock_stepped_since(self.timers_saved_at))
        {
            store.table.set_saved_to_disk(false);
            self.timers_saved_at = now;
        }
        store.save(None);
        let leases = status::granted_leases(plan, &store.table, now);
        if !plan.dns_listen_addresses.is_empty() {
            let hosts = names::hosts_file(plan, &leases);
            self.outputs.hosts_file.send_if_changed(hosts);
        }
        self.context.status.pools = status::pool_usage(plan, &leases);
    }

    /// Serves one queued DHCP request. Before that, moves the received frames from the queue that all interfaces share
    /// to the per-interface queues, so that one interface cannot fill the shared queue.
    fn serve_backlog(&mut self) {
        for _ in 0..MAX_FRAMES_READ_PER_REQUEST_SERVED {
            let Some((interface, frame)) = self.context.network.try_next_request() else {
                break;
            };
            self.dispatch_frame(interface, &frame);
        }
        self.servers.serve_next(&mut self.context);
    }

    fn poll_clients(&mut self) {
        let (leases, resolvers) = self.clients.poll(&mut self.context);
        if *self.outputs.client_leases.get() != leases {
            tracing::info!(?leases, "DHCP client leases changed");
            self.outputs.client_leases.send(leases);
        }
        if self
            .outputs
            .dhcp_learned_resolvers
            .send_if_changed(resolvers)
        {
            self.rebuild_plan();
        }
    }

    fn dispatch_frame(&mut self, interface: Giid, frame: &[u8]) {
        let context = &mut self.context;
        let Some(incoming) = IncomingMessage::parse(frame) else {
            context.counters(interface).malformed += 1;
            return context.network.count_drop(DropReason::Malformed);
        };
        context.counters(interface).received += 1;
        match (incoming.dst_port, incoming.message.is_reply) {
            (CLIENT_PORT, true) => {
                let leases = self.outputs.client_leases.get();
                self.clients.receive(context, &leases, interface, &incoming);
                self.poll_clients();
            }
            (SERVER_PORT, false)
                if !self
                    .servers
                    .passes_sender_rate_limit(context, interface, incoming.src_mac) => {}
            (SERVER_PORT, false) if context.plan.servers.contains_key(&interface) => {
                self.servers.enqueue(context, interface, incoming);
            }
            (SERVER_PORT, _) if self.relays.forward(context, interface, &incoming) => {}
            _ => context.counters(interface).ignored_messages += 1,
        }
    }

    /// Handles a call. A reply to a caller that has given up is dropped.
    fn handle_call(&mut self, call: ActorRequest) {
        let now = self.context.now();
        let Context { plan, store, .. } = &mut self.context;
        match call {
            ActorRequest::NextUpdate(reply) => {
                let update = store.start_peer_exchange(now);
                store.save(Some(DeferredMessage::Update(update, reply)));
            }
            ActorRequest::FinishExchange(answer, reply) => {
                let (is_up_to_date, released) = store.finish_peer_exchange(answer, now);
                let _may_be_gone = reply.send(is_up_to_date);
                self.resume_after_peer_exchange(released);
            }
            ActorRequest::MergeUpdate(update, reply) => {
                if store.items_awaiting_disk_or_peer().count() < 2 * MAX_DEFERRED_REPLIES
                    && let Some(answer) = store.table.receive_update(&update, now)
                {
                    store.save(Some(DeferredMessage::PeerAck(answer, reply)));
                    self.poll_clients();
                }
            }
            ActorRequest::ClearLeases(selector, interface, reply) => {
                let (senders, selection) = (&self.servers.lease_source_macs, (selector, interface));
                let count = clear::clear_leases(
                    plan,
                    &mut store.table,
                    senders,
                    selection,
                    now.monotonic_ms,
                );
                store.replicate_to_peer(Some(DeferredMessage::Cleared(count, reply)));
            }
            ActorRequest::CommandClient((interface, command), reply) => {
                let executed = self.clients.execute(&mut self.context, interface, command);
                self.poll_clients();
                let status = self.context.status.clients.get(&interface).cloned();
                drop(reply.send(executed.and(status.ok_or(ClientCommandError::Stopped))));
            }
            ActorRequest::ListGranted(reply) => {
                drop(reply.send(status::granted_leases(plan, &store.table, now)));
            }
        }
    }

    /// Resumes the work that waited for an exchange with the peer. An ACK then still waits for the local disk write.
    fn resume_after_peer_exchange(&mut self, released: Vec<DeferredMessage>) {
        for parked in released {
            if matches!(parked, DeferredMessage::Claim(_)) {
                self.resume_deferred_message(parked);
            } else {
                self.context.store.save(Some(parked));
            }
        }
    }

    fn resume_deferred_message(&mut self, parked: DeferredMessage) {
        match parked {
            DeferredMessage::Claim(request) => {
                self.servers
                    .process_request(&mut self.context, *request, false);
            }
            DeferredMessage::Ack(ack) => ack.send(&mut self.context),
            DeferredMessage::Cleared(count, reply) => {
                let store = &self.context.store;
                let is_replicated = store
                    .is_replicating
                    .get()
                    .then_some(store.table.is_peer_up_to_date);
                let _may_be_gone = reply.send(ClearedLeases {
                    count,
                    is_replicated,
                });
            }
            DeferredMessage::Update(update, reply) => drop(reply.send(update)),
            DeferredMessage::PeerAck(answer, reply) => drop(reply.send(answer)),
        }
    }
}
