//! Collects the state of each redundancy group for the HA verdict.

use std::sync::Arc;
use std::time::Duration;

use ha::verdict::{GroupFacts, Untried};
use types::{Giid, Instant, Name, PeerState};
use vrrp::{GroupStatus, MemberStatus, NeighborStatus, Standing, StateName};

use super::pair::claimed;
use super::{HealthMonitor, drill};
use crate::plan;
use crate::process::site::Peer;
use crate::roles::switchover::Role;

/// Advertisements that are missed before an interface counts as deaf, and the least time: a takeover is no silence.
const MISSED: u32 = 5;
const SILENCE: Duration = Duration::from_secs(2);

impl HealthMonitor {
    /// Keeps the data plane from sending by links that seem to lead nowhere, and from having the other node send by any that
    /// are not known to lead somewhere.
    pub(super) fn avoid_deaf_links(&self) {
        let (statuses, now) = (self.roles.statuses(), self.clock.now());
        let members = statuses
            .iter()
            .flat_map(|status| deaf(status, claimed(status).is_some(), now));
        let members = members.chain(statuses.iter().flat_map(|status| unanswered(status)));
        self.data_plane.fabric().set_peer_unheard(
            members
                .flat_map(|member| member.interfaces.iter().copied())
                .collect(),
        );
        self.data_plane
            .fabric()
            .set_isolated(statuses.iter().flat_map(|it| isolated(it)).collect());
        let answered = statuses.iter().flat_map(|status| answered_there(status));
        // A neighbour on one VLAN of a trunk proves nothing about the others.
        let answered = answered.filter(|member| member.interfaces.len() == 1);
        self.data_plane
            .fabric()
            .set_peer_verified(answered.map(|member| member.giid).collect());
    }

    /// The devices on which probes of the virtual MAC address are lost, as a list for a message.
    pub(super) fn virtual_mac_blocked(&self) -> Option<String> {
        let statuses = self.roles.statuses();
        let members = statuses.iter().flat_map(|status| &status.members);
        let mut devices: Vec<_> = members
            .filter(|it| it.liveness == vrrp::PathState::VirtualMacBlocked)
            .map(|it| it.device.as_str())
            .collect();
        devices.dedup();
        (!devices.is_empty()).then(|| devices.join(", "))
    }

    /// The shared interfaces without a link.
    pub(super) fn interfaces_down(&self, statuses: &[Arc<GroupStatus>]) -> Vec<Name> {
        let members = statuses.iter().flat_map(|status| &status.members);
        self.names(members.filter(|member| !member.link_up))
    }

    /// Who has which group, where there are several.
    pub(super) fn groups(&self, statuses: &[Arc<GroupStatus>]) -> Vec<GroupFacts> {
        let groups = self.roles.several().iter().zip(statuses);
        let facts = groups.map(|(role, status)| GroupFacts {
            name: role.name.clone(),
            interfaces: self.names(status.members.iter()),
            here: role.gate.role(),
            there: claimed(status),
            unheard_at: unheard_at(status),
        });
        facts.collect()
    }

    /// A node that stands by for a group, if it has done nothing else for longer than the configuration allows.
    pub(super) fn untried(
        &self,
        statuses: &[Arc<GroupStatus>],
        peer: Option<&Peer>,
    ) -> Option<Untried> {
        let mut groups = self.roles.iter().zip(statuses);
        groups.find_map(|(role, status)| self.untried_in(role, status, peer))
    }

    fn untried_in(
        &self,
        role: &Role,
        status: &GroupStatus,
        peer: Option<&Peer>,
    ) -> Option<Untried> {
        let standby = match (role.gate.role(), claimed(status)) {
            (Some(_), None) => peer.map(|peer| (peer.id, peer.name.as_str()))?,
            (None, Some(_)) => (self.site.id, self.site.node.as_str()),
            (Some(_), Some(_)) | (None, None) => return None,
        };
        let running = self.running.borrow();
        let (router, _) = plan::locate(&running.valid, &self.site.router, &self.site.node).ok()?;
        let configured = role.configured(router)?;
        let state = self.cluster.control.state();
        let group = self.roles.label(role);
        let now = self.clock.unix_millis();
        drill::untried(&state, group.as_deref(), standby, configured, now)
    }

    /// Nodes whose last drill for a group has failed, each with what was found.
    pub(super) fn failed_drills(&self) -> Vec<(String, String)> {
        let (state, nodes) = (self.cluster.control.state(), self.site.nodes());
        let pairs = self
            .roles
            .iter()
            .flat_map(|role| nodes.iter().map(move |node| (role, *node)));
        let failed = pairs.filter_map(|(role, node)| drill::failed(&state, &role.name, node));
        failed
            .map(|report| (self.site.name(report.tried), report.finding.clone()))
            .collect()
    }

    /// Whether this node has a role for a drill: then the other one wants to know all the time what comes in here.
    pub(super) fn is_tried(&self) -> bool {
        self.roles
            .iter()
            .any(|role| role.is_ours() && role.is_lent())
    }

    /// The interfaces of these virtual routers, by the names that both nodes have for them.
    fn names<'a>(&self, members: impl Iterator<Item = &'a MemberStatus>) -> Vec<Name> {
        let interfaces = self.data_plane.interfaces().list();
        let name = |member: &MemberStatus| {
            let found = interfaces.iter().find(|found| found.giid == member.giid);
            found.map_or_else(|| member.device.as_str().into(), |found| found.name.clone())
        };
        let mut names: Vec<_> = members.map(name).collect();
        // Once for both families.
        names.dedup();
        names
    }
}

/// Virtual routers on which no advertisement comes, though the other node `is_active_there`.
fn deaf(
    status: &GroupStatus,
    is_active_there: bool,
    now: Instant,
) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| {
        let listens = member.advertises && member.state == StateName::Backup && member.link_up;
        let timeout = (member.interval.duration() * MISSED).max(SILENCE);
        let since = member.heard_at.max(member.last_change);
        is_active_there && listens && now.saturating_since(since.unwrap_or_default()) > timeout
    })
}

/// Virtual routers behind which this node, which stands by, has lost a tracked neighbour, while the active one has lost less.
fn unanswered(status: &GroupStatus) -> impl Iterator<Item = &MemberStatus> {
    let is_worse = claimed(status).is_some() && status.peer.is_some_and(|it| it.lost < status.lost);
    tracked_on(status, move |it| is_worse && it.standing == Standing::Lost)
}

/// Those behind which a neighbour is tracked, while the other node stands by and has no doubt about any.
fn answered_there(status: &GroupStatus) -> impl Iterator<Item = &MemberStatus> {
    let peer = status.peer.filter(|peer| peer.state == PeerState::Backup);
    tracked_on(status, move |_| peer.is_some_and(|peer| peer.lost == 0))
}

fn tracked_on(
    status: &GroupStatus,
    counts: impl Fn(&NeighborStatus) -> bool,
) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| {
        let mut neighbors = status.weighed_by();
        neighbors.any(|neighbor| neighbor.device == member.device && counts(neighbor))
    })
}

/// The devices of the deaf ones.
pub(super) fn deaf_devices(status: &GroupStatus, now: Instant) -> Vec<Name> {
    let is_active_there = claimed(status).is_some() || status.is_held_by_probes;
    let mut devices: Vec<_> = deaf(status, is_active_there, now)
        .map(|member| Name::from(member.device.as_str()))
        .collect();
    // Once for both families.
    devices.dedup();
    devices
}

/// The devices on which advertisements are missing although other frames pass.
pub(super) fn reached_devices(status: &GroupStatus, now: Instant) -> Vec<Name> {
    let works = |member: &MemberStatus| {
        status
            .link_checks
            .networks
            .get(&member.giid)
            .is_some_and(|it| it.passes_frames())
    };
    let mut devices = deaf_devices(status, now);
    devices.retain(|name| {
        status
            .members
            .iter()
            .any(|it| it.device == name.as_str() && works(it))
    });
    devices
}

/// The interfaces that fail their link check, or whose whole device does.
fn isolated(status: &GroupStatus) -> impl Iterator<Item = Giid> {
    status.members.iter().flat_map(move |member| {
        let interfaces = member.interfaces.iter().copied();
        let is_dead = !member.link_up
            && interfaces
                .clone()
                .any(|it| status.link_checks.is_isolated(it));
        interfaces.filter(move |it| is_dead || status.link_checks.is_isolated(*it))
    })
}

/// The UDP port of a group's heartbeats, if they pass both ways on no HA link.
fn unheard_at(status: &GroupStatus) -> Option<u16> {
    let passes = status
        .links
        .iter()
        .any(|link| link.up && link.peer_hears_us);
    let link = status.links.first().filter(|_| !passes)?;
    Some(link.local.port())
}
