//! Records the pipeline's decisions: hit counts, recent drops and session records.

use session::policy::RuleLabel;
use session::{AllowVerdict, PolicyIngress, Session};
use types::{Direction, DropReason, FlowKey, Protocol};
use wire::packet::{Frame, parse};

use super::sessions::offload::fast_path_traffic;
use crate::decision::{FlowClass, ingress_of};
use crate::model::flow::flow_of;
use crate::model::plan::PortIndex;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord, echo_request_type_and_code};
use crate::stats::recent_drops::RecentDrop;
use crate::stats::sessions::Ending;

/// The drop reasons that are left out of the list of recent drops: frames for other stations are of no interest, and an
/// overloaded worker must not do more work.
const REASONS_OMITTED_FROM_RECENT_DROPS: [DropReason; 3] = [
    DropReason::Standby,
    DropReason::NotForUs,
    DropReason::QueueFull,
];

const FIREWALL_DROP_REASONS: [DropReason; 3] = [
    DropReason::FirewallDropped,
    DropReason::FirewallRejected,
    DropReason::FirewallRateLimited,
];

/// Besides `FIREWALL_DROP_REASONS`, the drop reasons that refuse a new flow, for which a session record is exported.
const NON_FIREWALL_DENIAL_REASONS: [DropReason; 13] = [
    DropReason::StalePrefix,
    DropReason::EncryptionRequired,
    DropReason::InnerDestination,
    DropReason::AccessDenied,
    DropReason::NoService,
    DropReason::HostServiceDenied,
    DropReason::RelayDenied,
    DropReason::HostLimit,
    DropReason::SessionTableFull,
    DropReason::NatExhausted,
    DropReason::NatConflict,
    DropReason::NatNoPool,
    DropReason::NatNoAddress,
];

impl BatchEnv {
    pub(super) fn log_session_start(&self, session: Option<&Session>, verdict: &AllowVerdict<'_>) {
        if session.is_some_and(Session::is_onward_leg) {
            return;
        }
        if let Some((rule, session)) = verdict.firewall_rule.zip(session) {
            let giid = session.ingress_interface(Direction::Forward);
            self.record_rule_hit((giid, verdict.tenant), &session.original_key(), rule, None);
        }
        let mut log = self.counters.flow_log.lock();
        if verdict.firewall_rule.is_none() {
            log.policy_hits
                .count_decision(verdict.tenant, Some(verdict.allowing_rule));
        }
        if let Some(session) = session.filter(|_| self.enabled_flow_records.session_starts) {
            let record =
                FlowRecord::of_session(FlowEvent::Start, session.to_record(), self.unix_ms);
            log.record_queue.push(record);
        }
    }

    /// Queues the session record for the end of `session`; `why` is `None` if it expired. Call this before the session
    /// is removed, while the fast path still has its counters.
    pub(crate) fn log_session_end(
        &self,
        session: &Session,
        why: Option<Ending>,
        out: &impl Outbox,
    ) {
        if !self.enabled_flow_records.session_ends || session.is_onward_leg() {
            return;
        }
        let mut last_packet_at = session.last_seen();
        let volumes = [Direction::Forward, Direction::Reverse].map(|direction| {
            let mut volume = session.traffic_counts(direction);
            if session.is_offloaded(direction) {
                let usage = fast_path_traffic(out, session, direction);
                volume.add(usage.volume);
                last_packet_at = last_packet_at.max(usage.last_packet_at.unwrap_or_default());
            }
            volume
        });
        let record = session.to_record();
        let event = FlowEvent::End(why.unwrap_or(Ending::of_expired_session(&record)), volumes);
        let mut record = FlowRecord::of_session(event, record, self.unix_ms);
        let idle = self.now.saturating_since(last_packet_at).as_millis();
        let idle_ms = u64::try_from(idle).unwrap_or(u64::MAX);
        // The clock may have been set back, or differ from that of the node that opened the session.
        record.last_packet_unix_ms = self
            .unix_ms
            .saturating_sub(idle_ms)
            .max(record.opened_unix_ms);
        self.counters.flow_log.lock().record_queue.push(record);
    }

    pub(crate) fn log_dropped_frame(&self, port: PortIndex, frame: &[u8], reason: DropReason) {
        self.capture_drop(port, frame, reason);
        if !REASONS_OMITTED_FROM_RECENT_DROPS.contains(&reason)
            && let Some(interface) = self.topology.interface(port)
            && let Ok(Frame::Ip(ip)) = parse(frame)
        {
            let key = flow_of(&ip);
            let icmp = match (key.protocol, ip.l4(frame)) {
                (Protocol::ICMP | Protocol::ICMPV6, &[kind, code, ..])
                    if !ip.is_later_fragment() =>
                {
                    [kind, code]
                }
                _ => [0, 0],
            };
            self.log_drop_with_icmp_type(&ingress_of(interface), (&key, icmp), reason);
        }
    }

    pub(super) fn log_drop(&self, from: &PolicyIngress<'_>, key: &FlowKey, reason: DropReason) {
        self.log_drop_with_icmp_type(
            from,
            (key, echo_request_type_and_code(key.protocol)),
            reason,
        );
    }

    fn log_drop_with_icmp_type(
        &self,
        from: &PolicyIngress<'_>,
        (key, icmp_type_code): (&FlowKey, [u8; 2]),
        reason: DropReason,
    ) {
        let policy = &self.topology.plan.policy;
        let is_translated = self.decider().find_destination_nat(from, key).is_some();
        let is_transit = is_translated
            || !matches!(
                self.decider().classify_destination(key),
                FlowClass::Router(_)
            );
        let selection = policy.classify_flow(from, &self.decider().key_for_service_match(key));
        let tenant = selection.tenant;
        let is_denied = reason == DropReason::AccessDenied;
        let denial = (is_denied && is_transit && policy.has_denials()).then(|| {
            let delivery = self.decider().select_delivery(from, key, None);
            let decision = self
                .decider()
                .authorize(from.interface, key, &delivery, None);
            decision.err()?.denial
        });
        let (denial, selected) = (
            denial.flatten(),
            selection.service.filter(|_| !is_translated),
        );
        let service = denial.map(|it| it.0).or(selected.map(|it| it.service));
        // A rule that contradicts the reason was never consulted, as for a reply.
        let is_consulted =
            is_transit && !matches!(reason, DropReason::NoService | DropReason::Multicast);
        let access_rule = service.and_then(|it| it.matching_rule(tenant, key.src.ip));
        let access_rule = denial.map(|it| it.1).or(access_rule);
        let access_rule = access_rule.filter(|it| is_consulted && it.allows != is_denied);
        let is_firewall_drop = FIREWALL_DROP_REASONS.contains(&reason);
        let rule = if is_firewall_drop {
            self.matching_firewall_rule(from, key, is_transit)
        } else {
            access_rule
        };
        let drop = RecentDrop {
            unix_ms: self.unix_ms,
            packets: 1,
            reason,
            ingress: from.interface,
            key: *key,
            tenant: tenant.cloned(),
            service: access_rule.and(service).map(|it| it.name.clone()),
            rule: rule.map(|it| it.text.clone()),
        };
        let mut log = self.counters.flow_log.lock();
        if is_transit && is_denied {
            log.policy_hits.count_decision(tenant, access_rule);
        } else if is_transit
            && matches!(reason, DropReason::NoService | DropReason::InnerDestination)
        {
            log.policy_hits.count_decision(tenant, None);
        }
        if self.enabled_flow_records.denied_flows
            && (is_firewall_drop || NON_FIREWALL_DENIAL_REASONS.contains(&reason))
        {
            log.record_queue.push_denial(&drop, icmp_type_code);
        }
        log.drops.add(drop);
    }

    /// The firewall rule that limits or denies the flow `key`, if one matches.
    fn matching_firewall_rule<'a>(
        &'a self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        is_transit: bool,
    ) -> Option<&'a RuleLabel> {
        let decider = self.decider();
        let interface = self.topology.by_giid(from.interface);
        let redirect = interface.and_then(|it| decider.find_redirect(it, key)?.to);
        let key = &redirect.map_or(*key, |dst| FlowKey { dst, ..*key });
        let rule = if is_transit && redirect.is_none() {
            let delivery = decider.select_delivery(from, key, None);
            let decision = decider.authorize(from.interface, key, &delivery, None);
            decision.map_or_else(|it| it.rule, |it| it.limiting_rule)
        } else {
            let decision = decider.authorize_flow_to_router(
                self.topology.by_giid(from.interface)?,
                key,
                Ok(()),
            );
            decision.map_or_else(|it| it.rule, |it| it.limiting)
        };
        rule.map(|it| &it.label)
    }
}
