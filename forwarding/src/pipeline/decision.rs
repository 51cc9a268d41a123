//! The policy, route and NAT decision for a flow. It changes nothing, and serves new sessions and revalidation alike.

use std::net::IpAddr;

use session::policy::{Egress, NatPool};
use session::table::Hops;
use session::{Ingress, Route, Session, Verdict};
use types::{DropReason, Endpoint, FlowKey, GroupId, Hop};

use crate::model::plan::Interface;
use crate::state::env::Env;

/// What happens to a flow that policy allows.
pub(super) struct SessionDecision<'a> {
    pub(super) verdict: Verdict<'a>,
    /// The redundancy group of the egress interface, which owns the session; `None` without a route.
    pub(super) group: Option<GroupId>,
    /// `NoRoute` for a service that a peer delivers, because the session processor chooses that path.
    pub(super) path: Result<SessionPath, DropReason>,
}

/// Where both directions leave, and how they are translated.
#[derive(Clone, Copy)]
pub(super) struct SessionPath {
    pub(super) hops: Hops,
    /// The source NAT address.
    pub(super) external: Option<IpAddr>,
    /// The destination after translation.
    pub(super) destination: Endpoint,
    /// No failure of the forward path is known.
    pub(super) is_live: bool,
}

impl SessionDecision<'_> {
    /// Whether both ends are behind one interface and untranslated, so that the other direction may bypass the router.
    pub(super) fn is_one_armed(&self) -> bool {
        self.path.is_ok_and(|it| {
            it.hops.forward.interface == it.hops.reverse.interface && it.external.is_none()
        })
    }
}

impl Env {
    /// Decides the flow `key`, which arrives on `interface`. An error is a refusal by policy.
    pub(super) fn decide<'a>(
        &'a self,
        interface: &'a Interface,
        key: &FlowKey,
    ) -> Result<SessionDecision<'a>, DropReason> {
        self.decide_for(interface, key, None)
    }

    /// [`Env::decide`], where load sharing prefers the path of the flow's `session`.
    pub(super) fn decide_for<'a>(
        &'a self,
        interface: &'a Interface,
        key: &FlowKey,
        session: Option<&Session>,
    ) -> Result<SessionDecision<'a>, DropReason> {
        let policy = &self.topology.plan.policy;
        // Policy sees the local address of a 1:1 mapping. Otherwise access to the Internet would include the mapped hosts.
        let mapped = policy.nat().to_local(key.dst.ip);
        let classified = mapped.map_or(*key, |_| self.classified(key));
        let verdict = policy.classify(&ingress(interface), &classified)?;
        let egress = self.egress(&verdict, &classified, session);
        if let Some((inner, _)) = mapped
            && (matches!(verdict.route, Route::Peers(_))
                || egress.is_some_and(|it| it.hop.interface != inner))
        {
            return Err(DropReason::NoService);
        }
        Ok(SessionDecision {
            verdict,
            group: egress.map(|it| self.group_of(it.hop)),
            path: egress
                .ok_or(DropReason::NoRoute)
                .and_then(|it| self.session_path(interface, key, &verdict, it)),
        })
    }

    /// `key` as policy sees it: with the local address of a 1:1 mapping.
    pub(super) fn classified(&self, key: &FlowKey) -> FlowKey {
        let mapped = self.topology.plan.policy.nat().to_local(key.dst.ip);
        let dst = mapped.map_or(key.dst, |(_, local)| Endpoint::new(local, key.dst.port));
        FlowKey { dst, ..*key }
    }

    /// Adds the return path and source NAT to `egress`.
    fn session_path(
        &self,
        interface: &Interface,
        key: &FlowKey,
        verdict: &Verdict<'_>,
        egress: Egress<'_>,
    ) -> Result<SessionPath, DropReason> {
        let Egress {
            hop: forward,
            destination,
            pool,
            is_live,
            ..
        } = egress;
        let (rules, ingress) = (self.topology.plan.policy.nat(), interface.plan.giid);
        if self.topology.is_broadcast(forward.neighbor) {
            return Err(DropReason::Multicast);
        }
        let is_redirected = destination != key.dst;
        // No host has a NAT address, and a 1:1 prefix may include the router's own address.
        let is_hostless = match self.topology.own(destination.ip) {
            Some(_) => is_redirected,
            None => rules.is_proxied(forward.interface, destination.ip),
        };
        if is_hostless {
            return Err(DropReason::UnsolicitedInbound);
        }
        let is_pinned =
            is_redirected || self.is_multi_wan(ingress) && !self.is_uplink(forward.interface);
        let reverse = if is_pinned {
            self.reply_hop(interface, key)?
        } else {
            self.return_hop(interface, key)?
        };
        let hops = Hops { forward, reverse };
        if !is_redirected && self.is_relay(interface, key, verdict, hops) {
            return Err(DropReason::RelayDenied);
        }
        let external = match rules.to_remote(ingress, forward.interface, key.src.ip) {
            Some(remote) => Some(remote),
            None => self.external(verdict, (forward, pool), key)?,
        };
        // Reflection: without source NAT the server would answer the client directly (RFC 5382 REQ-8).
        let reflected = (is_redirected && forward.interface == ingress).then_some(key.dst.ip);
        Ok(SessionPath {
            hops,
            external: external.or(reflected),
            destination,
            is_live,
        })
    }

    /// The next hop and source NAT address of a session from an SVR peer, which allows only NAT from port blocks.
    pub(super) fn peer_egress(
        &self,
        verdict: &Verdict<'_>,
        key: &FlowKey,
        session: Option<&Session>,
    ) -> Result<(Hop, Option<IpAddr>), DropReason> {
        let egress = self
            .egress(verdict, key, session)
            .filter(|it| it.destination == key.dst)
            .ok_or(DropReason::NoRoute)?;
        let external = self.external(verdict, (egress.hop, egress.pool), key)?;
        if external.is_some_and(|it| !self.shared.steering.has_port_blocks(it)) {
            return Err(DropReason::NatNoAddress);
        }
        Ok((egress.hop, external))
    }

    /// The group of sessions that leave by `forward`.
    pub(super) fn group_of(&self, forward: Hop) -> GroupId {
        let egress = self.topology.by_giid(forward.interface);
        egress.map_or(GroupId::First, |egress| egress.plan.group)
    }

    /// The source NAT address: from the next hop's pool, the interface's pool, or the interface.
    fn external(
        &self,
        verdict: &Verdict<'_>,
        (hop, pool): (Hop, Option<&NatPool>),
        key: &FlowKey,
    ) -> Result<Option<IpAddr>, DropReason> {
        let egress = self
            .topology
            .by_giid(hop.interface)
            .ok_or(DropReason::NoRoute)?;
        if !verdict.source_nat {
            return Ok(None);
        }
        let rules = self.topology.plan.policy.nat().interface(hop.interface);
        let address = match pool.or_else(|| rules?.default_pool.as_deref()) {
            Some(pool) => pool
                .address_for(verdict.tenant, key.src.ip)
                .ok_or(DropReason::NatNoPool)?,
            None if egress.plan.source_nat => {
                egress
                    .source_for(hop.neighbor)
                    .ok_or(DropReason::NatNoAddress)?
                    .ip
            }
            None => return Ok(None),
        };
        Ok(Some(address))
    }
}

/// An interface as policy sees it.
pub(super) const fn ingress(interface: &Interface) -> Ingress<'_> {
    Ingress {
        interface: interface.plan.giid,
        tenant: interface.plan.tenant.as_ref(),
    }
}
