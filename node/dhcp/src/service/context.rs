//! The part of the DHCP actor's state that its servers and clients both use.

use std::sync::Arc;

use runtime::Clock;
use types::{DropReason, Giid, MacAddr};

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
}

impl<N: Network> Context<N> {
    pub(super) fn now(&self) -> Now {
        Now::read(self.clock)
    }

    /// The source MAC address on `interface`, while this node is active and has a carrier there.
    pub(super) fn serving_mac(&self, interface: Giid) -> Option<MacAddr> {
        let mac = self.network.active_mac(interface);
        mac.filter(|_| self.network.has_link(interface))
    }

    /// Sends a message, if this node is still active on `interface`.
    pub(super) fn send(&mut self, interface: Giid, outgoing: &OutgoingMessage) {
        let mac = self.network.active_mac(interface);
        let Some(frame) = mac.and_then(|mac| outgoing.to_frame(mac)) else {
            return self.network.count_drop(DropReason::Standby);
        };
        self.network.send(interface, &frame);
        self.counters(interface).sent += 1;
    }

    pub(super) fn counters(&mut self, interface: Giid) -> &mut Counters {
        self.status.counters.entry(interface).or_default()
    }
}
