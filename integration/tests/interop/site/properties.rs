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

use super::clients::Record;
use super::denied::Denied;
use super::faults::{Fault, NodeFault};
use super::model::Model;
use super::services::Service;
use super::status::{self, Status};
use super::timeline::since;

pub(super) const LIMIT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Properties {
    /// The time of the last fault or repair.
    pub(super) changed: Duration,
    /// The active node was killed while it said `protected`. Every service is then due, whatever the model says.
    pub(super) was_protected: bool,
    /// The services that must work, and since when.
    due: BTreeMap<String, Duration>,
    /// The established connections that the faults may have ended.
    excused: BTreeSet<String>,
    /// The nodes that may lack sessions.
    restarted: Vec<Side>,
}

impl Properties {
    /// Records that `fault` was injected or repaired.
    pub(super) fn note_change(&mut self, fault: Fault) {
        self.changed = wait::now();
        if let Fault::Node(side, fault) = fault
            && (fault.cuts_power() || fault == NodeFault::Killed)
        {
            self.restarted.push(side);
        }
    }

    /// Resets the exceptions once the pair is protected. Returns whether any connection is being replaced.
    pub(super) fn reconnect(&mut self, services: &[Service]) -> bool {
        self.restarted.clear();
        let excused = std::mem::take(&mut self.excused);
        for service in services.iter().filter(|it| excused.contains(&it.name)) {
            if let Some(flag) = &service.reconnect {
                service.record.lock().success.end = wait::now();
                flag.store(true, Ordering::Relaxed);
            }
        }
        !excused.is_empty()
    }

    /// Whether each service that is due works, by an attempt that began after `moment`.
    pub(super) fn work_since(&self, services: &[Service], moment: Duration) -> bool {
        services
            .iter()
            .filter(|it| self.due.contains_key(&it.name))
            .all(|service| {
                let record = service.record.lock();
                record.success.start > moment && record.failure.is_none()
            })
    }

    pub(super) fn check(
        &mut self,
        model: Model<'_>,
        services: &[Service],
        statuses: &[Status],
        denied: &Denied,
    ) -> Result<()> {
        if let Some(traffic) = denied.arrival() {
            bail!("property 4: denied traffic arrived: {traffic}");
        }
        self.update_due(model, services, statuses);
        for service in services {
            let record = service.record.lock().clone();
            if let Some(answer) = &record.wrong_answer {
                bail!("{}: {answer}", service.name);
            }
            if since(record.success.end) > LIMIT && !self.excused.contains(&service.name) {
                self.check_return(service, &record)?;
                self.check_status(model, service, &record, statuses)?;
            }
        }
        Ok(())
    }

    fn update_due(&mut self, model: Model<'_>, services: &[Service], statuses: &[Status]) {
        let needs: Vec<_> = services.iter().map(|it| it.needs.as_slice()).collect();
        let best = model.best_nodes(&needs);
        let active = status::active(statuses)
            .map(|it| it.side)
            .filter(|it| best.contains(it));
        let has_sessions = best.iter().any(|it| !self.restarted.contains(it));
        for service in services {
            let provides = |side: &Side| model.can_provide(*side, &service.needs);
            let is_certain = best.iter().all(provides);
            if service.reconnect.is_some() && !(self.was_protected || (is_certain && has_sessions))
            {
                self.excused.insert(service.name.clone());
            }
            let is_due = self.was_protected || is_certain || active.iter().any(provides);
            if is_due && !self.excused.contains(&service.name) {
                self.due
                    .entry(service.name.clone())
                    .or_insert_with(wait::now);
            } else {
                self.due.remove(&service.name);
            }
        }
    }

    /// Checks properties 1 and 3 for a service that has been down for [`LIMIT`].
    fn check_return(&self, service: &Service, record: &Record) -> Result<()> {
        let name = &service.name;
        if self
            .due
            .get(name)
            .is_none_or(|it| since(self.changed.max(*it)) <= LIMIT)
        {
            return Ok(());
        }
        let error = record
            .failure
            .as_ref()
            .map_or("no result", |(_, error)| error);
        ensure!(
            !self.was_protected,
            "property 3: the verdict was protected, but killing the active node ended '{name}': {error}"
        );
        bail!(
            "property 1: a node can provide '{name}', but it has been down for {LIMIT:?}: {error}"
        )
    }

    /// Checks property 2 for a service that has been down for [`LIMIT`].
    fn check_status(
        &self,
        model: Model<'_>,
        service: &Service,
        record: &Record,
        statuses: &[Status],
    ) -> Result<()> {
        let (name, Some((attempt, error))) = (&service.name, &record.failure) else {
            return Ok(());
        };
        let deadline = record.success.end + LIMIT;
        for status in statuses
            .iter()
            .filter(|it| it.asked > deadline.max(attempt.end))
        {
            // A client notices a repair only at its next attempt, so the verdict must span a whole failed one.
            ensure!(
                status.protected_since.is_none_or(|it| it > attempt.start),
                "property 2: '{name}' has been down for {LIMIT:?} ({error}), but node {} says protected",
                status.side.name()
            );
        }
        let causes = model.causes(&service.needs);
        let deadline = deadline.max(self.changed + LIMIT);
        let running = Side::BOTH
            .iter()
            .filter(|it| model.can_provide(**it, &[]))
            .count();
        let answers = statuses.iter().filter(|it| it.asked > deadline).count();
        if causes.is_empty() || running == 0 || (answers < running && since(deadline) < LIMIT) {
            return Ok(());
        }
        let words: Vec<_> = causes
            .iter()
            .flat_map(|it| it.causes(model.layout))
            .collect();
        ensure!(
            statuses.iter().any(|it| it.names(&words)),
            "property 2: '{name}' has been down for {LIMIT:?} because of {causes:?}, but no failed check has any of {words:?}"
        );
        Ok(())
    }
}
