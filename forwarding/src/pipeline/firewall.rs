//! Carries out what a firewall rule adds to a decision: its rate limit and its log entry.

use session::policy::{FirewallRule, Refusal};
use session::{AllowVerdict, PolicyIngress};
use types::{DropReason, FlowKey, Giid, Name};
use wire::Payload;

use super::packet::Packet;
use crate::decision::ingress_of;
use crate::model::flow::flow_of;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::stats::rule_log::RuleEvent;

type IngressAndTenant<'a> = (Giid, Option<&'a Name>);

impl BatchEnv {
    /// Counts and logs `refusal` if a firewall rule caused it, and returns its drop reason.
    pub(super) fn record_refusal(
        &self,
        from: &PolicyIngress<'_>,
        key: &FlowKey,
        refusal: Refusal<'_>,
    ) -> DropReason {
        if let Some(rule) = refusal.rule {
            let tenant = self.topology.plan.policy.tenant(from, key.src.ip);
            self.record_rule_hit((from.interface, tenant), key, rule, Some(refusal.reason));
        }
        refusal.reason
    }

    /// Charges a new session to the rate limit that applies to it.
    pub(super) fn check_rate_limit(
        &self,
        ingress: Giid,
        key: &FlowKey,
        verdict: &AllowVerdict<'_>,
    ) -> Result<(), DropReason> {
        let charge = |rule| self.take_rate_limit_token((ingress, verdict.tenant), key, rule);
        verdict.limiting_rule.map_or(Ok(()), charge)
    }

    fn take_rate_limit_token(
        &self,
        sender: IngressAndTenant<'_>,
        key: &FlowKey,
        rule: &FirewallRule,
    ) -> Result<(), DropReason> {
        let (limit, seed) = (
            rule.new_session_rate_limit.as_ref(),
            self.topology.plan.seed,
        );
        let is_admitted = limit.is_none_or(|it| it.try_admit(key.src.ip, seed, self.now));
        let refusal = (!is_admitted).then_some(DropReason::FirewallRateLimited);
        self.record_rule_hit(sender, key, rule, refusal);
        refusal.map_or(Ok(()), Err)
    }

    /// Applies the firewall rules to a request for the router itself. Without a matching rule, the result is `default`.
    ///
    /// Such traffic has no sessions, so each TCP SYN and each other datagram counts as a new flow.
    pub(super) fn check_firewall_for_local_input(
        &self,
        interface: &Interface,
        packet: &Packet<'_>,
        default: Result<(), DropReason>,
    ) -> Result<(), DropReason> {
        let (decider, key, from) = (
            self.decider().sent_by(packet.ip.src_mac),
            flow_of(&packet.ip),
            ingress_of(interface),
        );
        if packet.ip.is_later_fragment() {
            // A later fragment has no ports. Linux discards it unless the first fragment was admitted.
            let flow = decider.flow_to_router(interface, &key);
            let firewall = decider.policy().firewall();
            return default.or_else(|it| firewall.allows_some_ports(&flow).then_some(()).ok_or(it));
        }
        let rules = decider.authorize_flow_to_router(interface, &key, default);
        let rules = rules.map_err(|it| self.record_refusal(&from, &key, it))?;
        let is_first = if let Payload::Tcp { flags, .. } = packet.ip.payload {
            flags.syn()
        } else {
            !matches!(packet.ip.payload, Payload::IcmpError(_))
        };
        let sender = || (from.interface, decider.policy().tenant(&from, key.src.ip));
        if let Some(rule) = rules.limiting.filter(|_| is_first) {
            self.take_rate_limit_token(sender(), &key, rule)?;
        }
        if let Some(rule) = rules.deciding.filter(|_| is_first) {
            self.record_rule_hit(sender(), &key, rule, None);
        }
        Ok(())
    }

    /// Counts one decision of `rule`, and logs it if the rule says so.
    pub(in crate::pipeline) fn record_rule_hit(
        &self,
        (ingress, tenant): IngressAndTenant<'_>,
        key: &FlowKey,
        rule: &FirewallRule,
        drop_reason: Option<DropReason>,
    ) {
        let mut log = self.counters.flow_log.lock();
        if drop_reason == Some(DropReason::FirewallRateLimited) {
            log.policy_hits.count_rate_limit_drop(tenant, &rule.label);
        } else {
            log.policy_hits.count_decision(tenant, Some(&rule.label));
        }
        if rule.logs_matches {
            log.firewall_rule_log.push(rule.number, || RuleEvent {
                unix_ms: self.unix_ms,
                rule_number: rule.number,
                drop_reason,
                ingress,
                tenant: tenant.cloned(),
                key: *key,
            });
        }
    }
}
