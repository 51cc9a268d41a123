//! Finds where a session that this router has initiated comes from: a local network, or another peer.

use session::policy::{PolicyIngress, ServiceRouting};
use session::table::{Session, relay_hop};
use types::{Direction, DropReason, FlowKey, Giid, Hop, Name};

use super::Peering;
use crate::decision::peer_choice::SessionPeers;
use crate::model::plan::Interface;
use crate::state::outbox::Outbox;

/// The sender of an initiator's session as the policy sees it, and the way back to it.
pub(super) struct SessionOrigin {
    interface: Giid,
    tenant: Option<Name>,
    /// The peer whose connection is relayed; `None` for a local host.
    peer: Option<Name>,
    /// The next hop of replies.
    pub(super) reverse: Hop,
}

impl SessionOrigin {
    fn on_interface(interface: &Interface, reverse: Hop) -> Self {
        Self {
            interface: interface.plan.giid,
            tenant: interface.plan.tenant.clone(),
            peer: None,
            reverse,
        }
    }

    pub(in crate::pipeline) const fn ingress(&self) -> PolicyIngress<'_> {
        PolicyIngress {
            interface: self.interface,
            tenant: self.tenant.as_ref(),
        }
    }

    pub(super) const fn peers(&self) -> SessionPeers<'_> {
        SessionPeers {
            origin: self.peer.as_ref(),
            goes_to_peer: true,
        }
    }
}

impl<O: Outbox> Peering<'_, '_, O> {
    /// The origin of an initiator's `session`; `None` if its interface or its responder leg is gone.
    pub(super) fn origin_of_session(&self, session: &Session) -> Option<SessionOrigin> {
        let context = session.original_key();
        if session.is_onward_leg() {
            return self.origin_of_relayed_flow(&context);
        }
        let ingress = session.ingress_interface(Direction::Forward);
        let home = self.env.topology.by_giid(ingress)?;
        let reverse = self.env.decider().strict_rpf_hop(home, &context);
        let reverse = reverse.unwrap_or(session.hop(Direction::Reverse).without_neighbor());
        Some(SessionOrigin::on_interface(home, reverse))
    }

    /// The origin of the flow `context` according to its responder leg; `None` if no peer has sent it to be relayed.
    pub(super) fn origin_of_relayed_flow(&self, context: &FlowKey) -> Option<SessionOrigin> {
        let hit = self.sessions.table.lookup(&context.reversed())?;
        let (session, peering) = self.sessions.peer_session(hit.slot)?;
        let is_responder_leg = session.relays(Direction::Forward) && peering.context == *context;
        is_responder_leg.then(|| SessionOrigin {
            interface: session.ingress_interface(Direction::Forward),
            tenant: session.tenant().cloned(),
            peer: Some(peering.peer.clone()),
            reverse: relay_hop(context.src.ip),
        })
    }

    /// The origin of the flow `context`, whose session `responder` still has and this router has lost. Nothing that
    /// the responder states is used. If the flow comes from another peer, that peer must restore its leg first.
    pub(super) fn origin_of_lost_session(
        &self,
        context: &FlowKey,
        responder: &Name,
    ) -> Result<SessionOrigin, DropReason> {
        if let Some(origin) = self.origin_of_relayed_flow(context) {
            let is_returning = origin.peer.as_ref() == Some(responder);
            return (!is_returning)
                .then_some(origin)
                .ok_or(DropReason::AccessDenied);
        }
        let (topology, decider) = (&self.env.topology, self.env.decider());
        let is_ours = |giid| topology.by_giid(giid).is_some();
        let reverse = decider.route(context.src.ip, context, is_ours);
        let home = reverse.and_then(|hop| topology.by_giid(hop.interface));
        let (reverse, home) = reverse.zip(home).ok_or(DropReason::NoRoute)?;
        let origin = SessionOrigin::on_interface(home, reverse);
        let replies =
            decider.select_service_and_egress(&origin.ingress(), &context.reversed(), None);
        let is_behind_other_peer = replies.classification.service.is_some_and(
            |it| matches!(it.route, ServiceRouting::SvrPeers(to) if !to.peers.contains(responder)),
        );
        if is_behind_other_peer && decider.is_outside_internal_networks(context.src.ip) {
            return Err(DropReason::SessionAwaited);
        }
        Ok(origin)
    }
}
