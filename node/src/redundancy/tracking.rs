//! Follows the local conditions that redundancy groups track: interfaces, routing, session replication and
//! processes. Failed services add to the same penalty, without configuration.
//!
//! A condition is debounced like a tracked neighbour: it fails after three polls and recovers after ten or
//! more. Polling pauses while a condition holds, except for processes, whose state has no notification.

use std::time::Duration;

use config::valid::{Node, Router, RoutingPlacement, TrackedCondition, Vrrp};
use context::faults::ServiceHealthReport;
use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use context::roles::switchover::GroupRole;
use context::running::RunningConfig;
use features::routing;
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::Instant;
use vrrp::{NeighborPenaltyInput, NeighborTracker, PriorityPenalty};

use crate::health::HealthSnapshot;
use crate::health::conditions::TrackedConditionStatus;

/// The polling interval for tracked conditions that are cheap to check, such as link state.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum time between the two nodes' routing sessions coming up when an upstream router returns.
const MAX_PEER_ROUTING_RECOVERY_LAG: Duration = Duration::from_secs(5);
/// Time allowed for a crashed daemon to restart before its service lowers the active node's priority.
const DAEMON_RESTART_GRACE_PERIOD: Duration = Duration::from_millis(1_400);
/// The kernel truncates process names to this many bytes.
const MAX_PROCESS_NAME_BYTES: usize = 15;

/// The actor that sets each redundancy group's priority penalty from its tracked conditions and from failed services.
pub(crate) struct ConditionTracker {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) roles: GroupRoles,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<RunningConfig>,
    pub(crate) health: watch::Receiver<HealthSnapshot>,
    pub(crate) routing: watch::Receiver<routing::RoutingSnapshot>,
    pub(crate) service_fault_report: watch::Receiver<ServiceHealthReport>,
    pub(crate) condition_statuses: watch::Sender<Vec<TrackedConditionStatus>>,
    pub(crate) inputs: WatchedInputs,
    /// The tracked conditions of each redundancy group, in group order.
    pub(crate) trackers_by_group: Vec<ConditionTrackers>,
    /// Since when any service has been failing; `None` if all work.
    pub(crate) service_failing_since: Option<Instant>,
    /// When a failing service's restart grace period ends, and its penalty applies.
    pub(crate) restart_grace_ends_at: Option<Instant>,
}

/// The tracked conditions of one redundancy group, each with its debouncing state.
type ConditionTrackers = Vec<(TrackedCondition, NeighborTracker)>;

impl Actor for ConditionTracker {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        let trackers = self.trackers_by_group.iter().flatten();
        let polled = trackers.filter(|(condition, tracker)| needs_polling(condition, tracker));
        let polls = polled.map(|(_, tracker)| tracker.next_probe_at());
        polls.chain(self.restart_grace_ends_at).min()
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let services = self.failed_service_penalty(now);
        let grace_end = self
            .service_failing_since
            .map(|it| it + DAEMON_RESTART_GRACE_PERIOD);
        self.restart_grace_ends_at = grace_end.filter(|at| *at > now);
        let (running, mut found) = (self.running.get(), Vec::new());
        let mut groups = std::mem::take(&mut self.trackers_by_group);
        if let Ok(here) = self.site.find_router_and_node(&running.valid) {
            groups.resize_with(self.roles.iter().count(), ConditionTrackers::new);
            for (role, trackers) in self.roles.iter().zip(&mut groups) {
                found.extend(self.poll_group(role, here, trackers, services).await);
            }
            self.trackers_by_group = groups;
        }
        self.condition_statuses.send_if_changed(found);
    }
}

impl ConditionTracker {
    /// The priority penalty for failed services. It is zero on a single-node router, which cannot compare its services
    /// with another router's.
    fn failed_service_penalty(&mut self, now: Instant) -> PriorityPenalty {
        let weight = ha::measured::fault_penalty(&self.service_fault_report.get().faults);
        let mut penalty = PriorityPenalty::default();
        let is_failing = weight > 0 && self.site.peer().is_some();
        self.service_failing_since = is_failing.then(|| self.service_failing_since.unwrap_or(now));
        match self.service_failing_since {
            Some(since) if now - since >= DAEMON_RESTART_GRACE_PERIOD => penalty.lost = weight,
            Some(_) => penalty.doubtful = weight,
            None => {}
        }
        penalty
    }

    async fn poll_group(
        &self,
        role: &GroupRole,
        here: (&Router, &Node),
        trackers: &mut ConditionTrackers,
        services: PriorityPenalty,
    ) -> Vec<TrackedConditionStatus> {
        let (mut before, mut found) = (std::mem::take(trackers), Vec::new());
        for (condition, weight) in applicable_conditions(role, here) {
            let now = self.clock.now();
            let known = before.iter().position(|(known, _)| known == condition);
            let mut tracker = match known {
                Some(index) => before.swap_remove(index).1,
                None => new_tracker(condition, here.0, now),
            };
            // A paused tracker is polled at once, so that it does not miss the event of a failure.
            let is_paused = !needs_polling(condition, &tracker);
            if is_paused {
                tracker.count_skipped_probes_as_answered(now);
            }
            if is_paused || tracker.next_probe_at() <= now {
                tracker.on_probe_sent(now);
                if self.is_satisfied(condition, role, here.1).await {
                    tracker.on_reply();
                } else if known.is_none() {
                    // Fail a new condition at once, so that a node that has just started does not become active during
                    // debouncing.
                    tracker.mark_lost();
                }
            }
            found.push(TrackedConditionStatus {
                group: role.name.clone(),
                name: condition_name(condition),
                priority_penalty_input: NeighborPenaltyInput {
                    reachability: tracker.reachability(),
                    is_reachability_uncertain: tracker.is_reachability_uncertain(),
                    weight: *weight,
                },
            });
            trackers.push((condition.clone(), tracker));
        }
        for found in &found {
            self.log_change(found);
        }
        let penalty =
            PriorityPenalty::from_neighbors(found.iter().map(|it| it.priority_penalty_input));
        role.vrrp_handle
            .set_non_neighbor_priority_penalty(penalty.saturating_add(services));
        found
    }

    async fn is_satisfied(
        &self,
        condition: &TrackedCondition,
        role: &GroupRole,
        node: &Node,
    ) -> bool {
        match condition {
            TrackedCondition::Routing => self.routing.get().has_routes_for_takeover,
            TrackedCondition::Sessions => {
                role.is_active() || self.health.get().assessment.has_sessions_and_config()
            }
            TrackedCondition::Interface(tracked) => {
                let mut devices = node.device_interfaces.iter();
                let device = devices.find(|it| it.name == tracked.device_interface);
                let mut up = self.data_plane.interfaces().list();
                up.retain(|interface| interface.link.oper_up);
                device
                    .is_some_and(|device| up.iter().any(|it| it.device == device.linux_device_name))
            }
            TrackedCondition::Process(name) => {
                // Reading the `/proc` entries of other processes may block.
                let name = name.to_string();
                let search = tokio::task::spawn_blocking(move || is_process_running(&name));
                search.await.unwrap_or(false)
            }
        }
    }

    fn log_change(&self, found: &TrackedConditionStatus) {
        let (group, name) = (&found.group, &found.name);
        let (reachability, before) = (
            found.priority_penalty_input.reachability,
            self.condition_statuses.get(),
        );
        let before = before
            .iter()
            .find(|it| (&it.group, &it.name) == (group, name));
        if before.is_some_and(|before| before.priority_penalty_input.reachability != reachability) {
            tracing::warn!(event = "condition", %group, "tracked {name} is {reachability}");
        }
    }
}

fn needs_polling(condition: &TrackedCondition, tracker: &NeighborTracker) -> bool {
    matches!(condition, TrackedCondition::Process(_)) || !tracker.is_stably_reachable()
}

/// The group's tracked conditions that apply to this node, with their weights. An address owner has none, because its
/// priority is fixed.
fn applicable_conditions<'a>(
    role: &GroupRole,
    (router, node): (&'a Router, &'a Node),
) -> Vec<&'a (TrackedCondition, u8)> {
    let group = role.group_config(router);
    let group = group.filter(|_| role.vrrp_handle.status().priority != Vrrp::OWNER_PRIORITY);
    let all = group
        .into_iter()
        .flat_map(|group| &group.tracked_condition_penalties);
    all.filter(|(condition, _)| match condition {
        TrackedCondition::Routing => router.protocols.is_some(),
        TrackedCondition::Sessions => router.nodes.len() > 1,
        TrackedCondition::Interface(tracked) => tracked.node == node.name,
        TrackedCondition::Process(_) => true,
    })
    .collect()
}

fn new_tracker(condition: &TrackedCondition, router: &Router, now: Instant) -> NeighborTracker {
    let placement = router.protocols.as_ref().map(|it| it.daemon_placement);
    let (interval, skew) = match condition {
        TrackedCondition::Routing if placement == Some(RoutingPlacement::Both) => {
            (SLOW_POLL_INTERVAL, MAX_PEER_ROUTING_RECOVERY_LAG)
        }
        TrackedCondition::Routing | TrackedCondition::Sessions | TrackedCondition::Interface(_) => {
            (FAST_POLL_INTERVAL, Duration::ZERO)
        }
        TrackedCondition::Process(_) => (SLOW_POLL_INTERVAL, Duration::ZERO),
    };
    NeighborTracker::new(interval, skew, now)
}

fn condition_name(condition: &TrackedCondition) -> String {
    match condition {
        TrackedCondition::Routing => "routing".to_owned(),
        TrackedCondition::Sessions => "copy of the sessions".to_owned(),
        TrackedCondition::Interface(tracked) => format!("interface {}", tracked.device_interface),
        TrackedCondition::Process(name) => format!("process {name}"),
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
