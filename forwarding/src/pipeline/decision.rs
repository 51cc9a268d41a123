//! The policy, route and NAT decision for a flow. It changes nothing, and serves new sessions and revalidation alike.

use std::net::IpAddr;

use session::table::Hops;
use session::{Ingress, Route, Verdict};
use types::{DropReason, FlowKey, GroupId, Hop};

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

/// Where both directions leave, and the source NAT address.
#[derive(Clone, Copy)]
pub(super) struct SessionPath {
    pub(super) hops: Hops,
    pub(super) external: Option<IpAddr>,
}

impl SessionDecision<'_> {
    /// Whether both ends are behind one interface, so that the other direction may bypass the router.
    pub(super) fn is_one_armed(&self) -> bool {
        self.path
            .is_ok_and(|it| it.hops.forward.interface == it.hops.reverse.interface)
    }
}

impl Env {
    /// Decides the flow `key`, which arrives on `interface`. An error is a refusal by policy.
    pub(super) fn decide<'a>(
        &'a self,
        interface: &'a Interface,
        key: &FlowKey,
    ) -> Result<SessionDecision<'a>, DropReason> {
        let verdict = self
            .topology
            .plan
            .policy
            .classify(&ingress(interface), key)?;
        let forward = self.forward_hop(&verdict, key);
        let path = forward.ok_or(DropReason::NoRoute).and_then(|forward| {
            if self.topology.is_broadcast(forward.neighbor) {
                return Err(DropReason::Multicast);
            }
            let hops = Hops {
                forward,
                reverse: self.return_hop(interface, key)?,
            };
            if self.is_relay(interface, key, &verdict, hops) {
                return Err(DropReason::RelayDenied);
            }
            Ok(SessionPath {
                hops,
                external: self.external(&verdict, forward)?,
            })
        });
        Ok(SessionDecision {
            verdict,
            group: forward.map(|hop| self.group_of(hop)),
            path,
        })
    }

    /// The group of sessions that leave by `forward`.
    pub(super) fn group_of(&self, forward: Hop) -> GroupId {
        let egress = self.topology.by_giid(forward.interface);
        egress.map_or(GroupId::First, |egress| egress.plan.group)
    }

    /// The source NAT address of a session that leaves by `hop`, if it is translated.
    pub(super) fn external(
        &self,
        verdict: &Verdict<'_>,
        hop: Hop,
    ) -> Result<Option<IpAddr>, DropReason> {
        let egress = self
            .topology
            .by_giid(hop.interface)
            .ok_or(DropReason::NoRoute)?;
        if !(verdict.source_nat && egress.plan.source_nat) {
            return Ok(None);
        }
        let address = egress
            .source_for(hop.neighbor)
            .ok_or(DropReason::NatNoAddress)?;
        Ok(Some(address.ip))
    }

    /// The first live next hop of the service-route or the FIB. If all are dead it is the first one, in case a probe is wrong.
    pub(super) fn forward_hop(&self, verdict: &Verdict<'_>, key: &FlowKey) -> Option<Hop> {
        let is_ours = |interface| self.topology.by_giid(interface).is_some();
        match verdict.route {
            Route::Hops(hops) => hops
                .iter()
                .filter(|hop| is_ours(hop.interface))
                .map(|hop| Hop {
                    interface: hop.interface,
                    neighbor: hop.neighbor(key.dst.ip),
                })
                .min_by_key(|hop| !self.routing.next_hops.is_live(*hop)),
            Route::Learned => self.route(key.dst.ip, key, is_ours),
            Route::Peers(_) => None,
        }
    }

    /// The route back to the source through the ingress interface: the strict reverse path check of RFC 3704.
    pub(super) fn reverse_hop(
        &self,
        interface: &Interface,
        key: &FlowKey,
    ) -> Result<Hop, DropReason> {
        let hop = self.route(key.src.ip, key, |giid| giid == interface.plan.giid);
        hop.ok_or(DropReason::MartianSource)
    }

    /// The route back to the source, through the ingress interface or an equivalent one.
    pub(super) fn return_hop(
        &self,
        interface: &Interface,
        key: &FlowKey,
    ) -> Result<Hop, DropReason> {
        self.reverse_hop(interface, key).or_else(|reason| {
            let is_equivalent = |giid| {
                self.topology
                    .by_giid(giid)
                    .is_some_and(|other| self.are_equivalent(interface, other, key.src.ip))
            };
            let hop = self.route(key.src.ip, key, is_equivalent);
            // A host of a connected subnet cannot be behind another interface.
            hop.filter(|hop| hop.neighbor != key.src.ip).ok_or(reason)
        })
    }

    /// Whether `source` gains no access by arriving on `one` instead of `other`.
    fn are_equivalent(&self, one: &Interface, other: &Interface, source: IpAddr) -> bool {
        let policy = &self.topology.plan.policy;
        let tenant = policy.tenant(&ingress(one), source);
        let is_internet = || {
            let route = self
                .topology
                .plan
                .fib
                .lookup_with(&self.routing.fib, source);
            route.is_some_and(|it| it.prefix.prefix_len() == 0)
        };
        one.plan.source_nat == other.plan.source_nat
            && tenant == policy.tenant(&ingress(other), source)
            && (tenant.is_some() || is_internet())
    }

    /// Whether a host on an uplink would use the router to reach an uplink. A public service alone must not allow that.
    fn is_relay(
        &self,
        interface: &Interface,
        key: &FlowKey,
        verdict: &Verdict<'_>,
        Hops { forward, reverse }: Hops,
    ) -> bool {
        let ingress = interface.plan.giid;
        if reverse.interface != ingress {
            let egress = self.topology.by_giid(forward.interface);
            return [ingress, reverse.interface].contains(&forward.interface)
                || interface.plan.source_nat && egress.is_some_and(|it| it.plan.source_nat);
        }
        if forward.interface != ingress {
            return false;
        }
        // Only a default route leads to the unspecified address.
        let unspecified = Hop {
            neighbor: key.src.ip,
            ..forward
        }
        .closed()
        .neighbor;
        let has_default = self
            .route(unspecified, key, |giid| giid == ingress)
            .is_some();
        let is_local_tenant = verdict.tenant.is_some() && reverse.neighbor == key.src.ip;
        interface.plan.source_nat || has_default && !is_local_tenant
    }
}

/// An interface as policy sees it.
pub(super) const fn ingress(interface: &Interface) -> Ingress<'_> {
    Ingress {
        interface: interface.plan.giid,
        tenant: interface.plan.tenant.as_ref(),
    }
}
