//! Applies the ordered NAT rules to a flow: a redirect to the router, or the choice of its source address.

use std::net::IpAddr;

use session::policy::{
    Egress, Flow, NatRule, PortMode, RedirectAction, Refusal, SourceNatAction, SourceNatAddress,
};
use session::table::Hops;
use types::{DropReason, Endpoint, FlowKey, Giid, Hop};

use super::{ForwardingDecider, ServiceAndEgress, SessionDecision, SessionPath};
use crate::model::plan::Interface;
use crate::model::scope::is_link_local_v6;

#[derive(Clone, Copy)]
pub(crate) struct Redirect<'a> {
    pub(crate) rule: &'a NatRule<RedirectAction>,
    /// The router's endpoint that receives the flow; `None` if the ingress interface has no address of its family.
    pub(crate) to: Option<Endpoint>,
}

impl Interface {
    /// The address to which flows in the family of `sender` are redirected: the first that is not link-local.
    pub fn redirect_target_address(&self, sender: IpAddr) -> Option<IpAddr> {
        let mut addresses = self.plan.addresses.iter().map(|it| it.ip);
        addresses.find(|ip| ip.is_ipv4() == sender.is_ipv4() && !is_link_local_v6(*ip))
    }
}

impl<'a> ForwardingDecider<'a> {
    /// The redirect of the flow `key`, which arrives on `interface`. Flows to the router's addresses have none.
    pub(crate) fn find_redirect(
        self,
        interface: &'a Interface,
        key: &FlowKey,
    ) -> Option<Redirect<'a>> {
        let (redirects, dst) = (self.policy().redirect_rules(), key.dst);
        if redirects.rules().is_empty()
            || self.topology.is_router_address(dst.ip)
            || self.topology.is_broadcast(dst.ip)
        {
            return None;
        }
        let rule = redirects.first_match(&self.flow_to_router(interface, key))?;
        let port = rule.action.port.unwrap_or(dst.port);
        let address = interface.redirect_target_address(key.src.ip);
        let to = address.map(|ip| Endpoint::new(ip, port));
        Some(Redirect { rule, to })
    }

    pub(super) fn decide_redirected_flow(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        Redirect { rule, to }: Redirect<'a>,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        self.check_no_stale_address(key)?;
        let destination = to.ok_or(DropReason::NatNoAddress)?;
        let redirected = FlowKey {
            dst: destination,
            ..*key
        };
        let flow = self.flow_to_router(interface, &redirected);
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
                source_nat_address: None,
                port_mode: PortMode::Keep,
                nat_rule_number: Some(rule.number),
                destination,
                has_no_known_failure: true,
            }),
        })
    }

    /// The first `no-nat` or `source-nat` rule that matches the flow `key` on its path `delivery`.
    pub(super) fn matching_source_nat_rule(
        self,
        ingress: Giid,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Option<&'a NatRule<SourceNatAction>> {
        let egress = delivery.egress?;
        self.policy().source_nat_rules().first_match(&Flow {
            facts: self.flow_facts(ingress, key, Some(egress.hop)),
            ingress,
            egress: Some(egress.hop.interface),
            tenant: delivery.classification.tenant,
            key: FlowKey {
                dst: egress.destination,
                ..*key
            },
        })
    }

    /// The source NAT address of the flow `key`, which leaves by `egress`; `None` if its source is not translated.
    /// `chosen` is the address that a matching NAT rule selects, if there is such a rule.
    pub fn translated_source(
        self,
        (ingress, key): (Giid, &FlowKey),
        (delivery, egress): (&ServiceAndEgress<'_>, Egress<'_>),
        chosen: Option<SourceNatAddress>,
    ) -> Result<Option<IpAddr>, DropReason> {
        let (nat, hop) = (self.policy().nat(), egress.hop);
        let by_default = || match nat.to_public_address(ingress, hop.interface, key.src.ip) {
            Some(public) => Ok(Some(public)),
            None => self.source_nat_address(delivery, (hop, egress.pool), key),
        };
        match chosen {
            None => by_default(),
            Some(SourceNatAddress::Original) => Ok(None),
            Some(SourceNatAddress::Fixed(address)) => Ok(Some(address)),
            Some(SourceNatAddress::Egress) => {
                let address = by_default()?.or_else(|| self.egress_interface_address(egress));
                address.map(Some).ok_or(DropReason::NatNoAddress)
            }
        }
    }

    /// The routable address of the interface of `egress`.
    fn egress_interface_address(self, egress: Egress<'_>) -> Option<IpAddr> {
        let (hop, destination) = (egress.hop, egress.destination.ip);
        let interface = self.topology.by_giid(hop.interface)?;
        let nearest = interface.source_via(hop.neighbor, destination);
        let routable = nearest.map(|it| it.ip).filter(|ip| !is_link_local_v6(*ip));
        routable.or_else(|| interface.redirect_target_address(destination))
    }

    /// Whether some NAT rule matches an existing session and can give it the source `address`. `inside` is the session's
    /// key after destination NAT.
    pub(super) fn can_rule_assign_source_ip(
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
            ..self.flow_to_router(from, &inside)
        };
        self.policy().source_nat_rules().rules().iter().any(|rule| {
            let has_address = match rule.action.address {
                SourceNatAddress::Original => false,
                SourceNatAddress::Egress => to.plan.addresses.iter().any(|it| it.ip == address),
                SourceNatAddress::Fixed(fixed) => fixed == address,
            };
            has_address && rule.conditions.matches(&flow)
        })
    }
}
