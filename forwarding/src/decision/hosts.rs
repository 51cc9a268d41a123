//! Finds the MAC addresses by which rules recognize a named host.
//!
//! A first packet has its sender's MAC address in its frame. All other decisions use the neighbour table.

use session::policy::FlowFacts;
use session::table::Session;
use types::{Direction, FlowKey, Giid, Hop, MacAddr, Protocol};

use super::ForwardingDecider;
use crate::neighbors::table::NeighborMap;
use crate::state::env::BatchEnv;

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
    /// The decider for a flow whose frame has the source address `mac`.
    pub(crate) const fn sent_by(mut self, mac: MacAddr) -> Self {
        self.links.sender = Some(mac);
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
    pub(crate) fn has_unidentified_sender(&self, session: &Session) -> bool {
        let back = session.hop(Direction::Reverse);
        self.topology.plan.policy.names_hosts()
            && session.original_key().protocol != Protocol::TCP
            && !back.is_awaiting_route()
            && self.neighbors.mac_of(back).is_none()
    }
}
