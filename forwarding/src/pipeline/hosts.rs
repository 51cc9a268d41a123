//! Finds the MAC addresses by which rules recognize a named host.
//!
//! A first packet has its sender's MAC address in its frame. All other decisions use the neighbour table.

use session::PolicyIngress;
use session::policy::{FirewallRule, FlowFacts, transport_key};
use session::table::Session;
use types::{Direction, DropReason, FlowKey, Giid, Hop, MacAddr, Protocol};

use super::decision::{ForwardingDecider, ServiceAndEgress};
use super::{Packet, Pipeline};
use crate::neighbors::table::NeighborMap;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

/// The link-layer knowledge of a decision.
#[derive(Clone, Copy)]
pub(crate) struct Links<'a> {
    neighbors: Option<&'a NeighborMap>,
    sender: Option<MacAddr>,
}

impl Links<'_> {
    /// For the analysis of a configuration, in which hosts have placeholder addresses.
    pub(crate) const UNKNOWN: Self = Self {
        neighbors: None,
        sender: None,
    };
}

impl<'a> From<&'a NeighborMap> for Links<'a> {
    fn from(neighbors: &'a NeighborMap) -> Self {
        Self {
            neighbors: Some(neighbors),
            sender: None,
        }
    }
}

impl ForwardingDecider<'_> {
    /// The decider for the flow of `packet`.
    pub(super) const fn sent_by(mut self, packet: &Packet<'_>) -> Self {
        self.links.sender = Some(packet.ip.src_mac);
        self
    }

    /// The MAC addresses of the flow `key`, which arrives on `ingress` and leaves by `egress`, if a rule needs them.
    #[inline]
    pub(super) fn flow_facts(self, ingress: Giid, key: &FlowKey, egress: Option<Hop>) -> FlowFacts {
        let Some(neighbors) = self.links.neighbors.filter(|_| self.policy().names_hosts()) else {
            return FlowFacts::default();
        };
        let back = || self.route(key.src.ip, key, |it| it == ingress);
        FlowFacts {
            source_mac: self.links.sender.or_else(|| neighbors.mac_of(back()?)),
            destination_mac: egress.and_then(|it| neighbors.mac_of(it)),
            is_new_transit: false,
        }
    }
}

impl BatchEnv {
    /// Whether `session` may be that of a named host, although its sender has no neighbour entry. It has then had no
    /// replies, so it can end: its next packet is decided by the MAC address in its frame.
    pub(super) fn has_unidentified_sender(&self, session: &Session) -> bool {
        let back = session.hop(Direction::Reverse);
        self.topology.plan.policy.names_hosts()
            && session.original_key().protocol != Protocol::TCP
            && !back.is_awaiting_route()
            && self.neighbors.mac_of(back).is_none()
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Queues a first packet until its next hop is resolved, if a rule may name that as a host. Returns whether it has.
    pub(super) fn await_destination_host(
        &mut self,
        (packet, from, key): (&Packet<'_>, &PolicyIngress<'_>, &FlowKey),
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<bool, DropReason> {
        let (env, policy) = (self.env, &self.env.topology.plan.policy);
        let egress = delivery
            .egress
            .filter(|it| policy.names_hosts() && env.neighbors.mac_of(it.hop).is_none());
        let Some(egress) = egress.filter(|it| {
            !it.hop.is_awaiting_route() && !env.topology.is_router_address(it.destination.ip)
        }) else {
            return Ok(false);
        };
        let may_match = |FirewallRule { conditions: it, .. }: &FirewallRule| {
            it.dynamic
                .as_ref()
                .is_some_and(|it| !it.destination.is_empty())
                && it.matches_sender(from.interface, delivery.classification.tenant)
                && it
                    .transport
                    .matches(transport_key(key.protocol, egress.destination.port))
        };
        let must_wait = policy.firewall().rules().iter().any(may_match);
        if must_wait {
            self.queue_for_neighbor(egress.hop.into(), packet)?;
        }
        Ok(must_wait)
    }
}
