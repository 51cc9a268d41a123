//! Applies the `destination-nat` rules. A service with next hops, such as that of the Internet, delivers the flows that
//! are translated to its addresses. The FIB routes all others, and only a firewall rule can allow those.

use session::policy::{Classification, Egress, Flow};
use session::{PolicyIngress, ServiceRouting};
use types::{DropReason, Endpoint, FlowKey};

use super::{CurrentPath, ForwardingDecider, ServiceAndEgress};
use crate::model::scope::is_link_local_v6;

/// The result of a `destination-nat` rule.
#[derive(Clone, Copy)]
pub struct DestinationNatMatch {
    /// The number of the rule.
    pub rule_number: u32,
    /// The destination after translation.
    pub to: Endpoint,
}

impl<'a> ForwardingDecider<'a> {
    /// The first `destination-nat` rule that matches the flow `key`, unless the flow already addresses its target.
    pub fn find_destination_nat(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
    ) -> Option<DestinationNatMatch> {
        let (rules, dst) = (self.policy().destination_nat_rules(), key.dst);
        if rules.rules().is_empty()
            || self.topology.is_broadcast(dst.ip)
            || is_link_local_v6(dst.ip)
        {
            return None;
        }
        let rule = rules.first_match(&Flow {
            ingress: from.interface,
            egress: None,
            tenant: self.policy().tenant(from, key.src.ip),
            key: *key,
            facts: self.flow_facts(from.interface, key, None),
        })?;
        let to = Endpoint::new(rule.action.address, rule.action.port.unwrap_or(dst.port));
        (to != dst).then_some(DestinationNatMatch {
            rule_number: rule.number,
            to,
        })
    }

    /// Selects the path of a host's flow `key`: by a `destination-nat` rule, or else by its service.
    #[inline]
    pub(crate) fn select_delivery(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> ServiceAndEgress<'a> {
        self.delivery_by_destination_nat(from, key, current)
            .unwrap_or_else(|| self.select_service_and_egress(from, key, current))
    }

    /// The best path of the flow `key`, if a `destination-nat` rule translates it.
    fn delivery_by_destination_nat(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Option<ServiceAndEgress<'a>> {
        let dst = self.find_destination_nat(from, key)?.to;
        let translated = FlowKey { dst, ..*key };
        let selection = self.classify_translated_flow(from, &translated);
        let egress = self.choose_egress(selection, &translated, current);
        let by_service =
            egress.and_then(|it| self.translated_delivery_by_service(selection, key, it));
        Some(by_service.unwrap_or_else(|| {
            self.translated_delivery(from, key, self.best_fib_egress(&translated))
        }))
    }

    /// Every path of the flow `key` to `dst`, the target of its rule. `routed` has the paths of the FIB.
    pub fn all_translated_deliveries(
        self,
        from: &PolicyIngress<'a>,
        (key, dst): (&FlowKey, Endpoint),
        routed: impl Iterator<Item = Egress<'a>>,
    ) -> Vec<ServiceAndEgress<'a>> {
        let translated = FlowKey { dst, ..*key };
        let selection = self.classify_translated_flow(from, &translated);
        let egresses = self.all_possible_egresses(selection, &translated);
        let by_service = |it: &Egress<'a>| self.translated_delivery_by_service(selection, key, *it);
        let mut all: Vec<_> = egresses.iter().filter_map(by_service).collect();
        if all.is_empty() || all.len() < egresses.len() {
            all.extend(routed.map(|it| self.translated_delivery(from, key, Some(it))));
        }
        if all.is_empty() {
            all.push(self.translated_delivery(from, key, None));
        }
        all
    }

    /// The tenant of the `translated` flow, and its service if that only chooses among next hops.
    fn classify_translated_flow(
        self,
        from: &PolicyIngress<'a>,
        translated: &FlowKey,
    ) -> Classification<'a> {
        let mut selection = self.policy().classify_flow(from, translated);
        selection.service = selection.service.filter(|it| {
            matches!(it.route, ServiceRouting::ServiceRoutes(set) if set.routes.iter().any(|it| it.next_hops.is_some()))
                && !it.service.is_port_forward()
                && !it.service.has_peers()
                && self.key_for_service_match(translated) == *translated
        });
        selection
    }

    /// The delivery of the flow `key` over `egress`, a path of its target's service; `None` if the FIB overrides it.
    fn translated_delivery_by_service(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
        egress: Egress<'a>,
    ) -> Option<ServiceAndEgress<'a>> {
        let translated = FlowKey {
            dst: egress.destination,
            ..*key
        };
        let delivery = self.service_with_checked_egress(selection, &translated, Some(egress));
        (delivery.no_service_reason.is_none() && delivery.egress.is_some()).then_some(delivery)
    }

    /// Builds the delivery of the flow `key` over `egress`, the FIB's path to the target of its `destination-nat` rule.
    fn translated_delivery(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        egress: Option<Egress<'a>>,
    ) -> ServiceAndEgress<'a> {
        ServiceAndEgress {
            classification: Classification {
                tenant: self.policy().tenant(from, key.src.ip),
                service: None,
            },
            egress,
            no_service_reason: Some(DropReason::NoService),
            drop_reason: None,
        }
    }
}
