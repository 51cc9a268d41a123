//! Negotiates which node's link carries a shared interface's traffic. Each node decides locally from the requests and
//! offers that both advertise.

use std::time::Duration;

use types::ForwardingState;

/// How long a keepalive from the peer stays valid: a few poll intervals.
pub(crate) const HOLD_TIME: Duration = Duration::from_millis(300);

/// How a node uses the link of a shared interface.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(u8)]
pub(crate) enum LinkUsage {
    /// The node uses its own link, or none.
    #[default]
    Local,
    /// The node has no usable link, and uses the peer's over the fabric.
    ViaPeer,
    /// The peer uses this node's link over the fabric.
    ServingPeer,
    /// This node is active on the interface. The peer, which is active for another group, also sends through this link.
    Shared,
}

impl LinkUsage {
    /// Whether the peer may send frames through this link.
    pub(crate) const fn is_offered_to_peer(self) -> bool {
        matches!(self, Self::ServingPeer | Self::Shared)
    }
}

/// This node's role in the router's redundancy groups as a whole.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum GroupActivity {
    /// The router has only one redundancy group.
    SingleGroup,
    /// There are several groups, and this node is active for none.
    ActiveForNone,
    /// This node is active for at least one of several groups, whose sessions may leave through any interface.
    ActiveForSome,
}

/// The state of this node's own link on a shared interface.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LocalLinkState {
    Up,
    /// The link has carrier, but receives nothing from the node that is active on this interface.
    PeerUnreachable,
    Down,
}

/// The inputs that decide how this node uses one shared interface.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NegotiationInputs {
    pub(crate) forwarding_state: ForwardingState,
    pub(crate) groups: GroupActivity,
    pub(crate) link: LocalLinkState,
    /// Whether the peer is forwarding and requests this node's link, because it has none on this interface.
    pub(crate) peer_requests: bool,
    /// Whether the peer offers its link on this interface to this node.
    pub(crate) peer_offers: bool,
}

impl NegotiationInputs {
    /// Whether this node needs the peer's link.
    pub(crate) fn needs_peer_link(self) -> bool {
        let active_for_other_group =
            !self.forwarding_state.is_active() && self.groups == GroupActivity::ActiveForSome;
        match self.link {
            LocalLinkState::Up => false,
            // The hosts that reach the virtual router are on the peer's side of the partition.
            LocalLinkState::PeerUnreachable => active_for_other_group,
            LocalLinkState::Down => active_for_other_group || self.forwarding_state.is_active(),
        }
    }

    pub(crate) fn decide(self) -> LinkUsage {
        let can_serve_peer = self.link != LocalLinkState::Down && self.peer_requests;
        match self.forwarding_state {
            ForwardingState::Standby if can_serve_peer => LinkUsage::ServingPeer,
            ForwardingState::Active(_)
                if can_serve_peer && self.groups != GroupActivity::SingleGroup =>
            {
                LinkUsage::Shared
            }
            _ if self.needs_peer_link() && self.peer_offers => LinkUsage::ViaPeer,
            ForwardingState::Active(_)
            | ForwardingState::Draining(_)
            | ForwardingState::Standby => LinkUsage::Local,
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Epoch;

    use super::*;

    const ACTIVE: ForwardingState = ForwardingState::Active(Epoch(1));
    const DRAINING: ForwardingState = ForwardingState::Draining(Epoch(1));

    /// Both nodes' decisions for one interface, after they have exchanged keepalives.
    fn negotiate(
        groups: GroupActivity,
        here: (ForwardingState, bool),
        there: (ForwardingState, bool),
    ) -> (LinkUsage, LinkUsage) {
        let facts = |(forwarding_state, has_link)| NegotiationInputs {
            forwarding_state,
            groups,
            link: if has_link {
                LocalLinkState::Up
            } else {
                LocalLinkState::Down
            },
            peer_requests: false,
            peer_offers: false,
        };
        let (here, there) = (facts(here), facts(there));
        let with_peer_request =
            |facts: NegotiationInputs, other: NegotiationInputs| NegotiationInputs {
                peer_requests: other.needs_peer_link(),
                ..facts
            };
        let (here, there) = (
            with_peer_request(here, there),
            with_peer_request(there, here),
        );
        let decides = |facts: NegotiationInputs, other: NegotiationInputs| {
            NegotiationInputs {
                peer_offers: other.decide().is_offered_to_peer(),
                ..facts
            }
            .decide()
        };
        (decides(here, there), decides(there, here))
    }

    #[test]
    fn standby_offers_its_link_only_to_an_active_node_without_one() {
        let lent = (LinkUsage::ViaPeer, LinkUsage::ServingPeer);
        let own = (LinkUsage::Local, LinkUsage::Local);
        for (here, there, expected) in [
            ((ACTIVE, false), (ForwardingState::Standby, true), lent),
            ((ACTIVE, true), (ForwardingState::Standby, true), own),
            ((ACTIVE, false), (ForwardingState::Standby, false), own),
            ((DRAINING, false), (ForwardingState::Standby, true), own),
            (
                (ForwardingState::Standby, false),
                (ForwardingState::Standby, true),
                own,
            ),
            // A node that is still forwarding does not offer its link.
            ((ACTIVE, false), (DRAINING, true), own),
            ((ACTIVE, false), (ACTIVE, true), own),
        ] {
            assert_eq!(
                negotiate(GroupActivity::SingleGroup, here, there),
                expected,
                "{here:?} {there:?}"
            );
        }
    }

    #[test]
    fn node_active_for_another_group_shares_the_active_nodes_link() {
        let shared = (LinkUsage::ViaPeer, LinkUsage::Shared);
        for part in [ForwardingState::Standby, DRAINING] {
            assert_eq!(
                negotiate(GroupActivity::ActiveForSome, (part, false), (ACTIVE, true)),
                shared
            );
        }
        let idle = negotiate(
            GroupActivity::ActiveForNone,
            (ForwardingState::Standby, false),
            (ACTIVE, true),
        );
        assert_eq!(idle, (LinkUsage::Local, LinkUsage::Local));
    }

    #[test]
    fn link_that_cannot_reach_the_peer_is_avoided_but_still_offered() {
        let unreachable_peer = |peer_requests| NegotiationInputs {
            forwarding_state: ForwardingState::Standby,
            groups: GroupActivity::ActiveForSome,
            link: LocalLinkState::PeerUnreachable,
            peer_requests,
            peer_offers: true,
        };
        assert_eq!(unreachable_peer(false).decide(), LinkUsage::ViaPeer);
        assert_eq!(
            unreachable_peer(true).decide(),
            LinkUsage::ServingPeer,
            "the active node has no link there"
        );
    }
}
