//! Applies the `destination-nat` rules. A translated flow has no service: the FIB routes it, and only a firewall rule
//! can allow it.

use session::PolicyIngress;
use session::policy::{Classification, Egress, Flow};
use types::{DropReason, Endpoint, FlowKey};

use super::decision::{CurrentPath, ForwardingDecider, ServiceAndEgress};
use crate::model::scope::is_link_local_v6;

#[derive(Clone, Copy)]
pub(crate) struct DestinationNatMatch {
    pub(crate) rule_number: u32,
    /// The destination after translation.
    pub(crate) to: Endpoint,
}

impl<'a> ForwardingDecider<'a> {
    /// The first `destination-nat` rule that matches the flow `key`, unless the flow already addresses its target.
    pub(crate) fn find_destination_nat(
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
        })?;
        let to = Endpoint::new(rule.action.address, rule.action.port.unwrap_or(dst.port));
        (to != dst).then_some(DestinationNatMatch {
            rule_number: rule.number,
            to,
        })
    }

    /// Selects the path of a host's flow `key`: by a `destination-nat` rule, or else by its service.
    #[inline]
    pub(super) fn select_delivery(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> ServiceAndEgress<'a> {
        self.delivery_by_destination_nat(from, key)
            .unwrap_or_else(|| self.select_service_and_egress(from, key, current))
    }

    /// The best path of the flow `key`, if a `destination-nat` rule translates it.
    pub(super) fn delivery_by_destination_nat(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
    ) -> Option<ServiceAndEgress<'a>> {
        let dst = self.find_destination_nat(from, key)?.to;
        let egress = self.best_fib_egress(&FlowKey { dst, ..*key });
        Some(self.translated_delivery(from, key, egress))
    }

    /// Builds the delivery of the flow `key` over `egress`, a path to the target of its `destination-nat` rule.
    pub(crate) fn translated_delivery(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        egress: Option<Egress<'a>>,
    ) -> ServiceAndEgress<'a> {
        let is_exposed = egress.is_some_and(|it| self.exposes_translated_flow(key, it));
        ServiceAndEgress {
            classification: Classification {
                tenant: self.policy().tenant(from, key.src.ip),
                service: None,
            },
            egress,
            no_service_reason: Some(DropReason::NoService),
            drop_reason: is_exposed.then_some(DropReason::EncryptionRequired),
        }
    }
}
