//! The DHCP actor. It owns the lease table, and runs the servers, relay agents and clients.
//!
//! It never waits for the disk or the peer. A reply that needs either is parked in the [`Store`].

mod clients;
mod context;
mod servers;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::{Clock, Mailbox, watch};
use tokio::sync::oneshot;
use types::{DropReason, Giid, Instant, MacAddr};
use wire::dhcp::{CLIENT_PORT, SERVER_PORT};

use self::clients::Clients;
use self::context::Context;
use self::servers::{HeldAck, Received, Servers};
use crate::datagram::Incoming;
use crate::handle::Leases;
use crate::network::{Input, Network};
use crate::plan::Plan;
use crate::status::{self, Granted, Status};
use crate::store::{DiskResult, Store};
use crate::table::{Acknowledgement, Update};
use crate::time::Now;
use crate::{forwarder, relay};

/// How often a node with leases checks their timers, the carriers and the wall clock.
const TICK: Duration = Duration::from_secs(1);
/// How often the timers in an unchanged lease file are updated. A reboot resumes from them.
const REFRESH_MS: u64 = 600_000;
/// Replies that may wait for the disk or the peer. Further requests are dropped as `queue-full`.
const MAX_PARKED: usize = 2_048;

/// A call of a [`Handle`](crate::Handle) method.
pub(crate) enum Call {
    NextUpdate(oneshot::Sender<Update>),
    Exchanged(Option<Acknowledgement>, oneshot::Sender<bool>),
    Merge(Update, oneshot::Sender<Acknowledgement>),
    Granted(oneshot::Sender<Vec<Granted>>),
}

pub(crate) enum Message {
    Input(Input),
    Call(Call),
    Disk(DiskResult),
}

/// Work that waits for the disk or the peer.
pub(crate) enum Parked {
    /// A request for an address that the peer must assign.
    Claim(Box<Received>),
    Ack(Box<HeldAck>),
    Update(Update, oneshot::Sender<Update>),
    Answer(Acknowledgement, oneshot::Sender<Acknowledgement>),
}

/// The actor's snapshots.
#[derive(Clone, Default)]
pub(crate) struct Outputs {
    pub(crate) plan: watch::Sender<Plan>,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) leases: watch::Sender<Leases>,
    pub(crate) last_resolvers: watch::Sender<Vec<IpAddr>>,
    /// The hosts file for the DNS forwarder.
    pub(crate) hosts: watch::Sender<String>,
}

pub(crate) struct Service<N> {
    context: Context<N>,
    servers: Servers,
    clients: Clients,
    calls: Mailbox<Call>,
    outputs: Outputs,
    tick_at: Instant,
    /// When the timers in the lease file were last updated.
    refreshed: Now,
}

impl<N: Network> Actor for Service<N> {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        // Cancel safe: all three branches are.
        tokio::select! {
            input = self.context.network.next() => Some(Message::Input(input)),
            Some(call) = self.calls.next() => Some(Message::Call(call)),
            Some(result) = self.context.store.disk_result() => Some(Message::Disk(result)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let has_timers = self.context.plan.has_leases || self.context.store.write_error.is_some();
        let tick_at = has_timers.then_some(self.tick_at);
        tick_at.into_iter().chain(self.servers.deadline()).min()
    }

    async fn handle(&mut self, event: Event<Message>, now: Instant) {
        let mut disk_result = None;
        match event {
            Event::Started | Event::Message(Message::Input(Input::Configuration)) => {
                self.replan();
                self.tick();
            }
            Event::Deadline => {
                self.servers.poll_probes(&mut self.context);
                if now >= self.tick_at {
                    self.tick();
                }
            }
            Event::Message(Message::Input(Input::Interfaces)) => self.poll_clients(),
            Event::Message(Message::Input(Input::Frame(interface, frame))) => {
                self.dispatch(interface, &frame);
            }
            Event::Message(Message::Call(call)) => self.answer(call),
            Event::Message(Message::Disk(result)) => disk_result = Some(result),
        }
        let now = self.context.now();
        for parked in self.context.store.poll_disk(disk_result, now) {
            self.resume(parked);
        }
        let Context { status, store, .. } = &mut self.context;
        let replicates = *store.replication.get();
        status.is_synchronized = replicates.then_some(store.table.is_synchronized);
        status.is_incomplete = store.table.is_incomplete(now.ms);
        status.write_error.clone_from(&store.write_error);
        self.outputs.status.send_if_changed(status.clone());
    }
}

impl<N: Network> Service<N> {
    pub(crate) fn new(
        network: N,
        store: Store<Parked>,
        calls: Mailbox<Call>,
        outputs: Outputs,
        clock: Clock,
    ) -> Self {
        Self {
            context: Context {
                network,
                plan: outputs.plan.get(),
                clock,
                store,
                status: Status::default(),
            },
            servers: Servers::default(),
            clients: Clients::default(),
            calls,
            outputs,
            tick_at: Instant::START,
            refreshed: Now::read(clock),
        }
    }

    fn replan(&mut self) {
        let context = &mut self.context;
        context.plan = context.network.replan(&self.outputs.last_resolvers.get());
        if context.plan != self.outputs.plan.get() {
            self.outputs.plan.send_shared(context.plan.clone());
        }
        let released = context.store.apply(&context.plan);
        self.after_peer(released);
    }

    fn tick(&mut self) {
        self.tick_at = self.context.clock.next_tick(TICK);
        self.poll_clients();
        self.servers.clear_exhausted(&mut self.context);
        let now = self.context.now();
        let Context { plan, store, .. } = &mut self.context;
        let is_served = |ip| plan.served.iter().any(|it| it.contains(&ip));
        store.table.prune(is_served, now.ms);
        if plan.has_leases
            && (now.ms >= self.refreshed.ms + REFRESH_MS || now.has_stepped_since(self.refreshed))
        {
            store.table.set_saved(false);
            self.refreshed = now;
        }
        store.save(None);
        if !plan.forwarders.is_empty() {
            let hosts = forwarder::hosts(plan, status::granted(plan, &store.table, now));
            self.outputs.hosts.send_if_changed(hosts);
        }
    }

    fn poll_clients(&mut self) {
        let (leases, resolvers) = self.clients.poll(&mut self.context);
        if *self.outputs.leases.get() != leases {
            tracing::info!(?leases, "DHCP client leases changed");
            self.outputs.leases.send(leases);
        }
        if self.outputs.last_resolvers.send_if_changed(resolvers) {
            self.replan();
        }
    }

    fn dispatch(&mut self, interface: Giid, frame: &[u8]) {
        let context = &mut self.context;
        let Some(incoming) = Incoming::parse(frame) else {
            return context.network.count_drop(DropReason::Malformed);
        };
        context.counters(interface).received += 1;
        match (incoming.dst_port, incoming.message.is_reply) {
            (CLIENT_PORT, true) => {
                let leases = self.outputs.leases.get();
                self.clients.receive(context, &leases, interface, &incoming);
                self.poll_clients();
            }
            (SERVER_PORT, false) if context.plan.servers.contains_key(&interface) => {
                if context.store.waiting() < MAX_PARKED {
                    self.servers.receive(context, interface, incoming.message);
                } else {
                    context.network.count_drop(DropReason::QueueFull);
                }
            }
            (SERVER_PORT, _) if relay(context, interface, &incoming) => {}
            _ => context.counters(interface).ignored += 1,
        }
    }

    /// Handles a call. A reply to a caller that has given up is dropped.
    fn answer(&mut self, call: Call) {
        let now = self.context.now();
        let Context { plan, store, .. } = &mut self.context;
        match call {
            Call::NextUpdate(reply) => {
                let update = store.update(now);
                store.save(Some(Parked::Update(update, reply)));
            }
            Call::Exchanged(answer, reply) => {
                let (is_up_to_date, released) = store.exchanged(answer, now);
                let _may_be_gone = reply.send(is_up_to_date);
                self.after_peer(released);
            }
            Call::Merge(update, reply) => {
                if store.waiting() < 2 * MAX_PARKED
                    && let Some(answer) = store.table.receive(&update, now)
                {
                    store.save(Some(Parked::Answer(answer, reply)));
                    self.poll_clients();
                }
            }
            Call::Granted(reply) => drop(reply.send(status::granted(plan, &store.table, now))),
        }
    }

    /// Continues the work that has waited for the peer. An ACK also needs this node's disk.
    fn after_peer(&mut self, released: Vec<Parked>) {
        for parked in released {
            if matches!(parked, Parked::Claim(_)) {
                self.resume(parked);
            } else {
                self.context.store.save(Some(parked));
            }
        }
    }

    fn resume(&mut self, parked: Parked) {
        match parked {
            Parked::Claim(request) => self.servers.decide(&mut self.context, *request, false),
            Parked::Ack(ack) => ack.send(&mut self.context),
            Parked::Update(update, reply) => drop(reply.send(update)),
            Parked::Answer(answer, reply) => drop(reply.send(answer)),
        }
    }
}

/// Returns whether the message was passed on.
fn relay(context: &mut Context<impl Network>, interface: Giid, incoming: &Incoming) -> bool {
    let (relays, message) = (&context.plan.relays, &incoming.message);
    if message.is_reply {
        let found = relays
            .iter()
            .find_map(|(giid, it)| Some((*giid, relay::to_client(it, incoming.src, message)?)));
        return found
            .map(|(giid, reply)| context.send(giid, &reply))
            .is_some();
    }
    let agent = relays.get(&interface);
    let requests = agent.map_or_else(Vec::new, |it| relay::to_servers(it, message));
    let mac = MacAddr::PUNT_INTERFACE;
    for frame in requests.iter().filter_map(|it| it.frame(mac)) {
        context.network.route(&frame);
    }
    !requests.is_empty()
}
