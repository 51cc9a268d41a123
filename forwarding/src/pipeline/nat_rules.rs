//! Applies the ordered NAT rules to a flow: a redirect to the router, or the choice of its source address.

use std::net::IpAddr;

use session::policy::{
    Egress, Flow, NatRule, PortMode, RedirectAction, Refusal, SourceAction, SourceAddress,
};
use session::table::Hops;
use types::{DropReason, Endpoint, FlowKey, Giid, Hop};

use super::decision::{Decider, Delivery, SessionDecision, SessionPath};
use crate::model::plan::Interface;
use crate::model::scope::is_link_local_v6;

/// A `redirect` rule that matches a flow.
#[derive(Clone, Copy)]
pub(super) struct Redirect<'a> {
    pub(super) rule: &'a NatRule<RedirectAction>,
    /// The router's endpoint that receives the flow; `None` if the ingress interface has no address of its family.
    pub(super) to: Option<Endpoint>,
}

impl Interface {
    /// The address to which flows in the family of `sender` are redirected: the first that is not link-local.
    pub(crate) fn redirect_address(&self, sender: IpAddr) -> Option<IpAddr> {
        let mut addresses = self.plan.addresses.iter().map(|it| it.ip);
        addresses.find(|ip| ip.is_ipv4() == sender.is_ipv4() && !is_link_local_v6(*ip))
    }
}

impl<'a> Decider<'a> {
    /// The redirect of the flow `key`, which arrives on `interface`. Flows to the router's addresses have none.
    pub(super) fn redirect(self, interface: &'a Interface, key: &FlowKey) -> Option<Redirect<'a>> {
        let (redirects, dst) = (self.policy().redirects(), key.dst);
        if redirects.rules().is_empty()
            || self.topology.is_own(dst.ip)
            || self.topology.is_broadcast(dst.ip)
        {
            return None;
        }
        let rule = redirects.first_match(&self.local_flow(interface, key))?;
        let port = rule.action.port.unwrap_or(dst.port);
        let address = interface.redirect_address(key.src.ip);
        let to = address.map(|ip| Endpoint::new(ip, port));
        Some(Redirect { rule, to })
    }

    /// Decides the flow `key`, which `redirect` delivers to the router.
    pub(super) fn decide_redirected(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        Redirect { rule, to }: Redirect<'a>,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        let destination = to.ok_or(DropReason::NatNoAddress)?;
        let redirected = FlowKey {
            dst: destination,
            ..*key
        };
        let flow = self.local_flow(interface, &redirected);
        let forward = Hop {
            interface: interface.plan.giid,
            neighbor: destination.ip,
        };
        Ok(SessionDecision {
            verdict: self.policy().authorize_redirect(rule, &flow)?,
            service_route: None,
            group: Some(interface.plan.group),
            is_for_router: true,
            path: self.reply_hop(interface, key).map(|reverse| SessionPath {
                hops: Hops { forward, reverse },
                source_nat: None,
                port_mode: PortMode::Keep,
                nat_rule: Some(rule.number),
                destination,
                is_live: true,
            }),
        })
    }

    /// The first `no-nat` or `source-nat` rule that matches the flow `key` on its path `delivery`.
    pub(super) fn source_rule(
        self,
        ingress: Giid,
        key: &FlowKey,
        delivery: &Delivery<'_>,
    ) -> Option<&'a NatRule<SourceAction>> {
        let egress = delivery.egress?;
        self.policy().source_rules().first_match(&Flow {
            ingress,
            egress: Some(egress.hop.interface),
            tenant: delivery.classification.tenant,
            key: FlowKey {
                dst: egress.destination,
                ..*key
            },
        })
    }

    /// The source address after translation of the flow `key`, which leaves by `egress`. `chosen` is from its NAT rule.
    pub(crate) fn translated_source(
        self,
        (ingress, key): (Giid, &FlowKey),
        (delivery, egress): (&Delivery<'_>, Egress<'_>),
        chosen: Option<SourceAddress>,
    ) -> Result<Option<IpAddr>, DropReason> {
        let (nat, hop) = (self.policy().nat(), egress.hop);
        let by_default = || match nat.to_public_address(ingress, hop.interface, key.src.ip) {
            Some(public) => Ok(Some(public)),
            None => self.source_nat_address(delivery, (hop, egress.pool), key),
        };
        match chosen {
            None => by_default(),
            Some(SourceAddress::Original) => Ok(None),
            Some(SourceAddress::Fixed(address)) => Ok(Some(address)),
            Some(SourceAddress::Egress) => {
                let address = by_default()?.or_else(|| self.egress_address(egress));
                address.map(Some).ok_or(DropReason::NatNoAddress)
            }
        }
    }

    /// The routable address of the interface of `egress`.
    fn egress_address(self, egress: Egress<'_>) -> Option<IpAddr> {
        let (hop, destination) = (egress.hop, egress.destination.ip);
        let interface = self.topology.by_giid(hop.interface)?;
        let nearest = interface.source_via(hop.neighbor, destination);
        let routable = nearest.map(|it| it.ip).filter(|ip| !is_link_local_v6(*ip));
        routable.or_else(|| interface.redirect_address(destination))
    }

    /// Whether some NAT rule matches an existing session and can give it the source `address`. `inside` is the session's
    /// key after destination NAT.
    pub(super) fn has_rule_for_address(
        self,
        (ingress, egress): (Giid, Giid),
        inside: FlowKey,
        address: IpAddr,
    ) -> bool {
        let [Some(from), Some(to)] = [ingress, egress].map(|it| self.topology.by_giid(it)) else {
            return false;
        };
        let flow = Flow {
            egress: Some(egress),
            ..self.local_flow(from, &inside)
        };
        self.policy().source_rules().rules().iter().any(|rule| {
            let has_address = match rule.action.address {
                SourceAddress::Original => false,
                SourceAddress::Egress => to.plan.addresses.iter().any(|it| it.ip == address),
                SourceAddress::Fixed(fixed) => fixed == address,
            };
            has_address && rule.conditions.matches(&flow)
        })
    }
}
