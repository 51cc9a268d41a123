//! Decides with `ha::placement` which node should be active, and starts the switchover.

use std::collections::BTreeSet;
use std::time::Duration;

use ha::measured::Impact;
use ha::placement::{
    EffectivePriority, Facts, GroupAffinity, NextAction, PeerReadiness, Placement,
    PlacementRequest, Policy,
};
use ha::verdict::NodeFacts;
use raft::Control;
use runtime::{Clock, Shutdown};
use tokio::sync::watch;
use types::{Instant, SwitchoverReason};
use vrrp::{GroupStatus, Standing, StateName};

use crate::configuration::running::Running;
use crate::health::Verdict;
use crate::plan;
use crate::plan::{link_of, other_node};
use crate::process::site::Site;
use crate::roles::Roles;
use crate::roles::switchover::{Role, successor, would_lose_something};

/// Between two looks: packets vanish while a node is cut off.
const INTERVAL: Duration = Duration::from_millis(50);
/// A node that gave the role away because it reached less says a little later what it does not reach.
const UNSAID: Duration = Duration::from_secs(5);
/// The nodes notice that a service has failed or recovered on both within this time of each other.
const SERVICE_DOUBT: Duration = Duration::from_secs(4);
/// For the other node to take the role.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// What operators see of it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct View {
    pub(crate) policy: Policy,
    pub(crate) outlook: NextAction,
}

/// Starts a switchover when the placement policy calls for one.
pub(crate) struct PlacementTask {
    pub(crate) site: Site,
    pub(crate) control: Control,
    pub(crate) clock: Clock,
    pub(crate) role: Role,
    /// All groups of the node, that one among them.
    pub(crate) roles: Roles,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) running: watch::Receiver<Running>,
    pub(crate) verdict: watch::Receiver<Verdict>,
    pub(crate) view: watch::Sender<View>,
}

impl PlacementTask {
    /// Looks until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut placement = Placement::default();
        let mut is_deaf_there = false;
        let (mut revision, mut settles_at) = (self.control.state().revision(), Instant::START);
        loop {
            is_deaf_there = self.is_deaf_there().unwrap_or(is_deaf_there);
            let worked_at = self.data_plane.fabric().worked_at();
            let company = match self.roles.is_stray(&self.role, worked_at, self.clock.now()) {
                false => GroupAffinity::Kept,
                true if is_deaf_there => GroupAffinity::Useless,
                true => GroupAffinity::Lost,
            };
            // Either way the role had better be elsewhere, whatever the priorities say.
            self.role
                .redundancy
                .maintain(self.is_worked_on() || company == GroupAffinity::Lost);
            let (policy, hold_time) = self.policy();
            let mut facts = self.facts(&self.role.redundancy.status(), company);
            if std::mem::replace(&mut revision, self.control.state().revision()) != revision {
                settles_at = self.clock.now() + vrrp::SETTLE_TIME;
            }
            // Just after a commit, the peer may lack fewer links only because it runs other interfaces.
            if let Some(theirs) = &mut facts.theirs
                && self.clock.now() < settles_at
            {
                theirs.links_down = theirs.links_down.max(facts.ours.links_down);
            }
            let outlook = placement.look((policy, hold_time), &facts, self.clock.now());
            let before = self.view.send_replace(View { policy, outlook });
            if std::mem::discriminant(&outlook) != std::mem::discriminant(&before.outlook) {
                self.tell(outlook);
            }
            let parting = match outlook {
                NextAction::Leaves if facts.is_worked_on => Some(SwitchoverReason::Maintenance),
                NextAction::Leaves | NextAction::IsOffered => Some(SwitchoverReason::OutOfReach),
                NextAction::GoesBack => Some(SwitchoverReason::Revert),
                NextAction::Joins => Some(SwitchoverReason::Apart),
                NextAction::AtHome
                | NextAction::IsStranded
                | NextAction::Stays
                | NextAction::IsWantedHere
                | NextAction::IsCutOff
                | NextAction::Doubts
                | NextAction::AwaitsReadiness
                | NextAction::Holds(_)
                | NextAction::AwaitsOrder
                | NextAction::AwaitsWindow
                | NextAction::IsHeld(_) => None,
            };
            if let Some(parting) = parting {
                let outcome = self.role.hand_over(parting, SWITCHOVER_TIMEOUT).await;
                tracing::info!(reason = ?parting, ?outcome, "role released to the peer");
            }
            // Cancel safe: both only wait.
            tokio::select! {
                () = self.clock.tick(INTERVAL) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    fn tell(&self, outlook: NextAction) {
        match outlook {
            NextAction::Joins => {
                tracing::warn!(event = "fabric", group = %self.role.name, "{outlook}");
            }
            NextAction::IsCutOff | NextAction::IsStranded => {
                tracing::warn!(event = "cut-off", "{outlook}");
            }
            NextAction::IsHeld(_) => tracing::warn!(event = "revert-held", "{outlook}"),
            NextAction::AtHome
            | NextAction::Stays
            | NextAction::IsWantedHere
            | NextAction::Doubts
            | NextAction::AwaitsReadiness
            | NextAction::Holds(_)
            | NextAction::AwaitsOrder
            | NextAction::AwaitsWindow
            | NextAction::Leaves
            | NextAction::IsOffered
            | NextAction::GoesBack => tracing::debug!(node = self.site.node, "{outlook}"),
        }
    }

    /// Whether the other node is isolated or misses advertisements on a network of this group; `None` while it says nothing.
    fn is_deaf_there(&self) -> Option<bool> {
        let pair = self.verdict.borrow().pair.clone()?;
        let told = pair.peer.as_ref()?.report.as_ref()?;
        let group = pair.groups.iter().find(|it| it.name == self.role.name);
        if told
            .isolated()
            .any(|fault| group.is_some_and(|it| it.interfaces.contains(&fault.link)))
        {
            return Some(true);
        }
        let running = self.running.borrow();
        let (router, here) =
            plan::locate(&running.valid, &self.site.router, &self.site.node).ok()?;
        let mut devices =
            plan::redundancy::devices(self.role.configured(router)?, other_node(router, here)?);
        Some(devices.any(|device| {
            told.interfaces_deaf
                .iter()
                .any(|deaf| deaf.as_str() == device.interface_name)
        }))
    }

    /// Work on this node begins and ends by the cluster's word and this node's clock.
    fn is_worked_on(&self) -> bool {
        let state = self.control.state();
        let now = self.site.maintenance_clock.now(&state, self.clock);
        state.maintenances().of(self.site.id, now).is_some()
    }

    fn policy(&self) -> (Policy, Duration) {
        let running = self.running.borrow();
        let located = plan::locate(&running.valid, &self.site.router, &self.site.node).ok();
        located
            .and_then(|(router, _)| plan::redundancy::revert(self.role.configured(router)?))
            .unwrap_or_default()
    }

    fn facts(&self, status: &GroupStatus, company: GroupAffinity) -> Facts {
        let verdict = self.verdict.borrow().clone();
        // Not what it said before it was silent: it may have been restarted, with nothing in its tables.
        let peer = verdict.pair.as_ref().and_then(|pair| pair.peer.as_ref());
        let told = peer.and_then(|peer| peer.report.as_ref());
        let last = status.last_transition;
        let has_peer = self.site.peer().is_some();
        let is_ours = has_peer && self.role.is_ours();
        let active = last.filter(|last| last.to == StateName::Active && is_ours);
        let active_since = active.map(|last| last.decided_at);
        let parting = status.peer.and_then(|peer| peer.parting);
        let services = verdict.pair.iter().flat_map(|it| it.here.service_faults());
        let service = services
            .map(|it| it.impact)
            .filter(|it| it.is_local())
            .max();
        let is_isolated = status
            .interfaces()
            .any(|it| status.link_checks.is_isolated(it));
        let had_for = active_since.map(|since| self.clock.now() - since);
        let is_unsaid = parting == Some(SwitchoverReason::OutOfReach) && had_for < Some(UNSAID);
        let judgement = &verdict.judgement;
        let successor = match (successor(status), told) {
            (Err(_), _) => PeerReadiness::Nobody,
            (Ok(_), _) if parting == Some(SwitchoverReason::Stop) => PeerReadiness::Nobody,
            (Ok(_), Some(_)) if !judgement.failed.iter().any(would_lose_something) => {
                PeerReadiness::Whole
            }
            (Ok(_), Some(told)) if self.is_fit(status, told) => PeerReadiness::Fit,
            (Ok(_), Some(_) | None) => PeerReadiness::Able,
        };
        Facts {
            active_since,
            ours: worth_here(status),
            theirs: worth_there(status),
            theirs_at_best: self.worth_at_best(),
            successor,
            doubt: service.map_or(status.doubt, |_| status.doubt.max(SERVICE_DOUBT)),
            fault: is_isolated.then_some(Impact::Essential).or(service),
            wish: self.wish(parting, active_since),
            reaches_all: !is_unsaid
                && told.is_some_and(|told| {
                    told.neighbors_lost.is_empty()
                        && told.conditions_failed.is_empty()
                        && told.interfaces_deaf.is_empty()
                }),
            in_maintenance: judgement.is_maintenance() || status.is_settling,
            is_worked_on: self.is_worked_on(),
            company,
            hour: u8::try_from(self.clock.unix_millis() / 3_600_000 % 24).unwrap_or(0),
        }
    }

    /// What an operator wants, as far as the other node has a part in it.
    fn wish(
        &self,
        parting: Option<SwitchoverReason>,
        active_since: Option<Instant>,
    ) -> PlacementRequest {
        let state = self.control.state();
        let now = self.site.maintenance_clock.now(&state, self.clock);
        let peer = self.site.peer();
        if peer.is_some_and(|peer| state.maintenances().of(peer.id, now).is_some()) {
            return PlacementRequest::HereForNow;
        }
        let had_for = active_since.map(|since| self.clock.now() - since);
        PlacementRequest::told_by(parting, had_for.unwrap_or_default())
    }

    /// What the other node is worth when it has lost nothing, by the configuration.
    fn worth_at_best(&self) -> EffectivePriority {
        let running = self.running.borrow();
        let located = plan::locate(&running.valid, &self.site.router, &self.site.node).ok();
        let priority = located.and_then(|(router, here)| {
            let (group, there) = (self.role.configured(router)?, other_node(router, here)?);
            plan::redundancy::devices(group, there).find_map(|device| device.vrrp)
        });
        EffectivePriority {
            priority: priority.map_or(0, |vrrp| vrrp.priority),
            ..EffectivePriority::default()
        }
    }

    /// Whether the other node has all sessions and interfaces. That it does not hear this one where this one is cut off
    /// says nothing against it.
    fn is_fit(&self, status: &GroupStatus, told: &NodeFacts) -> bool {
        let running = self.running.borrow();
        let located = plan::locate(&running.valid, &self.site.router, &self.site.node).ok();
        let Some((router, here)) = located else {
            return false;
        };
        let Some(there) = other_node(router, here) else {
            return false;
        };
        let neighbors = status.weighed_by();
        let lost = neighbors.filter(|neighbor| neighbor.standing == Standing::Lost);
        let without = status
            .members
            .iter()
            .filter(|it| !it.link_up || status.link_checks.is_isolated(it.giid));
        let devices = lost.map(|lost| &lost.device);
        let devices = devices.chain(without.map(|member| &member.device));
        let cut_off = devices.filter_map(|device| link_of(here, device));
        let cut_off: BTreeSet<_> = cut_off.collect();
        let mut deaf = told.interfaces_deaf.iter();
        let is_of_group = |link| {
            status
                .members
                .iter()
                .any(|member| member.interfaces.contains(&link))
        };
        let is_excused = deaf.all(|device| {
            let link = link_of(there, device.as_str());
            link.is_some_and(|link| cut_off.contains(&link) || !is_of_group(link))
        });
        // Of its links the heartbeats know more.
        let has_links = status.peer.is_some_and(|peer| peer.links_down() == 0);
        // What it said as the active node proves nothing of its tables, unless it is that for other groups all the time.
        let stands_by = told.active.is_none() || self.roles.gates().are_several();
        stands_by && told.holds_everything && has_links && is_excused
    }
}

/// What this node is worth.
pub(crate) fn worth_here(status: &GroupStatus) -> EffectivePriority {
    EffectivePriority {
        priority: status.priority,
        lost: status.lost,
        links_down: status.links_down(),
    }
}

/// What the other node is worth, while it is heard.
pub(crate) fn worth_there(status: &GroupStatus) -> Option<EffectivePriority> {
    status.peer.map(|peer| EffectivePriority {
        priority: peer.priority,
        lost: peer.lost,
        links_down: peer.links_down(),
    })
}
