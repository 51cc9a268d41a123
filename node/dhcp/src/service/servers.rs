//! Runs the DHCP servers. A request that waits for an ARP probe, the peer or the disk delays no other client.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, Giid, Instant};
use wire::dhcp::Message;

use super::Parked;
use super::context::Context;
use crate::datagram::Outgoing;
use crate::network::Network;
use crate::probe::Probes;
use crate::reply;
use crate::server::{Decision, Offers, Request, has_free_address};
use crate::table::GRACE_MS;

/// Requests that may wait for probes. Further ones are dropped as `queue-full`.
const MAX_WAITING: usize = 2_048;
/// A request that has waited this long is dropped; its client has sent another.
const MAX_WAIT_MS: u64 = 5_000;
/// How often the server checks for ARP replies while a request waits for a probe.
const PROBE_POLL: Duration = Duration::from_millis(10);
/// How long an exhausted pool is still reported as a fault after its last refused request.
const EXHAUSTED_HOLD_MS: u64 = 120_000;
/// An ACK delayed longer than this is dropped, because the client's lease would outlast the stored one.
const MAX_ACK_DELAY_MS: u64 = GRACE_MS / 2;

#[derive(Default)]
pub(super) struct Servers {
    offers: Offers,
    probes: Probes,
    /// Requests, each with the address whose probe it waits for.
    waiting: Vec<(Ipv4Addr, Received)>,
    poll_at: Instant,
}

/// A client's message.
pub(crate) struct Received {
    interface: Giid,
    message: Message,
    at_ms: u64,
}

/// An ACK whose lease is not stored yet.
pub(crate) struct HeldAck {
    interface: Giid,
    reply: Outgoing,
    granted_ms: u64,
}

impl HeldAck {
    pub(super) fn send(&self, context: &mut Context<impl Network>) {
        if context.now().ms < self.granted_ms + MAX_ACK_DELAY_MS {
            context.send(self.interface, &self.reply);
        } else {
            context.counters(self.interface).ignored += 1;
        }
    }
}

impl Servers {
    /// When [`Servers::poll_probes`] is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.waiting.is_empty()).then_some(self.poll_at)
    }

    pub(super) fn receive(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        message: Message,
    ) {
        self.read_probe_replies(context);
        let request = Received {
            interface,
            message,
            at_ms: context.now().ms,
        };
        self.decide(context, request, true);
    }

    /// Advances the probes, and decides the requests whose probe has ended.
    pub(super) fn poll_probes(&mut self, context: &mut Context<impl Network>) {
        self.poll_at = context.clock.now() + PROBE_POLL;
        self.read_probe_replies(context);
        self.probes.poll(context.now().ms, |interface, address| {
            let is_serving = context.serving_mac(interface).is_some();
            if is_serving {
                context.network.probe(interface, address);
            }
            is_serving
        });
        let ready = self
            .waiting
            .extract_if(.., |(address, _)| !self.probes.is_running(*address));
        for (_, request) in ready.collect::<Vec<_>>() {
            self.decide(context, request, true);
        }
    }

    fn read_probe_replies(&mut self, context: &Context<impl Network>) {
        for sender in context.network.probe_replies(&context.plan) {
            self.probes.record_reply(sender, context.now().ms);
        }
    }

    /// Discards old probe results, and clears the faults of pools that are no longer exhausted.
    pub(super) fn clear_exhausted(&mut self, context: &mut Context<impl Network>) {
        let (now_ms, table) = (context.now().ms, &context.store.table);
        self.probes.prune(now_ms);
        context.status.exhausted_ms.retain(|giid, at_ms| {
            let server = context.plan.servers.get(giid);
            now_ms < *at_ms + EXHAUSTED_HOLD_MS
                && server.is_some_and(|it| !has_free_address(it, table, &self.probes, now_ms))
        });
    }

    /// Answers or parks a request. `may_claim` is false once the peer has been asked for its address.
    pub(super) fn decide(
        &mut self,
        context: &mut Context<impl Network>,
        received: Received,
        may_claim: bool,
    ) {
        let (plan, now, interface) = (Arc::clone(&context.plan), context.now(), received.interface);
        let Some(server) = plan.servers.get(&interface) else {
            return;
        };
        let (message, table) = (&received.message, &mut context.store.table);
        let request = Request::new(server, message, table, &self.probes, now);
        if may_claim && let Some(claim) = request.as_ref().and_then(|it| it.claim(table)) {
            let parked = Parked::Claim(Box::new(received));
            return context.store.claim(claim, parked);
        }
        let decision = request.map_or(Decision::Ignore, |it| it.decide(table, &mut self.offers));
        tracing::debug!(client = %message.chaddr, ?decision, "DHCP request");
        if decision == Decision::Exhausted {
            context.status.exhausted_ms.insert(interface, now.ms);
        }
        let reply = reply::compose(server, message, decision);
        let reply = reply.map(|it| Outgoing::to_client(server.address.addr(), it));
        match (decision, reply) {
            (Decision::Probe(address), _) => self.wait_for_probe(context, address, received),
            (Decision::Ack(address), Some(reply)) => {
                self.probes.forget(address);
                context.store.commit(Some(Parked::Ack(Box::new(HeldAck {
                    interface,
                    reply,
                    granted_ms: now.ms,
                }))));
            }
            (_, Some(reply)) => context.send(interface, &reply),
            (Decision::Recorded, None) => {}
            (_, None) => context.counters(interface).ignored += 1,
        }
    }

    fn wait_for_probe(
        &mut self,
        context: &mut Context<impl Network>,
        address: Ipv4Addr,
        request: Received,
    ) {
        if self.waiting.len() >= MAX_WAITING {
            context.network.count_drop(DropReason::QueueFull);
        } else if context.now().ms >= request.at_ms + MAX_WAIT_MS
            || context.serving_mac(request.interface).is_none()
        {
            context.counters(request.interface).ignored += 1;
        } else {
            self.probes.start(request.interface, address);
            self.waiting.push((address, request));
        }
    }
}
