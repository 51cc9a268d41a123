//! Runs the DHCP servers. A request that waits for an ARP probe, the peer or the disk delays no other client.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use config::valid::DhcpServer;
use types::{DropReason, Giid, HostLimiter, Instant, MacAddr, Rate, Resource, TokenBucket};
use wire::dhcp::{Message, MessageType, option};

use super::backlog::Backlog;
use super::context::Context;
use super::{DeferredMessage, MAX_DEFERRED_REPLIES};
use crate::datagram::{IncomingMessage, OutgoingMessage};
use crate::names::qualified_name;
use crate::network::Network;
use crate::probe::ArpProbes;
use crate::reply;
use crate::server::{
    ClientRequest, Decision, RecentOffersByAddress, SenderMacsByLeasedAddress, has_free_address,
};
use crate::table::LEASE_GRACE_MS;

const REQUEST_RATE_PER_SOURCE_MAC: Rate = Rate::per_second(20, 100);
/// The rate of log lines about address conflicts and shortened replies.
const LOG_RATE: Rate = Rate::new(Duration::from_mins(1), 10);
/// The maximum number of requests that wait for ARP probes. Further ones are dropped as `queue-full`.
const MAX_REQUESTS_AWAITING_PROBE: usize = 2_048;
/// How long a request may wait for ARP probes. It is then dropped, because its client has retransmitted.
const MAX_PROBE_WAIT_MS: u64 = 5_000;
/// How often the server checks for ARP replies while a request waits for a probe.
const PROBE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long an exhausted pool is still reported as a fault after its last refused request.
const POOL_EXHAUSTED_ALARM_DURATION_MS: u64 = 120_000;
/// An ACK delayed longer than this is dropped, because the client's lease would outlast the stored one.
const MAX_ACK_DELAY_MS: u64 = LEASE_GRACE_MS / 2;

#[derive(Default)]
pub(super) struct Servers {
    pub(super) lease_source_macs: SenderMacsByLeasedAddress,
    limiters: BTreeMap<Giid, HostLimiter<MacAddr>>,
    backlog: Backlog<ReceivedRequest>,
    log_tokens: TokenBucket,
    offers: RecentOffersByAddress,
    probes: ArpProbes,
    /// The requests that wait for an ARP probe, each with the probed address.
    awaiting_probe: Vec<(Ipv4Addr, ReceivedRequest)>,
    poll_at: Instant,
}

/// A DHCP client's message, with its Ethernet source address and the interface and time of its arrival.
pub(crate) struct ReceivedRequest {
    interface: Giid,
    sender: MacAddr,
    message: Message,
    at_ms: u64,
}

pub(crate) struct AckAwaitingLeaseCommit {
    interface: Giid,
    reply: OutgoingMessage,
    granted_ms: u64,
}

impl AckAwaitingLeaseCommit {
    pub(super) fn send(&self, context: &mut Context<impl Network>) {
        if context.now().monotonic_ms < self.granted_ms + MAX_ACK_DELAY_MS {
            context.send(self.interface, &self.reply);
        } else {
            context.counters(self.interface).ignored_messages += 1;
        }
    }
}

impl Servers {
    /// When [`Servers::poll_probes`] must next be called; `None` if no request waits for an ARP probe.
    pub(super) fn next_probe_poll_at(&self) -> Option<Instant> {
        (!self.awaiting_probe.is_empty()).then_some(self.poll_at)
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Whether a request from `sender` is within its rate limit. Otherwise the request is counted as dropped.
    pub(super) fn passes_sender_rate_limit(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        sender: MacAddr,
    ) -> bool {
        let limiter = self.limiters.entry(interface).or_default();
        let is_admitted = limiter.take(sender, REQUEST_RATE_PER_SOURCE_MAC, context.clock.now());
        if !is_admitted {
            context.network.count_drop(DropReason::PuntRateLimited);
            context.count_sender_over_limit(interface, Resource::DhcpMessages, sender);
        }
        is_admitted
    }

    pub(super) fn enqueue(
        &mut self,
        context: &mut Context<impl Network>,
        interface: Giid,
        incoming: IncomingMessage,
    ) {
        let request = ReceivedRequest {
            interface,
            sender: incoming.src_mac,
            message: incoming.message,
            at_ms: context.now().monotonic_ms,
        };
        if !self.backlog.push(interface, request) {
            context.count_queue_full_drop(interface);
        }
    }

    /// Processes one queued request of the interface whose turn it is.
    pub(super) fn serve_next(&mut self, context: &mut Context<impl Network>) {
        let Some(request) = self.backlog.pop() else {
            return;
        };
        let deferred = context
            .store
            .items_awaiting_disk_or_peer()
            .filter_map(|it| match it {
                DeferredMessage::Claim(request) => Some(request.interface),
                DeferredMessage::Ack(ack) => Some(ack.interface),
                DeferredMessage::Cleared(..)
                | DeferredMessage::Update(..)
                | DeferredMessage::PeerAck(..) => None,
            });
        if has_room(deferred, request.interface, MAX_DEFERRED_REPLIES) {
            self.read_probe_replies(context);
            self.process_request(context, request, true);
        } else {
            context.count_queue_full_drop(request.interface);
        }
    }

    /// Sends the ARP probes that are due, and queues the requests whose probe has ended.
    pub(super) fn poll_probes(&mut self, context: &mut Context<impl Network>) {
        self.poll_at = context.clock.now() + PROBE_POLL_INTERVAL;
        self.read_probe_replies(context);
        self.probes
            .poll(context.now().monotonic_ms, |interface, address| {
                let is_serving = context.mac_if_active_and_link_up(interface).is_some();
                if is_serving {
                    context.network.send_arp_probe(interface, address);
                }
                is_serving
            });
        let waiting = &mut self.awaiting_probe;
        let ready = waiting.extract_if(.., |(address, _)| !self.probes.is_running(*address));
        for (address, request) in ready.collect::<Vec<_>>().into_iter().rev() {
            if self.probes.had_conflict(address, request.message.chaddr) {
                context.counters(request.interface).address_conflicts += 1;
                if self.log_tokens.try_take(LOG_RATE, context.clock.now()) {
                    tracing::info!(%address, "a host without a lease uses an address of a DHCP pool");
                }
            }
            self.backlog.push_front(request.interface, request);
        }
    }

    fn read_probe_replies(&mut self, context: &mut Context<impl Network>) {
        for sender in context.network.take_arp_reply_senders(&context.plan) {
            self.probes.record_reply(sender, context.now().monotonic_ms);
        }
    }

    /// Discards old probe results and senders, and clears the faults of pools that are no longer exhausted.
    pub(super) fn clear_pool_exhausted_faults(&mut self, context: &mut Context<impl Network>) {
        let (now_ms, table) = (context.now().monotonic_ms, &context.store.table);
        self.probes.prune(now_ms);
        self.lease_source_macs.prune(table, now_ms);
        context.status.pool_exhausted_at_ms.retain(|giid, at_ms| {
            let server = context.plan.servers.get(giid);
            now_ms < *at_ms + POOL_EXHAUSTED_ALARM_DURATION_MS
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
        let Some(request) = ClientRequest::new(server, message, table, &self.probes, now) else {
            return context.counters(interface).ignored_messages += 1;
        };
        let (senders, sender) = (&mut self.lease_source_macs, received.sender);
        if let Some(address) = request.released_or_declined_address()
            && table
                .get(address)
                .is_some_and(|it| !senders.is_chaddr_or_source_mac(address, it, sender))
        {
            return context.counters(interface).ignored_messages += 1;
        }
        if may_claim
            && request.needs_new_address(table)
            && !senders.is_below_address_quota(
                server,
                table,
                (sender, request.client_id()),
                now.monotonic_ms,
            )
        {
            return context.count_sender_over_limit(interface, Resource::DhcpLeases, sender);
        }
        if may_claim && let Some(claim) = request.assignment_to_request_from_peer(table) {
            senders.record_request_to_peer(claim.0, message.chaddr, sender, now.monotonic_ms);
            let parked = DeferredMessage::Claim(Box::new(received));
            return context.store.request_address_from_peer(claim, parked);
        }
        let decision = request.decide(table, &mut self.offers);
        tracing::debug!(client = %message.chaddr, ?decision, "DHCP request");
        self.execute_decision(context, server, received, decision);
    }

    fn execute_decision(
        &mut self,
        context: &mut Context<impl Network>,
        server: &DhcpServer,
        received: ReceivedRequest,
        decision: Decision,
    ) {
        let (interface, message, now_ms) = (
            received.interface,
            &received.message,
            context.now().monotonic_ms,
        );
        if decision == Decision::PoolExhausted {
            context
                .status
                .pool_exhausted_at_ms
                .insert(interface, now_ms);
        }
        let reply = reply::compose_reply(server, message, decision).map(|mut reply| {
            // A client must keep updating its own DNS records if another server may hold its domain.
            let any_name = qualified_name(server, reply.yiaddr, "*");
            if !any_name.is_some_and(|it| context.plan.dns_zones.must_be_answered_locally(&it)) {
                reply.options.remove(&option::CLIENT_FQDN);
            }
            let (reply, omitted) = reply::fit_to_client(reply, message);
            context.counters(interface).replies_with_omitted_options += u64::from(!omitted.is_empty());
            if !omitted.is_empty() && self.log_tokens.try_take(LOG_RATE, context.clock.now()) {
                tracing::warn!(client = %message.chaddr, ?omitted, "DHCP options exceed the client's maximum message size");
            }
            OutgoingMessage::to_client(server.address.addr(), reply)
        });
        match (decision, reply) {
            (Decision::Probe(address), _) => self.wait_for_probe(context, address, received),
            (Decision::Ack(address), Some(reply)) => {
                self.probes.discard_result(address);
                self.lease_source_macs
                    .record_lease(address, message.chaddr, received.sender);
                context
                    .store
                    .replicate_to_peer(Some(DeferredMessage::Ack(Box::new(
                        AckAwaitingLeaseCommit {
                            interface,
                            reply,
                            granted_ms: now_ms,
                        },
                    ))));
            }
            (_, Some(reply)) => context.send(interface, &reply),
            (Decision::Recorded, None) => {
                if message.message_type() == Some(MessageType::DECLINE) {
                    let table = &mut context.store.table;
                    self.lease_source_macs.free_excess_declined_addresses(
                        server,
                        table,
                        received.sender,
                        now_ms,
                    );
                    context.counters(interface).declines += 1;
                } else {
                    context.counters(interface).releases += 1;
                }
            }
            (_, None) => context.counters(interface).ignored_messages += 1,
        }
    }

    fn wait_for_probe(
        &mut self,
        context: &mut Context<impl Network>,
        address: Ipv4Addr,
        request: ReceivedRequest,
    ) {
        let waiting = self.awaiting_probe.iter().map(|(_, it)| it.interface);
        if !has_room(waiting, request.interface, MAX_REQUESTS_AWAITING_PROBE) {
            context.count_queue_full_drop(request.interface);
        } else if context.now().monotonic_ms >= request.at_ms + MAX_PROBE_WAIT_MS
            || context
                .mac_if_active_and_link_up(request.interface)
                .is_none()
        {
            context.counters(request.interface).ignored_messages += 1;
        } else {
            self.probes.start(request.interface, address);
            self.awaiting_probe.push((address, request));
        }
    }
}

/// Whether a queue of `capacity` has room for a request from `interface`. `waiting` yields the interface of each queued
/// request. An interface may add a request only while it occupies fewer slots than are free, which leaves room for the
/// others.
fn has_room(waiting: impl Iterator<Item = Giid>, interface: Giid, capacity: usize) -> bool {
    let weights = waiting.map(|it| if it == interface { 2 } else { 1 });
    weights.sum::<usize>() < capacity
}
