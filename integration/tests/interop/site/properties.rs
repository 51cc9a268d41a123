//! The properties that hold throughout a run.
//!
//! 1. If either node can provide a service, the service returns within 15 s of the last fault or repair.
//! 2. If a service is down for 15 s, no node says `protected`, and a failed check names the cause.
//! 3. If the verdict is `protected`, killing the active node loses no established connection and no service.
//! 4. Denied traffic never arrives.
//!
//! Only one node is active. If each can provide a service that the other cannot, the first property covers those of the
//! active one. An established connection counts as a service until its path fails for both nodes, or a node that has
//! restarted since the pair was last protected has to carry it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use integration::wait;
use lab::topology::Side;

use super::clients::ClientResults;
use super::denied::DeniedTraffic;
use super::faults::{Fault, NodeFault};
use super::model::AvailabilityModel;
use super::services::Service;
use super::status::{self, NodeStatus};
use super::timeline::elapsed_since;

pub(super) const MAX_OUTAGE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct SiteInvariantChecker {
    /// The time of the last fault or repair.
    pub(super) last_fault_or_repair_at: Duration,
    /// Whether the active node was killed while its verdict was `protected`. Every service must then work, regardless
    /// of the model.
    pub(super) expects_lossless_failover: bool,
    /// The names of the services that must currently work, each with the time since when.
    required_since: BTreeMap<String, Duration>,
    /// The names of the long-lived connections that the injected faults may legitimately have ended.
    excused_connections: BTreeSet<String>,
    /// The nodes that have restarted since the pair was last protected, and so may lack sessions.
    restarted_nodes: Vec<Side>,
}

impl SiteInvariantChecker {
    /// Records that `fault` was injected or repaired.
    pub(super) fn record_fault_change(&mut self, fault: Fault) {
        self.last_fault_or_repair_at = wait::monotonic_now();
        if let Fault::Node(side, fault) = fault
            && (fault.cuts_power() || fault == NodeFault::Killed)
        {
            self.restarted_nodes.push(side);
        }
    }

    /// Makes the clients reopen the long-lived connections that faults may have ended, once the pair is protected.
    /// Returns whether there are any.
    pub(super) fn reopen_interrupted_connections(&mut self, services: &[Service]) -> bool {
        self.restarted_nodes.clear();
        let excused = std::mem::take(&mut self.excused_connections);
        for service in services.iter().filter(|it| excused.contains(&it.name)) {
            if let Some(flag) = &service.may_reconnect {
                service.client_results.lock().last_success.end = wait::monotonic_now();
                flag.store(true, Ordering::Relaxed);
            }
        }
        !excused.is_empty()
    }

    /// Whether every required service has had a successful attempt that started after `moment`, and no failure since.
    pub(super) fn required_services_work_since(
        &self,
        services: &[Service],
        moment: Duration,
    ) -> bool {
        services
            .iter()
            .filter(|it| self.required_since.contains_key(&it.name))
            .all(|service| {
                let record = service.client_results.lock();
                record.last_success.start > moment && record.last_failure.is_none()
            })
    }

    pub(super) fn check(
        &mut self,
        model: AvailabilityModel<'_>,
        services: &[Service],
        statuses: &[NodeStatus],
        denied: &DeniedTraffic,
    ) -> Result<()> {
        if let Some(traffic) = denied.describe_leaked_traffic() {
            bail!("property 4: denied traffic arrived: {traffic}");
        }
        self.update_required_services(model, services, statuses);
        for service in services {
            let record = service.client_results.lock().clone();
            if let Some(answer) = &record.invalid_reply_error {
                bail!("{}: {answer}", service.name);
            }
            if elapsed_since(record.last_success.end) > MAX_OUTAGE
                && !self.excused_connections.contains(&service.name)
            {
                self.check_service_recovery(service, &record)?;
                self.check_outage_reported(model, service, &record, statuses)?;
            }
        }
        Ok(())
    }

    fn update_required_services(
        &mut self,
        model: AvailabilityModel<'_>,
        services: &[Service],
        statuses: &[NodeStatus],
    ) {
        let needs: Vec<_> = services
            .iter()
            .map(|it| it.dependencies.as_slice())
            .collect();
        let best = model.nodes_that_may_be_active(&needs);
        let active = status::sole_active_status(statuses)
            .map(|it| it.side)
            .filter(|it| best.contains(it));
        let has_sessions = best.iter().any(|it| !self.restarted_nodes.contains(it));
        for service in services {
            let provides = |side: &Side| model.can_provide_service(*side, &service.dependencies);
            let is_certain = best.iter().all(provides);
            if service.may_reconnect.is_some()
                && !(self.expects_lossless_failover || (is_certain && has_sessions))
            {
                self.excused_connections.insert(service.name.clone());
            }
            let is_due =
                self.expects_lossless_failover || is_certain || active.iter().any(provides);
            if is_due && !self.excused_connections.contains(&service.name) {
                self.required_since
                    .entry(service.name.clone())
                    .or_insert_with(wait::monotonic_now);
            } else {
                self.required_since.remove(&service.name);
            }
        }
    }

    /// Fails if `service`, which has been down for [`MAX_OUTAGE`], should have recovered by now: either a node can
    /// provide it, or the active node was killed while it reported `protected`.
    fn check_service_recovery(&self, service: &Service, record: &ClientResults) -> Result<()> {
        let name = &service.name;
        if self
            .required_since
            .get(name)
            .is_none_or(|it| elapsed_since(self.last_fault_or_repair_at.max(*it)) <= MAX_OUTAGE)
        {
            return Ok(());
        }
        let error = record
            .last_failure
            .as_ref()
            .map_or("no result", |(_, error)| error);
        ensure!(
            !self.expects_lossless_failover,
            "property 3: the verdict was protected, but killing the active node ended '{name}': {error}"
        );
        bail!(
            "property 1: a node can provide '{name}', but it has been down for {MAX_OUTAGE:?}: {error}"
        )
    }

    /// Checks that a failed check in `show ha` names the cause, and that no node reports `protected`, for a `service`
    /// that has been down for [`MAX_OUTAGE`].
    fn check_outage_reported(
        &self,
        model: AvailabilityModel<'_>,
        service: &Service,
        record: &ClientResults,
        statuses: &[NodeStatus],
    ) -> Result<()> {
        let (name, Some((attempt, error))) = (&service.name, &record.last_failure) else {
            return Ok(());
        };
        let deadline = record.last_success.end + MAX_OUTAGE;
        for status in statuses
            .iter()
            .filter(|it| it.requested_at > deadline.max(attempt.end))
        {
            // A client notices a repair only at its next attempt, so the verdict must span a whole failed one.
            ensure!(
                status
                    .ha_status_protected_since
                    .is_none_or(|it| it > attempt.start),
                "property 2: '{name}' has been down for {MAX_OUTAGE:?} ({error}), but node {} says protected",
                status.side.name()
            );
        }
        let causes = model.faults_affecting(&service.dependencies);
        let deadline = deadline.max(self.last_fault_or_repair_at + MAX_OUTAGE);
        let running = Side::BOTH
            .iter()
            .filter(|it| model.can_provide_service(**it, &[]))
            .count();
        let answers = statuses
            .iter()
            .filter(|it| it.requested_at > deadline)
            .count();
        if causes.is_empty()
            || running == 0
            || (answers < running && elapsed_since(deadline) < MAX_OUTAGE)
        {
            return Ok(());
        }
        let words: Vec<_> = causes
            .iter()
            .flat_map(|it| it.expected_show_ha_keywords(model.layout))
            .collect();
        ensure!(
            statuses
                .iter()
                .any(|it| it.failed_checks_mention_any(&words)),
            "property 2: '{name}' has been down for {MAX_OUTAGE:?} because of {causes:?}, but no failed check has any of {words:?}"
        );
        Ok(())
    }
}
