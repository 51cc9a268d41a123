//! Negotiates which node's link carries a shared interface's traffic. Each node decides locally from the requests and
//! offers that both advertise.

use std::time::Duration;

use types::ForwardingState;

/// How long a keepalive from the peer stays valid: a few poll intervals.
pub(crate) const PEER_KEEPALIVE_TIMEOUT: Duration = Duration::from_millis(300);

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
    SingleGroup,
    /// There are several groups, and this node is active for none.
    ActiveForNone,
    /// This node is active for at least one of several groups, whose sessions may leave through any interface.
    ActiveForSome,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LocalLinkState {
    Up,
    /// The link has carrier, but receives nothing from the node that is active on this interface.
    PeerUnreachable,
    Down,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkSharingInputs {
    pub(crate) forwarding_state: ForwardingState,
    pub(crate) role_across_groups: GroupActivity,
    pub(crate) link: LocalLinkState,
    /// Whether the peer is forwarding and requests this node's link, because it has none on this interface.
    pub(crate) peer_requests_our_link: bool,
    pub(crate) peer_offers_its_link: bool,
}

impl LinkSharingInputs {
    pub(crate) fn needs_peer_link(self) -> bool {
        let active_for_other_group = !self.forwarding_state.is_active()
            && self.role_across_groups == GroupActivity::ActiveForSome;
        match self.link {
            LocalLinkState::Up => false,
            // The hosts that reach the virtual router are on the peer's side of the partition.
            LocalLinkState::PeerUnreachable => active_for_other_group,
            LocalLinkState::Down => active_for_other_group || self.forwarding_state.is_active(),
        }
    }

    pub(crate) fn decide_link_usage(self) -> LinkUsage {
        let can_serve_peer = self.link != LocalLinkState::Down && self.peer_requests_our_link;
        match self.forwarding_state {
            ForwardingState::Standby if can_serve_peer => LinkUsage::ServingPeer,
            ForwardingState::Active(_)
                if can_serve_peer && self.role_across_groups != GroupActivity::SingleGroup =>
            {
                LinkUsage::Shared
            }
            _ if self.needs_peer_link() && self.peer_offers_its_link => LinkUsage::ViaPeer,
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
        role_across_groups: GroupActivity,
        here: (ForwardingState, bool),
        there: (ForwardingState, bool),
    ) -> (LinkUsage, LinkUsage) {
        let facts = |(forwarding_state, has_link)| LinkSharingInputs {
            forwarding_state,
            role_across_groups,
            link: if has_link {
                LocalLinkState::Up
            } else {
                LocalLinkState::Down
            },
            peer_requests_our_link: false,
            peer_offers_its_link: false,
        };
        let (here, there) = (facts(here), facts(there));
        let with_peer_request =
            |facts: LinkSharingInputs, other: LinkSharingInputs| LinkSharingInputs {
                peer_requests_our_link: other.needs_peer_link(),
                ..facts
            };
        let (here, there) = (
            with_peer_request(here, there),
            with_peer_request(there, here),
        );
        let decides = |facts: LinkSharingInputs, other: LinkSharingInputs| {
            LinkSharingInputs {
                peer_offers_its_link: other.decide_link_usage().is_offered_to_peer(),
                ..facts
            }
            .decide_link_usage()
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
        let unreachable_peer = |peer_requests_our_link| LinkSharingInputs {
            forwarding_state: ForwardingState::Standby,
            role_across_groups: GroupActivity::ActiveForSome,
            link: LocalLinkState::PeerUnreachable,
            peer_requests_our_link,
            peer_offers_its_link: true,
        };
        assert_eq!(
            unreachable_peer(false).decide_link_usage(),
            LinkUsage::ViaPeer
        );
        assert_eq!(
            unreachable_peer(true).decide_link_usage(),
            LinkUsage::ServingPeer,
            "the active node has no link there"
        );
    }
}
