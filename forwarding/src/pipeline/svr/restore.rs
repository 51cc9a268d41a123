//! Decides whether a peer may restore a session that it says this router has opened.
//!
//! The peer can send to the session's local host, so its word alone would take it past the policy.

use session::policy::PolicyIngress;
use types::{DropReason, FlowKey, Name, SvrSessionInfo};

use super::Peering;
use super::origin::SessionOrigin;
use crate::decision::peer_choice::SessionPeers;
use crate::peers::PathSnapshot;
use crate::state::outbox::Outbox;

impl<O: Outbox> Peering<'_, '_, O> {
    /// The UUID of a session that this router opens for `flow`.
    pub(super) fn new_session_uuid(&self, flow: &FlowKey) -> u128 {
        let key = &self.env.topology.plan.svr_peers.trust.session_uuid_key;
        let random = rand::random();
        key.as_ref()
            .map_or_else(|| svr::random_uuid(random), |it| it.uuid_for(flow, random))
    }

    /// Fails unless this router has opened `session`, or the peer of `path` gains no access by restoring it.
    pub(super) fn check_restored_session(
        &self,
        path: &PathSnapshot,
        session: &SvrSessionInfo,
        origin: &SessionOrigin,
    ) -> Result<(), DropReason> {
        let key = &self.env.topology.plan.svr_peers.trust.session_uuid_key;
        // The sessions of the last release have random UUIDs.
        let key = key
            .as_ref()
            .filter(|_| self.env.shared.has_cluster_version_18());
        let is_relayed = origin.peers().origin.is_some();
        let is_permitted = is_relayed
            || key.is_none_or(|it| it.has_made(session.uuid, &session.context))
            || self.may_peer_open(path, &session.context.reversed(), origin);
        is_permitted
            .then_some(())
            .ok_or(DropReason::PeerClaimDenied)
    }

    /// Whether the peer of `path` could open a session for `flow`, which would reach the host at `origin` untranslated.
    fn may_peer_open(&self, path: &PathSnapshot, flow: &FlowKey, origin: &SessionOrigin) -> bool {
        let (env, plan, peer) = (self.env, &self.env.topology.plan, &path.plan.peer);
        let decider = env.decider().for_session(SessionPeers {
            origin: Some(peer),
            goes_to_peer: false,
        });
        let from = |tenant| PolicyIngress {
            interface: path.plan.interface,
            tenant,
        };
        let is_allowed = |tenant| {
            let decision = decider.decide_svr_flow(&from(tenant), flow, None);
            decision.is_ok_and(|(_, delivery)| {
                matches!(env.egress_for_flow_from_svr_peer(&delivery, flow), Ok((hop, None))
                    if hop.interface == origin.reverse.interface && !env.topology.is_broadcast(hop.neighbor))
            })
        };
        let trusted = plan.svr_peers.trust.peers.get(peer);
        let tenants: &[Name] = trusted.map_or(&[], |it| &it.tenants);
        if !tenants.is_empty() {
            return tenants.iter().map(Some).any(is_allowed);
        }
        // The peer may claim any tenant.
        let service = plan.policy.classify_flow(&from(None), flow).service;
        let rules = service.iter().flat_map(|it| it.service.access.rules());
        let named = rules.filter(|it| it.allow).map(|it| it.tenant.as_ref());
        named.chain([None]).any(is_allowed)
    }
}
