//! Polls the local conditions that redundancy groups track: interfaces, routing, session replication and
//! processes. Failed services add to the same penalty, without configuration.
//!
//! A condition is debounced like a tracked neighbour: it fails after three polls and recovers after ten or
//! more.

use std::time::Duration;

use config::valid::{Condition, Node, Placement, Router, Vrrp};
use runtime::{Clock, Shutdown, watch};
use types::Instant;
use vrrp::{NeighborPenaltyInput, PriorityPenalty, Tracker};

use crate::configuration::running::RunningConfig;
use crate::health::HealthSnapshot;
use crate::health::conditions::ConditionStatus;
use crate::health::measured::ServiceReport;
use crate::plan;
use crate::process::site::NodeIdentity;
use crate::roles::Roles;
use crate::roles::switchover::Role;
use crate::routing;

/// The polling interval for cheap conditions such as link state. `SLOW_POLL_INTERVAL` applies to the others.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// When an upstream router returns, its routing sessions with the two nodes come up within this time of each other.
const RECONNECT_SKEW: Duration = Duration::from_secs(5);
/// Time allowed for a crashed daemon to restart before its service lowers the active node's priority.
const DAEMON_RESTART_GRACE: Duration = Duration::from_millis(1_400);
/// The kernel truncates process names to this many bytes.
const MAX_PROCESS_NAME_BYTES: usize = 15;

/// Polls the tracked conditions of all groups.
pub(crate) struct ConditionTracker {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) roles: Roles,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) verdict: watch::Receiver<HealthSnapshot>,
    pub(crate) routing: watch::Receiver<routing::RoutingSnapshot>,
    pub(crate) services: watch::Receiver<ServiceReport>,
    pub(crate) statuses: watch::Sender<Vec<ConditionStatus>>,
}

/// The tracked conditions of one redundancy group, each with its debouncing state.
type Trackers = Vec<(Condition, Tracker)>;

impl ConditionTracker {
    /// Polls the tracked conditions until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut groups: Vec<_> = self.roles.iter().map(|it| (it, Trackers::new())).collect();
        let mut failing_since = None;
        loop {
            let services = self.service_penalty(&mut failing_since);
            let (running, mut found) = (self.running.cloned(), Vec::new());
            if let Ok(here) = plan::locate(&running.valid, &self.site.router, &self.site.node) {
                for (role, trackers) in &mut groups {
                    found.extend(self.poll_group(role, here, trackers, services));
                }
            }
            self.statuses.send(found);
            let now = self.clock.now();
            let trackers = groups.iter().flat_map(|(_, trackers)| trackers);
            let next = trackers
                .map(|(_, it)| it.next_probe_at())
                .fold(now + SLOW_POLL_INTERVAL, Instant::min);
            // Cancel safe: both branches only wait.
            tokio::select! {
                () = self.clock.wait_until(Some(next)) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    /// A single-node router has no penalty, because it cannot compare its services with those of another router.
    fn service_penalty(&self, failing_since: &mut Option<Instant>) -> PriorityPenalty {
        let weight = ha::measured::penalty(&self.services.get().faults);
        let (now, mut penalty) = (self.clock.now(), PriorityPenalty::default());
        *failing_since =
            (weight > 0 && self.site.peer().is_some()).then(|| failing_since.unwrap_or(now));
        match *failing_since {
            Some(since) if now - since >= DAEMON_RESTART_GRACE => penalty.lost = weight,
            Some(_) => penalty.doubtful = weight,
            None => {}
        }
        penalty
    }

    fn poll_group(
        &self,
        role: &Role,
        here: (&Router, &Node),
        trackers: &mut Trackers,
        services: PriorityPenalty,
    ) -> Vec<ConditionStatus> {
        let (mut before, mut found) = (std::mem::take(trackers), Vec::new());
        for (condition, weight) in applicable_conditions(role, here) {
            let now = self.clock.now();
            let known = before.iter().position(|(known, _)| known == condition);
            let mut tracker = match known {
                Some(place) => before.swap_remove(place).1,
                None => tracker(condition, here.0, now),
            };
            if tracker.next_probe_at() <= now {
                tracker.on_probe_sent(now);
                if self.is_satisfied(condition, role, here.1) {
                    tracker.on_reply();
                } else if known.is_none() {
                    // Fail a new condition at once, so that a node that has just started does not become active during
                    // debouncing.
                    tracker.mark_lost();
                }
            }
            found.push(ConditionStatus {
                group: role.name.clone(),
                name: name(condition),
                tracked: NeighborPenaltyInput {
                    reachability: tracker.reachability(),
                    is_doubtful: tracker.is_doubtful(),
                    weight: *weight,
                },
            });
            trackers.push((condition.clone(), tracker));
        }
        for found in &found {
            self.log_change(found);
        }
        let handicap = PriorityPenalty::of(found.iter().map(|it| it.tracked));
        role.redundancy
            .set_penalty(handicap.saturating_add(services));
        found
    }

    fn is_satisfied(&self, condition: &Condition, role: &Role, node: &Node) -> bool {
        match condition {
            Condition::Routing => self.routing.get().is_ready,
            Condition::Sessions => {
                role.is_active() || self.verdict.get().assessment.has_all_state()
            }
            Condition::Interface(tracked) => {
                let mut devices = node.device_interfaces.iter();
                let device = devices.find(|it| it.name == tracked.device_interface);
                let mut up = self.data_plane.interfaces().list();
                up.retain(|interface| interface.link.oper_up);
                device.is_some_and(|device| up.iter().any(|it| it.device == device.interface_name))
            }
            Condition::Process(name) => is_process_running(name.as_str()),
        }
    }

    fn log_change(&self, found: &ConditionStatus) {
        let (ConditionStatus { group, name, .. }, standing) = (found, found.tracked.reachability);
        let before = self.statuses.get();
        let before = before
            .iter()
            .find(|it| it.group == *group && it.name == *name);
        if before.is_some_and(|before| before.tracked.reachability != standing) {
            tracing::warn!(event = "condition", %group, "tracked {name} is {standing}");
        }
    }
}

/// The group's tracked conditions that apply to this node, with their weights. An address owner has none, because its
/// priority is fixed.
fn applicable_conditions<'a>(
    role: &Role,
    (router, node): (&'a Router, &'a Node),
) -> impl Iterator<Item = &'a (Condition, u8)> {
    let group = role.group_config(router);
    let group = group.filter(|_| role.redundancy.status().priority != Vrrp::OWNER_PRIORITY);
    let all = group.into_iter().flat_map(|group| &group.conditions);
    all.filter(|(condition, _)| match condition {
        Condition::Routing => router.protocols.is_some(),
        Condition::Sessions => router.nodes.len() > 1,
        Condition::Interface(tracked) => tracked.node == node.name,
        Condition::Process(_) => true,
    })
}

fn tracker(condition: &Condition, router: &Router, now: Instant) -> Tracker {
    let placement = router.protocols.as_ref().map(|it| it.placement);
    let (interval, apart) = match condition {
        Condition::Routing if placement == Some(Placement::Both) => {
            (SLOW_POLL_INTERVAL, RECONNECT_SKEW)
        }
        Condition::Routing | Condition::Sessions | Condition::Interface(_) => {
            (FAST_POLL_INTERVAL, Duration::ZERO)
        }
        Condition::Process(_) => (SLOW_POLL_INTERVAL, Duration::ZERO),
    };
    Tracker::new(interval, apart, now)
}

fn name(condition: &Condition) -> String {
    match condition {
        Condition::Routing => "routing".to_owned(),
        Condition::Sessions => "copy of the sessions".to_owned(),
        Condition::Interface(tracked) => format!("interface {}", tracked.device_interface),
        Condition::Process(name) => format!("process {name}"),
    }
}

/// Whether a process named `name` exists and is neither stopped nor dead (`proc_pid_stat(5)`).
fn is_process_running(name: &str) -> bool {
    let called = format!(" ({}) ", name.get(..MAX_PROCESS_NAME_BYTES).unwrap_or(name));
    let mut entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.any(|entry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let rest = stat.trim_start_matches(|digit: char| digit.is_ascii_digit());
        let state = rest.strip_prefix(&called);
        state.is_some_and(|state| !state.starts_with(['T', 'Z', 'X']))
    })
}
