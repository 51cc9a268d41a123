//! Records the pipeline's decisions: hit counts, recent drops and session records.

use session::policy::RuleLabel;
use session::{PolicyIngress, Session, Verdict};
use types::{Direction, DropReason, FlowKey};
use wire::packet::{Frame, parse};

use super::decision::ingress_of;
use super::punt::flow_of;
use crate::model::plan::PortIndex;
use crate::state::env::BatchEnv;
use crate::state::offload::fast_path_usage;
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::recent_drops::RecentDrop;
use crate::stats::sessions::Ending;

/// The drop reasons that are left out of the list of recent drops: frames for other stations are of no interest, and an
/// overloaded worker must not do more work.
const UNLISTED_DROPS: [DropReason; 3] = [
    DropReason::Standby,
    DropReason::NotForUs,
    DropReason::QueueFull,
];

const FIREWALL_DROPS: [DropReason; 3] = [
    DropReason::FirewallDropped,
    DropReason::FirewallRejected,
    DropReason::FirewallRateLimited,
];

/// Besides `FIREWALL_DROPS`, the drop reasons that refuse a new flow, for which a session record is exported.
const DENIAL_REASONS: [DropReason; 11] = [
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
    pub(super) fn log_session_start(&self, session: Option<&Session>, verdict: &Verdict<'_>) {
        if let Some((rule, session)) = verdict.firewall_rule.zip(session) {
            let giid = session.ingress_interface(Direction::Forward);
            self.record_rule_hit((giid, verdict.tenant), &session.original_key(), rule, None);
        }
        let mut log = self.counters.flow_log.lock();
        if verdict.firewall_rule.is_none() {
            log.hits.count_decision(verdict.tenant, Some(verdict.rule));
        }
        if let Some(session) = session.filter(|_| self.record_selection.starts) {
            let record = FlowRecord::of_session(FlowEvent::Start, session.record(), self.unix_ms);
            log.queue.push(record);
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
        if !self.record_selection.ends {
            return;
        }
        let volumes = [Direction::Forward, Direction::Reverse].map(|direction| {
            let mut volume = session.traffic_counts(direction);
            if session.is_offloaded(direction) {
                volume.add(fast_path_usage(out, session, direction).volume);
            }
            volume
        });
        let record = session.record();
        let event = FlowEvent::End(why.unwrap_or(Ending::of_expired_session(&record)), volumes);
        let record = FlowRecord::of_session(event, record, self.unix_ms);
        self.counters.flow_log.lock().queue.push(record);
    }

    pub(crate) fn log_dropped_frame(&self, port: PortIndex, frame: &[u8], reason: DropReason) {
        self.capture_drop(port, frame, reason);
        if !UNLISTED_DROPS.contains(&reason)
            && let Some(interface) = self.topology.interface(port)
            && let Ok(Frame::Ip(ip)) = parse(frame)
        {
            self.log_drop(&ingress_of(interface), &flow_of(&ip), reason);
        }
    }

    pub(super) fn log_drop(&self, from: &PolicyIngress<'_>, key: &FlowKey, reason: DropReason) {
        let policy = &self.topology.plan.policy;
        let is_transit = !self.topology.is_own(key.dst.ip) || policy.matches_port_forward(key);
        let selection = policy.classify_flow(from, &self.decider().key_for_service_match(key));
        let tenant = selection.tenant;
        let service = selection.service.map(|it| it.service);
        let is_denied = reason == DropReason::AccessDenied;
        // A rule that contradicts the reason was never consulted, as for a reply.
        let is_consulted =
            is_transit && !matches!(reason, DropReason::NoService | DropReason::Multicast);
        let access_rule = service.and_then(|it| it.matching_rule(tenant, key.src.ip));
        let access_rule = access_rule.filter(|it| is_consulted && it.allows != is_denied);
        let is_firewall_drop = FIREWALL_DROPS.contains(&reason);
        let rule = if is_firewall_drop {
            self.firewall_rule(from, key, is_transit)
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
            log.hits.count_decision(tenant, access_rule);
        } else if is_transit
            && matches!(reason, DropReason::NoService | DropReason::InnerDestination)
        {
            log.hits.count_decision(tenant, None);
        }
        if self.record_selection.denials && (is_firewall_drop || DENIAL_REASONS.contains(&reason)) {
            log.queue.push_denial(&drop);
        }
        log.drops.add(drop);
    }

    /// The firewall rule that allows or denies the flow `key`, if one matches.
    fn firewall_rule<'a>(
        &'a self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        is_transit: bool,
    ) -> Option<&'a RuleLabel> {
        let decider = self.decider();
        let rule = if is_transit {
            let delivery = decider.select_delivery(from, key, None);
            let decision = decider.authorize(from.interface, key, &delivery, None);
            decision.map_or_else(|it| it.rule, |it| it.firewall_rule)
        } else {
            let decision =
                decider.decide_local(self.topology.by_giid(from.interface)?, key, Ok(()));
            decision.unwrap_or_else(|it| it.rule)
        };
        rule.map(|it| &it.label)
    }
}
