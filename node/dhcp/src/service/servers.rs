//! The server task. It answers requests in batches, with one commit of the leases per batch.
//!
//! A request that needs an ARP probe joins a later batch, so it delays no other client.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use config::valid::DhcpServer;
use runtime::Mailbox;
use tokio::net::UdpSocket;
use types::{DropReason, Giid};
use wire::dhcp::{Kind, Message, option};

use super::context::{Context, TICK};
use crate::datagram::{Incoming, Outgoing};
use crate::dnsmasq::{self, Supervisor};
use crate::network::Network;
use crate::plan::Plan;
use crate::probe::Probes;
use crate::server::{Decision, Offers, Request, has_free_address};
use crate::table::GRACE_MS;

const BATCH: usize = 128;
/// Requests that may wait for probes. Further ones are dropped as `queue-full`.
const MAX_WAITING: usize = 2_048;
/// A request that has waited this long is dropped; its client has sent another.
const MAX_WAIT_MS: u64 = 5_000;
/// How often the task checks for ARP replies while a request waits for a probe.
const PROBE_POLL: Duration = Duration::from_millis(10);
/// How long an exhausted pool is still reported as a fault after its last refused request.
const EXHAUSTED_HOLD_MS: u64 = 120_000;
/// An ACK delayed longer than this is dropped, because the client's lease would outlast the stored one.
const MAX_ACK_DELAY: Duration = Duration::from_millis(GRACE_MS / 2);

struct Servers<N> {
    context: Arc<Context<N>>,
    daemon: Supervisor<UdpSocket>,
    offers: Offers,
    probes: Probes,
    /// Requests, each with the address whose probe it waits for.
    waiting: Vec<(Ipv4Addr, Received)>,
}

struct Received {
    interface: Giid,
    message: Message,
    at_ms: u64,
}

pub(super) async fn run<N: Network>(
    context: Arc<Context<N>>,
    mut requests: Mailbox<(Giid, Incoming)>,
) {
    let mut servers = Servers {
        context: Arc::clone(&context),
        daemon: Supervisor::new(context.program.clone(), context.clock),
        offers: Offers::new(),
        probes: Probes::default(),
        waiting: Vec::new(),
    };
    let (mut plan, mut text) = (Arc::default(), None);
    let (mut batch, mut check_at) = (Vec::new(), context.clock.now());
    let received = |(interface, incoming): (Giid, Incoming)| Received {
        interface,
        message: incoming.message,
        at_ms: context.now().ms,
    };
    loop {
        if !Arc::ptr_eq(&plan, &context.plan()) {
            plan = context.plan();
            text = dnsmasq::dhcp::configuration(&plan);
        }
        servers.daemon.maintain(text.as_deref()).await;
        if context.clock.now() >= check_at {
            check_at = context.clock.now() + TICK;
            servers.check(&plan).await;
        }
        batch.extend(servers.poll_probes());
        servers.serve(&plan, std::mem::take(&mut batch)).await;
        context
            .status
            .send_modify(|status| status.dhcp_error = servers.daemon.fault());
        // Cancel safe: all three branches only wait.
        tokio::select! {
            Some(first) = requests.next() => batch.push(received(first)),
            () = tokio::time::sleep(PROBE_POLL), if !servers.waiting.is_empty() => {}
            () = context.tick(&plan) => {}
        }
        batch.extend(
            std::iter::from_fn(|| requests.try_next())
                .take(BATCH)
                .map(received),
        );
    }
}

impl<N: Network> Servers<N> {
    /// Checks that dnsmasq is healthy, and clears the faults of pools that are no longer exhausted.
    async fn check(&mut self, plan: &Plan) {
        self.daemon.check(plan).await;
        let (table, now_ms) = (self.context.store.table.lock().await, self.context.now().ms);
        self.probes.prune(now_ms);
        let mut exhausted_ms = self.context.status.get().exhausted_ms.clone();
        exhausted_ms.retain(|giid, at_ms| {
            now_ms < *at_ms + EXHAUSTED_HOLD_MS
                && plan
                    .servers
                    .get(giid)
                    .is_some_and(|it| !has_free_address(it, &table, &self.probes, now_ms))
        });
        self.context
            .status
            .send_modify(|status| status.exhausted_ms = exhausted_ms);
    }

    /// Advances the probes, and returns the requests whose probe has ended.
    fn poll_probes(&mut self) -> Vec<Received> {
        let (context, now_ms) = (&self.context, self.context.now().ms);
        for sender in context.network.probe_replies() {
            self.probes.heard(sender, now_ms);
        }
        self.probes.poll(now_ms, |interface, address| {
            let is_serving = context.serving_mac(interface).is_some();
            if is_serving {
                context.network.probe(interface, address);
            }
            is_serving
        });
        let ready = self
            .waiting
            .extract_if(.., |(address, _)| !self.probes.is_running(*address));
        ready.map(|(_, request)| request).collect()
    }

    fn wait_for_probe(&mut self, address: Ipv4Addr, request: Received) {
        let context = &self.context;
        if self.waiting.len() >= MAX_WAITING {
            context.network.count_drop(DropReason::QueueFull);
        } else if context.now().ms >= request.at_ms + MAX_WAIT_MS
            || context.serving_mac(request.interface).is_none()
        {
            context.count(request.interface, |it| it.ignored += 1);
        } else {
            self.probes.start(request.interface, address);
            self.waiting.push((address, request));
        }
    }

    async fn serve(&mut self, plan: &Plan, batch: Vec<Received>) {
        let context = Arc::clone(&self.context);
        let requests: Vec<_> = batch
            .into_iter()
            .filter_map(|it| Some((plan.servers.get(&it.interface)?, it)))
            .collect();
        let table = context.store.table.lock().await;
        let claims: Vec<_> = requests
            .iter()
            .filter_map(|(server, it)| {
                Request::new(server, &it.message, &table, &self.probes, context.now())?
                    .claim(&table)
            })
            .collect();
        drop(table);
        if !claims.is_empty() {
            context.store.push(&*context.network, claims).await;
        }
        let (started, mut held) = (context.clock.now(), Vec::new());
        for (server, request) in requests {
            let interface = request.interface;
            let decision = self.decide(interface, server, &request.message).await;
            match (
                decision,
                self.reply(server, &request.message, decision).await,
            ) {
                (Decision::Probe(address), _) => self.wait_for_probe(address, request),
                (Decision::Ack(_), Some(reply)) => held.push((interface, reply)),
                (_, Some(reply)) => context.send(interface, &reply),
                (Decision::Recorded, None) => {}
                (_, None) => context.count(interface, |it| it.ignored += 1),
            }
        }
        if !held.is_empty() {
            context.store.commit(&*context.network).await;
        }
        let may_send = context.clock.now() - started < MAX_ACK_DELAY;
        for (interface, reply) in held {
            if may_send {
                context.send(interface, &reply);
            } else {
                context.count(interface, |it| it.ignored += 1);
            }
        }
    }

    async fn decide(
        &mut self,
        interface: Giid,
        server: &DhcpServer,
        message: &Message,
    ) -> Decision {
        let mut table = self.context.store.table.lock().await;
        let now = self.context.now();
        let request = Request::new(server, message, &table, &self.probes, now)
            .filter(|_| self.daemon.is_running());
        let decision = request.map_or(Decision::Ignore, |it| {
            it.decide(&mut table, &mut self.offers)
        });
        if let Decision::Ack(address) = decision {
            self.probes.forget(address);
        } else if decision == Decision::Exhausted {
            self.context.status.send_modify(|status| {
                status.exhausted_ms.insert(interface, now.ms);
            });
        }
        tracing::debug!(client = %message.chaddr, ?decision, "DHCP request");
        decision
    }

    async fn reply(
        &mut self,
        server: &DhcpServer,
        request: &Message,
        decision: Decision,
    ) -> Option<Outgoing> {
        let mut reply = match decision {
            Decision::Offer(address) | Decision::Ack(address) | Decision::Inform(address) => {
                self.daemon.compose(server, request, address).await?
            }
            Decision::Nak => Message::new(Kind::NAK, request.xid, request.chaddr),
            Decision::Probe(_) | Decision::Recorded | Decision::Exhausted | Decision::Ignore => {
                return None;
            }
        };
        reply.broadcast = request.broadcast;
        reply.set(option::SERVER_ID, server.address.addr().octets());
        // RFC 6842, and RFC 3046 §2.2 for switches that add the relay agent option.
        for code in [option::CLIENT_ID, option::RELAY_AGENT] {
            if let Some(value) = request.get(code) {
                reply.set(code, value);
            }
        }
        Some(Outgoing::to_client(server.address.addr(), reply))
    }
}
