//! The part of the DHCP actor's state that its servers and clients both use.

use std::sync::Arc;

use runtime::Clock;
use types::{DropReason, Giid, LimitHits, MacAddr, Resource};
use wire::dhcp::MessageType;

use super::DeferredMessage;
use crate::datagram::OutgoingMessage;
use crate::network::Network;
use crate::plan::Plan;
use crate::status::{Counters, Status};
use crate::store::LeaseStore;
use crate::time::Now;

pub(super) struct Context<N> {
    pub(super) network: N,
    pub(super) plan: Arc<Plan>,
    pub(super) clock: Clock,
    pub(super) store: LeaseStore<DeferredMessage>,
    pub(super) status: Status,
    pub(super) host_limit_violations: LimitHits,
}

impl<N: Network> Context<N> {
    pub(super) fn now(&self) -> Now {
        Now::read(self.clock)
    }

    /// The source MAC address on `interface`, while this node is active and has a carrier there.
    pub(super) fn mac_if_active_and_link_up(&self, interface: Giid) -> Option<MacAddr> {
        let mac = self.network.source_mac_if_active(interface);
        mac.filter(|_| self.network.has_link(interface))
    }

    /// Sends a message, if this node is still active on `interface`.
    pub(super) fn send(&mut self, interface: Giid, outgoing: &OutgoingMessage) {
        let mac = self.network.source_mac_if_active(interface);
        let Some(frame) = mac.and_then(|mac| outgoing.to_frame(mac)) else {
            return self.network.count_drop(DropReason::Standby);
        };
        self.network.send(interface, &frame);
        let counters = self.counters(interface);
        counters.sent += 1;
        match outgoing.message.message_type() {
            Some(MessageType::OFFER) => counters.offers += 1,
            Some(MessageType::ACK) => counters.acks += 1,
            Some(MessageType::NAK) => counters.naks += 1,
            Some(_) | None => {}
        }
    }

    /// Counts a request that is ignored because its `sender` uses too much of `resource`.
    pub(super) fn count_sender_over_limit(
        &mut self,
        interface: Giid,
        resource: Resource,
        sender: MacAddr,
    ) {
        self.host_limit_violations
            .record(resource, sender, self.clock.now());
        self.counters(interface).messages_ignored_by_limits += 1;
        self.counters(interface).ignored_messages += 1;
    }

    /// Counts a request that is dropped because too many of its interface are waiting.
    pub(super) fn count_queue_full_drop(&mut self, interface: Giid) {
        self.network.count_drop(DropReason::QueueFull);
        self.counters(interface).messages_ignored_by_limits += 1;
        self.counters(interface).ignored_messages += 1;
    }

    pub(super) fn counters(&mut self, interface: Giid) -> &mut Counters {
        self.status.counters.entry(interface).or_default()
    }
}
