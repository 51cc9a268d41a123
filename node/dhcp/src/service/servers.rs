//! Runs the DHCP servers. A request that waits for an ARP probe, the peer or the disk delays no other client.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, Giid, Instant};
use wire::dhcp::Message;

use super::DeferredMessage;
use super::context::Context;
use crate::datagram::OutgoingMessage;
use crate::network::Network;
use crate::probe::ArpProbes;
use crate::reply;
use crate::server::{ClientRequest, Decision, Offers, has_free_address};
use crate::table::LEASE_GRACE_MS;

/// The maximum number of requests that wait for ARP probes. Further ones are dropped as `queue-full`.
const MAX_REQUESTS_AWAITING_PROBE: usize = 2_048;
/// How long a request may wait for ARP probes. It is then dropped, because its client has retransmitted.
const MAX_PROBE_WAIT_MS: u64 = 5_000;
/// How often the server checks for ARP replies while a request waits for a probe.
const PROBE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long an exhausted pool is still reported as a fault after its last refused request.
const POOL_EXHAUSTED_FAULT_MS: u64 = 120_000;
/// An ACK delayed longer than this is dropped, because the client's lease would outlast the stored one.
const MAX_ACK_DELAY_MS: u64 = LEASE_GRACE_MS / 2;

#[derive(Default)]
pub(super) struct Servers {
    offers: Offers,
    probes: ArpProbes,
    /// The requests that wait for an ARP probe, each with the probed address.
    awaiting_probe: Vec<(Ipv4Addr, ReceivedRequest)>,
    poll_at: Instant,
}

/// A DHCP client's message, with the interface and time of its arrival.
pub(crate) struct ReceivedRequest {
    interface: Giid,
    message: Message,
    at_ms: u64,
}

/// A DHCP ACK that is held back until its lease is stored.
pub(crate) struct HeldAck {
    interface: Giid,
    reply: OutgoingMessage,
    granted_ms: u64,
}

impl HeldAck {
    pub(super) fn send(&self, context: &mut Context<impl Network>) {
        if context.now().monotonic_ms < self.granted_ms + MAX_ACK_DELAY_MS {
            context.send(self.interface, &self.reply);
        } else {
            context.counters(self.interface).ignored += 1;
        }
    }
}

impl Servers {
    /// When [`Servers::poll_probes`] must next be called; `None` if no request waits for an ARP probe.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.awaiting_probe.is_empty()).then_some(self.poll_at)
    }

    pub(super) fn receive(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        message: Message,
    ) {
        self.read_probe_replies(context);
        let request = ReceivedRequest {
            interface,
            message,
            at_ms: context.now().monotonic_ms,
        };
        self.process_request(context, request, true);
    }

    /// Sends the ARP probes that are due, and processes the requests whose probe has ended.
    pub(super) fn poll_probes(&mut self, context: &mut Context<impl Network>) {
        self.poll_at = context.clock.now() + PROBE_POLL_INTERVAL;
        self.read_probe_replies(context);
        self.probes
            .poll(context.now().monotonic_ms, |interface, address| {
                let is_serving = context.serving_mac(interface).is_some();
                if is_serving {
                    context.network.send_arp_probe(interface, address);
                }
                is_serving
            });
        let waiting = &mut self.awaiting_probe;
        let ready = waiting.extract_if(.., |(address, _)| !self.probes.is_running(*address));
        for (_, request) in ready.collect::<Vec<_>>() {
            self.process_request(context, request, true);
        }
    }

    fn read_probe_replies(&mut self, context: &Context<impl Network>) {
        for sender in context.network.probe_replies(&context.plan) {
            self.probes.record_reply(sender, context.now().monotonic_ms);
        }
    }

    /// Discards old probe results, and clears the faults of pools that are no longer exhausted.
    pub(super) fn clear_pool_exhausted_faults(&mut self, context: &mut Context<impl Network>) {
        let (now_ms, table) = (context.now().monotonic_ms, &context.store.table);
        self.probes.prune(now_ms);
        context.status.exhausted_at.retain(|giid, at_ms| {
            let server = context.plan.servers.get(giid);
            now_ms < *at_ms + POOL_EXHAUSTED_FAULT_MS
                && server.is_some_and(|it| !has_free_address(it, table, &self.probes, now_ms))
        });
    }

    /// Replies to a DHCP request, or defers it. `may_claim` is false once its address has been requested from the peer.
    pub(super) fn process_request(
        &mut self,
        context: &mut Context<impl Network>,
        received: ReceivedRequest,
        may_claim: bool,
    ) {
        let (plan, now, interface) = (Arc::clone(&context.plan), context.now(), received.interface);
        let Some(server) = plan.servers.get(&interface) else {
            return;
        };
        let (message, table) = (&received.message, &mut context.store.table);
        let request = ClientRequest::new(server, message, table, &self.probes, now);
        if may_claim
            && let Some(claim) = request
                .as_ref()
                .and_then(|it| it.address_needed_from_peer(table))
        {
            let parked = DeferredMessage::Claim(Box::new(received));
            return context.store.request_address_from_peer(claim, parked);
        }
        let decision = request.map_or(Decision::Ignore, |it| it.decide(table, &mut self.offers));
        tracing::debug!(client = %message.chaddr, ?decision, "DHCP request");
        if decision == Decision::PoolExhausted {
            context
                .status
                .exhausted_at
                .insert(interface, now.monotonic_ms);
        }
        let reply = reply::compose_reply(server, message, decision);
        let reply = reply.map(|it| OutgoingMessage::to_client(server.address.addr(), it));
        match (decision, reply) {
            (Decision::Probe(address), _) => self.wait_for_probe(context, address, received),
            (Decision::Ack(address), Some(reply)) => {
                self.probes.discard_result(address);
                context
                    .store
                    .replicate_to_peer(Some(DeferredMessage::Ack(Box::new(HeldAck {
                        interface,
                        reply,
                        granted_ms: now.monotonic_ms,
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
        request: ReceivedRequest,
    ) {
        if self.awaiting_probe.len() >= MAX_REQUESTS_AWAITING_PROBE {
            context.network.count_drop(DropReason::QueueFull);
        } else if context.now().monotonic_ms >= request.at_ms + MAX_PROBE_WAIT_MS
            || context.serving_mac(request.interface).is_none()
        {
            context.counters(request.interface).ignored += 1;
        } else {
            self.probes.start(request.interface, address);
            self.awaiting_probe.push((address, request));
        }
    }
}
