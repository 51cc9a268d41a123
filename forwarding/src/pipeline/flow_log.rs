//! Records the pipeline's decisions: hit counts, recent drops and session records.

use session::policy::Rule;
use session::{Ingress, Session, Verdict};
use types::{Direction, DropReason, FlowKey};
use wire::packet::{Frame, parse};

use super::decision::ingress;
use super::punt::flow_of;
use crate::model::plan::PortIndex;
use crate::state::env::BatchEnv;
use crate::state::offload::usage_of;
use crate::state::outbox::Outbox;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::recent_drops::RecentDrop;
use crate::stats::sessions::Ending;

/// Frames for other stations are not of interest, and an overloaded worker must not do more work.
const UNLISTED: [DropReason; 3] = [
    DropReason::Standby,
    DropReason::NotForUs,
    DropReason::QueueFull,
];

/// Refusals of a new flow, which get a session record.
const DENIALS: [DropReason; 14] = [
    DropReason::FirewallDropped,
    DropReason::FirewallRejected,
    DropReason::FirewallRateLimited,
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
    pub(super) fn log_start(&self, session: Option<&Session>, verdict: &Verdict<'_>) {
        if let Some((rule, session)) = verdict.firewall_rule.zip(session) {
            let giid = session.ingress_interface(Direction::Forward);
            self.record_rule((giid, verdict.tenant), &session.context(), rule, None);
        }
        let mut log = self.counters.flow_log.lock();
        if verdict.firewall_rule.is_none() {
            log.hits.count(verdict.tenant, Some(verdict.rule));
        }
        if let Some(session) = session.filter(|_| self.recorded.starts) {
            let record = FlowRecord::of_session(FlowEvent::Start, session.record(), self.unix_ms);
            log.queue.push(record);
        }
    }

    /// Call this before the session is removed, while the fast path still has its counters. Without `why`, it has expired.
    pub(crate) fn log_end(&self, session: &Session, why: Option<Ending>, out: &impl Outbox) {
        if !self.recorded.ends {
            return;
        }
        let volumes = [Direction::Forward, Direction::Reverse].map(|direction| {
            let mut volume = session.volume(direction);
            if session.is_offloaded(direction) {
                volume.add(usage_of(out, session, direction).volume);
            }
            volume
        });
        let record = session.record();
        let event = FlowEvent::End(why.unwrap_or(Ending::of_expired(&record)), volumes);
        let record = FlowRecord::of_session(event, record, self.unix_ms);
        self.counters.flow_log.lock().queue.push(record);
    }

    pub(crate) fn log_dropped_frame(&self, port: PortIndex, frame: &[u8], reason: DropReason) {
        self.capture_drop(port, frame, reason);
        if !UNLISTED.contains(&reason)
            && let Some(interface) = self.topology.interface(port)
            && let Ok(Frame::Ip(ip)) = parse(frame)
        {
            self.log_drop(&ingress(interface), &flow_of(&ip), reason);
        }
    }

    pub(super) fn log_drop(&self, from: &Ingress<'_>, key: &FlowKey, reason: DropReason) {
        let policy = &self.topology.plan.policy;
        let is_transit = !self.topology.is_own(key.dst.ip) || policy.is_forwarded(key);
        let selection = policy.select(from, &self.decider().service_key(key));
        let tenant = selection.tenant;
        let service = selection.service.map(|it| it.service);
        let is_denied = reason == DropReason::AccessDenied;
        // A rule that contradicts the reason was never consulted, as for a reply.
        let access_rule = service
            .and_then(|it| it.rule(tenant, key.src.ip))
            .filter(|it| {
                is_transit
                    && it.allows != is_denied
                    && !matches!(reason, DropReason::NoService | DropReason::Multicast)
            });
        let firewall_rule = matches!(
            reason,
            DropReason::FirewallDropped
                | DropReason::FirewallRejected
                | DropReason::FirewallRateLimited
        )
        .then(|| self.firewall_rule(from, key, is_transit));
        let drop = RecentDrop {
            unix_ms: self.unix_ms,
            packets: 1,
            reason,
            ingress: from.interface,
            key: *key,
            tenant: tenant.cloned(),
            service: access_rule.and(service).map(|it| it.name.clone()),
            rule: firewall_rule
                .unwrap_or(access_rule)
                .map(|it| it.text.clone()),
        };
        let mut log = self.counters.flow_log.lock();
        if is_transit && is_denied {
            log.hits.count(tenant, access_rule);
        } else if is_transit
            && matches!(reason, DropReason::NoService | DropReason::InnerDestination)
        {
            log.hits.count(tenant, None);
        }
        if self.recorded.denials && DENIALS.contains(&reason) {
            log.queue.push_denial(&drop);
        }
        log.drops.add(drop);
    }

    /// The firewall rule that decides `key`.
    fn firewall_rule<'a>(
        &'a self,
        from: &Ingress<'a>,
        key: &FlowKey,
        is_transit: bool,
    ) -> Option<&'a Rule> {
        let decider = self.decider();
        let rule = if is_transit {
            let delivery = decider.delivery(from, key, None);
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
