//! Polls the local conditions that redundancy groups track: interfaces, routing, session replication and
//! processes. Failed services add to the same penalty, without configuration.
//!
//! A condition is debounced like a tracked neighbour: it fails after three polls and recovers after ten or
//! more.

use std::sync::Arc;
use std::time::Duration;

use config::valid::{Condition, Node, Placement, Router, Vrrp};
use runtime::{Clock, Shutdown};
use tokio::sync::watch;
use types::Instant;
use vrrp::{PriorityPenalty, Tracked, Tracker};

use crate::configuration::running::Running;
use crate::health::Verdict;
use crate::health::conditions::ConditionStatus;
use crate::health::measured::ServiceReport;
use crate::plan;
use crate::process::site::Site;
use crate::roles::Roles;
use crate::roles::switchover::Role;
use crate::routing;

/// Between two looks at a link, and at the rest.
const QUICK: Duration = Duration::from_millis(100);
const SLOW: Duration = Duration::from_millis(500);
/// A provider that comes back has sessions with both nodes within this time of each other.
const CONNECTING: Duration = Duration::from_secs(5);
/// For a crashed daemon to restart before its service counts against the active node.
const RESTART: Duration = Duration::from_millis(1_400);
/// Bytes of a process's name that the kernel keeps.
const NAME: usize = 15;

/// Polls the tracked conditions of all groups.
pub(crate) struct ConditionTracker {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) roles: Roles,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<Running>,
    pub(crate) verdict: watch::Receiver<Verdict>,
    pub(crate) routing: watch::Receiver<routing::View>,
    pub(crate) services: watch::Receiver<Arc<ServiceReport>>,
    pub(crate) found: watch::Sender<Vec<ConditionStatus>>,
}

/// Of one group.
type Trackers = Vec<(Condition, Tracker)>;

impl ConditionTracker {
    /// Until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut groups: Vec<_> = self.roles.iter().map(|it| (it, Trackers::new())).collect();
        let mut failing_since = None;
        loop {
            let services = self.service_penalty(&mut failing_since);
            let (running, mut found) = (self.running.borrow().clone(), Vec::new());
            if let Ok(here) = plan::locate(&running.valid, &self.site.router, &self.site.node) {
                for (role, trackers) in &mut groups {
                    found.extend(self.look(role, here, trackers, services));
                }
            }
            self.found.send_replace(found);
            let now = self.clock.now();
            let trackers = groups.iter().flat_map(|(_, trackers)| trackers);
            let next = trackers
                .map(|(_, it)| it.ask_at())
                .fold(now + SLOW, Instant::min);
            // Cancel safe: both only wait.
            tokio::select! {
                () = self.clock.wait_until(Some(next)) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    /// A single-node router has no penalty, because it cannot compare its services with those of another router.
    fn service_penalty(&self, failing_since: &mut Option<Instant>) -> PriorityPenalty {
        let weight = ha::measured::penalty(&self.services.borrow().faults);
        let (now, mut penalty) = (self.clock.now(), PriorityPenalty::default());
        *failing_since =
            (weight > 0 && self.site.peer().is_some()).then(|| failing_since.unwrap_or(now));
        match *failing_since {
            Some(since) if now - since >= RESTART => penalty.lost = weight,
            Some(_) => penalty.doubtful = weight,
            None => {}
        }
        penalty
    }

    fn look(
        &self,
        role: &Role,
        here: (&Router, &Node),
        trackers: &mut Trackers,
        services: PriorityPenalty,
    ) -> Vec<ConditionStatus> {
        let (mut before, mut found) = (std::mem::take(trackers), Vec::new());
        for (condition, weight) in concerning(role, here) {
            let now = self.clock.now();
            let known = before.iter().position(|(known, _)| known == condition);
            let mut tracker = match known {
                Some(place) => before.swap_remove(place).1,
                None => tracker(condition, here.0, now),
            };
            if tracker.ask_at() <= now {
                tracker.ask(now);
                if self.holds(condition, role, here.1) {
                    tracker.answered();
                } else if known.is_none() {
                    // A node that has just started must not take the role meanwhile.
                    tracker.lose();
                }
            }
            found.push(ConditionStatus {
                group: role.name.clone(),
                name: name(condition),
                tracked: Tracked {
                    standing: tracker.standing(),
                    is_doubtful: tracker.is_doubtful(),
                    weight: *weight,
                },
            });
            trackers.push((condition.clone(), tracker));
        }
        for found in &found {
            self.tell(found);
        }
        let handicap = PriorityPenalty::of(found.iter().map(|it| it.tracked));
        role.redundancy.weigh(handicap.and(services));
        found
    }

    fn holds(&self, condition: &Condition, role: &Role, node: &Node) -> bool {
        match condition {
            Condition::Routing => self.routing.borrow().is_ready,
            Condition::Sessions => {
                role.is_ours() || self.verdict.borrow().assessment.holds_everything()
            }
            Condition::Interface(tracked) => {
                let mut devices = node.device_interfaces.iter();
                let device = devices.find(|it| it.name == tracked.device_interface);
                let mut up = self.data_plane.interfaces().list();
                up.retain(|interface| interface.link.oper_up);
                device.is_some_and(|device| up.iter().any(|it| it.device == device.interface_name))
            }
            Condition::Process(name) => runs(name.as_str()),
        }
    }

    fn tell(&self, found: &ConditionStatus) {
        let (ConditionStatus { group, name, .. }, standing) = (found, found.tracked.standing);
        let before = self.found.borrow();
        let before = before
            .iter()
            .find(|it| it.group == *group && it.name == *name);
        if before.is_some_and(|before| before.tracked.standing != standing) {
            tracing::warn!(event = "condition", %group, "tracked {name} is {standing}");
        }
    }
}

/// The conditions of a group that say something about this node. Nothing lowers an owner's priority.
fn concerning<'a>(
    role: &Role,
    (router, node): (&'a Router, &'a Node),
) -> impl Iterator<Item = &'a (Condition, u8)> {
    let group = role.configured(router);
    let group = group.filter(|_| role.redundancy.status().priority != Vrrp::OWNER);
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
        Condition::Routing if placement == Some(Placement::Both) => (SLOW, CONNECTING),
        Condition::Routing | Condition::Sessions | Condition::Interface(_) => {
            (QUICK, Duration::ZERO)
        }
        Condition::Process(_) => (SLOW, Duration::ZERO),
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

/// Whether a process is called so that is neither stopped nor dead, by `proc_pid_stat(5)`.
fn runs(name: &str) -> bool {
    let called = format!(" ({}) ", name.get(..NAME).unwrap_or(name));
    let mut entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.any(|entry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let rest = stat.trim_start_matches(|digit: char| digit.is_ascii_digit());
        let state = rest.strip_prefix(&called);
        state.is_some_and(|state| !state.starts_with(['T', 'Z', 'X']))
    })
}
