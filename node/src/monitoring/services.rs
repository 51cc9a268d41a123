//! Runs the fault checks of all features, and publishes one [`ServiceHealthReport`].
//!
//! Readiness, role placement, the verdict and alarms read that report.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use alarms::{AlarmDefinition, AlarmKind};
use context::Feature;
use context::faults::{CheckRound, FaultCheck, ServiceHealthReport};
use context::inputs::{InputChanged, WatchedInputs};
use ha::measured::FaultImpact;
use runtime::actor::{Actor, ActorHealth, Event};
use types::Instant;

use crate::status::NodeView;

/// The interval for polling the service faults that have no change notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct ServiceMonitor {
    view: NodeView,
    checks: Vec<FaultCheck>,
    inputs: WatchedInputs,
    poll_at: Instant,
}

impl ServiceMonitor {
    pub(super) fn new(view: NodeView) -> Self {
        let mut checks: Vec<_> = view
            .features
            .iter()
            .filter_map(Feature::fault_check)
            .collect();
        let mut inputs = WatchedInputs::default().with(view.roles.subscribe_to_changes());
        for check in &mut checks {
            inputs.append(&mut check.inputs);
        }
        Self {
            view,
            checks,
            inputs,
            poll_at: Instant::START,
        }
    }
}

impl Actor for ServiceMonitor {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.poll_at)
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        if now >= self.poll_at {
            self.poll_at = self.view.clock.next_tick(POLL_INTERVAL);
        }
        let (health, mut report) = (self.view.health.get(), ServiceHealthReport::default());
        let peer = health
            .pair
            .as_ref()
            .and_then(|it| it.peer.as_ref()?.report.as_ref());
        for check in &mut self.checks {
            (check.run)(&mut report, CheckRound { now, peer });
        }
        for (kind, subject, message) in super::shared_links::faults(&self.view) {
            report.add(FaultImpact::Shared, kind, &subject, message);
        }
        add_management_faults(&self.view, &mut report);
        add_stalled_actor_faults(&self.view.actors.health(now), &mut report);
        // Among equally severe faults, one that may follow from another comes after it.
        report.faults.sort_by_cached_key(|it| {
            (
                Reverse(it.impact),
                AlarmDefinition::for_kind(&it.kind).cause_depth(),
            )
        });
        self.view.service_fault_report.send_if_changed(report);
    }
}

/// Adds one fault for each stalled actor name. The message has no duration, so that the service report does not keep
/// changing.
fn add_stalled_actor_faults(actors: &[ActorHealth], report: &mut ServiceHealthReport) {
    let stalled = actors.iter().filter(|it| it.stalled_for.is_some());
    for name in stalled.map(|it| it.name).collect::<BTreeSet<_>>() {
        report.add(
            FaultImpact::Auxiliary,
            AlarmKind::TaskStalled,
            name,
            format!("the task '{name}' is stalled"),
        );
    }
}

fn add_management_faults(view: &NodeView, report: &mut ServiceHealthReport) {
    if let Some(why) = view.web.fault() {
        let node = &view.identity.node;
        let message = format!("the API is not served on node {node}: {why}");
        report.add(FaultImpact::Shared, AlarmKind::ApiUnavailable, "", message);
    }
    if let Some(message) = crate::status::certificate::expiry_warning(view) {
        report.add(FaultImpact::Warning, AlarmKind::ApiCertificate, "", message);
    }
    if let Some(why) = view.snmp_fault.cloned() {
        let message = format!("SNMP is not served on node {}: {why}", view.identity.node);
        report.add(FaultImpact::Shared, AlarmKind::SnmpDown, "", message);
    }
    if let Some(why) = view.exporter.current_export_error() {
        let message = format!("cannot export telemetry to the collector: {why}");
        report.add(
            FaultImpact::Warning,
            AlarmKind::CollectorUnreachable,
            "",
            message,
        );
    }
}

#[cfg(test)]
mod tests {
    use runtime::{Clock, Subsystem};

    use super::*;

    /// A test actor that takes a minute to handle each event.
    struct SlowActor;

    impl Actor for SlowActor {
        type Message = ();

        async fn receive(&mut self) -> Option<()> {
            std::future::pending().await
        }

        async fn handle(&mut self, _: Event<()>, _: Instant) {
            tokio::time::sleep(Duration::from_mins(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_actor_is_a_local_fault_with_an_alarm_until_it_resumes() {
        let (clock, mut subsystem) = (Clock::start(), Subsystem::default());
        // Each redundancy group has an actor of this name.
        subsystem.spawn_actor("placement", clock, SlowActor);
        subsystem.spawn_actor("placement", clock, SlowActor);
        let faults_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            let mut report = ServiceHealthReport::default();
            add_stalled_actor_faults(&subsystem.actors().health(clock.now()), &mut report);
            report.faults
        };
        assert_eq!(faults_after(29).await, []);
        let faults = faults_after(2).await;
        let [fault] = &faults[..] else {
            panic!("{faults:?}");
        };
        assert_eq!(fault.message, "the task 'placement' is stalled");
        assert_eq!(AlarmDefinition::for_kind(&fault.kind).kind, fault.kind);
        assert!(fault.impact.is_node_specific() && ha::measured::fault_penalty(&faults) > 0);
        assert_eq!(faults_after(20).await, faults);
        assert_eq!(faults_after(10).await, []);
    }
}
