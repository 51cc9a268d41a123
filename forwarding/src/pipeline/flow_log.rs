//! Records the pipeline's decisions: hit counts, recent drops and session records.

use session::policy::PolicyMatch;
use session::{Ingress, Session, Verdict};
use types::{Direction, DropReason, FlowKey};
use wire::packet::{Frame, parse};

use super::decision::ingress;
use super::punt::flow_of;
use crate::model::plan::PortIndex;
use crate::state::env::Env;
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
const DENIALS: [DropReason; 10] = [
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

impl Env {
    pub(super) fn log_start(&self, session: Option<&Session>, verdict: &Verdict<'_>) {
        let mut log = self.counters.flow_log.lock();
        log.hits.count(verdict.tenant, Some(verdict.rule));
        if let Some(session) = session.filter(|_| self.recorded.starts) {
            log.queue.push(FlowRecord::of_session(
                FlowEvent::Start,
                session.record(),
                self.unix_ms,
            ));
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
                volume.add(
                    out.repeated(session.arrives_at(direction), &session.key(direction))
                        .volume,
                );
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
        let is_transit = self.topology.own(key.dst.ip).is_none() || policy.is_forwarded(key);
        let mut found = policy.lookup(from, &self.classified(key));
        let is_denied = reason == DropReason::AccessDenied;
        // A rule that contradicts the reason was never consulted, as for a reply.
        let is_relevant = found.rule.is_some_and(|it| it.allows != is_denied);
        if !is_transit
            || !is_relevant
            || matches!(reason, DropReason::NoService | DropReason::Multicast)
        {
            found = PolicyMatch {
                tenant: found.tenant,
                ..PolicyMatch::default()
            };
        }
        let drop = RecentDrop {
            unix_ms: self.unix_ms,
            packets: 1,
            reason,
            ingress: from.interface,
            key: *key,
            tenant: found.tenant.cloned(),
            service: found.service.cloned(),
            rule: found.rule.map(|it| it.text.clone()),
        };
        let mut log = self.counters.flow_log.lock();
        if is_transit && (is_denied || reason == DropReason::NoService) {
            log.hits.count(found.tenant, found.rule);
        }
        if self.recorded.denials && DENIALS.contains(&reason) {
            log.queue.push_denial(&drop);
        }
        log.drops.add(drop);
    }
}
