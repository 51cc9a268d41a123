//! Collects the status of both nodes for the HA verdict, and builds the report for the peer.

use std::sync::Arc;
use std::time::Duration;

use context::identity::Peer;
use features::sessions::drift::DriftStatus;
use ha::drill::PacketCounts;
use ha::readiness::{ReadinessAssessment, ReadinessFacts};
use ha::report::StatusReport;
use ha::verdict::{
    HaLinkFacts, Maintenance, NodeFacts, PairFacts, PeerFacts, Quorum, StorageFacts, WitnessFacts,
};
use raft::{GroupStatus, Health, MemberKind, MemberRole, MemberStatus, StorageHealth};
use types::{Epoch, Instant, PeerState, Revision};
use vrrp::{GroupStatus as Redundancy, NeighborReachability};

use super::groups::{devices_with_filtered_advertisements, devices_without_advertisements};
use super::{HealthMonitor, HealthMonitorState};
use crate::configuration::restart;

/// The peer counts as unresponsive after this long without a Raft message. Messages normally arrive at least once a
/// second.
const PEER_RAFT_SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time allowed for the peer to apply a commit and report it. Also how long an invalid datagram on an HA link is
/// reported.
const PEER_GRACE_PERIOD: Duration = Duration::from_secs(4);

impl HealthMonitor {
    pub(super) fn node_facts(
        &self,
        (facts, assessment): (&ReadinessFacts, &ReadinessAssessment),
        groups: [&GroupStatus; 2],
        storage: StorageFacts,
        (drift, redundancy): (&DriftStatus, &[Arc<Redundancy>]),
        history: &mut HealthMonitorState,
        now: Instant,
    ) -> NodeFacts {
        let [control, state] = groups.map(quorum_state);
        let (address_conflicts, kernel_addresses) =
            self.describe_address_conflicts(redundancy, history, now);
        let since_check = drift.audited_at.map(|at| now.saturating_since(at));
        let verified_ago = drift.stats.comparison.verified_ago;
        let valid = Arc::clone(&self.running.get().valid);
        let statuses = || redundancy.iter().map(Arc::as_ref);
        let missing = statuses().flat_map(|it| devices_without_advertisements(it, now));
        let filtered = statuses().flat_map(|it| devices_with_filtered_advertisements(it, now));
        let conditions = self.tracked_conditions.get();
        let failed = conditions
            .iter()
            .filter(|it| it.priority_penalty_input.reachability != NeighborReachability::Reached);
        NodeFacts {
            name: self.site.node.clone(),
            role: assessment.role,
            active: facts.active_epoch,
            control,
            state,
            revision: facts.committed_revision,
            running: facts.running_revision,
            interfaces_down: facts.interfaces_down.clone(),
            missing_adverts_on: missing.collect(),
            filtered_adverts_on: filtered.collect(),
            neighbors_lost: statuses().flat_map(unreachable_neighbors).collect(),
            conditions_failed: failed.map(|it| it.name.clone()).collect(),
            address_conflicts,
            kernel_addresses,
            out_of_service: self.data_plane.interfaces().out_of_service_reasons(),
            needs_restart: restart::restart_reason(
                &self.startup_config,
                valid.committed(),
                &self.site,
            ),
            has_all_state: assessment.has_sessions_and_config(),
            lag: facts
                .session_raft_group
                .apply_lag
                .max(drift.outbound_replication.lag.now),
            pending: drift.outbound_replication.pending,
            capacity: self.cluster.state.queue_capacity() as u64,
            generation: groups[1].log_generation,
            republish_backlog: self.cluster.state.changes_awaiting_resend() as u64,
            recently_refused: drift.changes_refused_last_minute,
            shards_different: drift.stats.comparison.different,
            verified_ago: since_check.zip(verified_ago).map(|(a, b)| a + b),
            storage,
            has_waiting_candidates: self
                .cluster
                .control
                .cluster_generation()
                .is_candidate_config_list_full,
            traffic: self.traffic_faults(&mut history.recent_drops, now),
            routing: self.routing.get().faults.clone(),
        }
    }

    pub(super) fn pair_facts(
        &self,
        local: NodeFacts,
        (peer, history): (Option<Peer>, &mut HealthMonitorState),
        groups: [&GroupStatus; 2],
        (drift, redundancy): (&DriftStatus, &[Arc<Redundancy>]),
        now: Instant,
    ) -> PairFacts {
        let first = redundancy.iter().take(1).filter(|_| peer.is_some());
        let links = first
            .flat_map(|status| &status.links)
            .map(|link| HaLinkFacts {
                name: link.name.clone(),
                up: link.up,
                peer_receives_heartbeats: link.is_bidirectional,
                loss_percent: link.sporadic_loss_percent,
            });
        let links: Vec<_> = links.collect();
        let peer_status = drift.status_of_peer(peer.as_ref());
        let report = peer_status
            .filter(|peer| peer.is_fresh(now) && Some(peer.received_at) > history.peer_down_at);
        let running = report.map(|peer| peer.report.facts.running);
        let mismatched_config_revision = history
            .peer_revision_if_mismatch_lasts(running.filter(|there| *there != local.running), now);
        let sends_invalid_heartbeats =
            history.has_invalid_ha_datagrams(redundancy.first().map(Arc::as_ref), now);
        let session_tables_match = peer_status.and_then(|peer| peer.committed_table_matches);
        let statuses = || redundancy.iter().map(Arc::as_ref);
        let active_there = statuses().filter_map(peer_active_epoch).max();
        let sees_other_vrrp_router = statuses().any(|it| receives_advertisements(it, now));
        let is_pair_active = local.active.or(active_there).is_some();
        let outage = &mut history.outage;
        outage.update(is_pair_active || sees_other_vrrp_router, now);
        let oldest_status_at = report.map_or(now, |peer| peer.received_at);
        let are_services_unchecked = outage.may_lack_service_faults(oldest_status_at);
        let fabric_worked_at = self.data_plane.fabric().last_bidirectional_contact_at();
        let committed = self.cluster.control.state();
        let candidates = committed.candidates().iter();
        PairFacts {
            maintenance: self.active_maintenance(),
            standby_overdue_for_drill: self
                .find_standby_overdue_for_drill(redundancy, peer.as_ref()),
            failed_drills: self.failed_drills(),
            groups: self.redundancy_group_facts(redundancy),
            is_ha_link_forwarding_down: self.roles.is_fabric_down(fabric_worked_at, now),
            sees_other_vrrp_router,
            are_services_unchecked,
            local,
            peer: peer.map(|peer| PeerFacts {
                name: peer.name.to_string(),
                has_heartbeats: links.iter().any(|link| link.up),
                sends_invalid_heartbeats,
                // Wait before blaming the heartbeats: a peer that has just died also answered Raft a moment ago.
                responds_to_raft: is_raft_responsive(&peer, groups[0])
                    && now.saturating_since(history.peer_seen_at.unwrap_or_default())
                        > PEER_RAFT_SILENCE_TIMEOUT,
                clock_offset: clock_offset(&peer, groups[0]),
                mismatched_config_revision,
                active_epoch: active_there,
                has_link_down: statuses()
                    .filter_map(|it| it.peer)
                    .any(|it| it.state == PeerState::Fault),
                report: report.map(|peer| peer.report.facts.clone()),
            }),
            witness: witness_facts(groups),
            links,
            session_tables_match,
            superseded_config_names: candidates.map(|(name, _)| name.clone()).collect(),
        }
    }

    /// The maintenance currently declared for the router or for either node.
    fn active_maintenance(&self) -> Vec<Maintenance> {
        let running = self.running.get();
        let mut routers = running.valid.committed().routers().iter();
        let mine = routers.find(|router| router.node(&self.site.node).is_some());
        let mode = mine.filter(|router| router.maintenance_mode);
        let state = self.cluster.control.state();
        let now = self.site.maintenance_clock.now_unix_ms(&state, self.clock);
        let members = self.site.node_ids();
        let windows = state.maintenance_windows().active_at(now);
        let windows = windows.filter(|(node, _)| members.contains(node));
        let nodes = windows.map(|(node, work)| Maintenance::Node {
            name: self.site.name(node),
            remaining: Duration::from_millis(work.until_unix_ms.saturating_sub(now)),
            started_by: work.started_by.clone(),
            reason: work.reason.clone(),
        });
        let mode = mode.map(|_| Maintenance::Router);
        mode.into_iter().chain(nodes).collect()
    }
}

impl HealthMonitorState {
    /// Summarizes the free disk space and the damaged stores for the HA verdict.
    pub(super) fn storage_facts(
        &self,
        health: &StorageHealth,
        facts: &ReadinessFacts,
    ) -> StorageFacts {
        let damaged = self.damaged_stores.iter();
        StorageFacts {
            free_percent: health.disk_space.map(|room| room.free_percent()),
            write_error: facts.storage_error.clone(),
            damaged: damaged.map(|path| path.display().to_string()).collect(),
        }
    }

    /// Returns `other`, the peer's running revision if it differs from this node's, once the difference has lasted
    /// longer than a commit takes to apply.
    fn peer_revision_if_mismatch_lasts(
        &mut self,
        other: Option<Revision>,
        now: Instant,
    ) -> Option<Revision> {
        self.peer_config_differs_since = other.and(self.peer_config_differs_since.or(Some(now)));
        let since = self.peer_config_differs_since?;
        other.filter(|_| now - since > PEER_GRACE_PERIOD)
    }

    /// Whether invalid datagrams have recently arrived on the HA links.
    fn has_invalid_ha_datagrams(&mut self, redundancy: Option<&Redundancy>, now: Instant) -> bool {
        let links = redundancy.iter().flat_map(|status| &status.links);
        let refused = links.map(|link| link.rejected_datagrams).sum();
        let (before, at) = &mut self.invalid_datagrams;
        if refused > *before {
            *at = Some(now);
        }
        *before = refused;
        at.is_some_and(|at| now - at < PEER_GRACE_PERIOD)
    }
}

pub(super) fn status_report(
    facts: NodeFacts,
    drift: &DriftStatus,
    packet_counts: PacketCounts,
) -> StatusReport {
    StatusReport {
        packet_counts,
        facts,
        committed: drift.committed_table,
        installed: drift.installed_digest.clone(),
        drift: drift.stats,
        outbound: drift.outbound_replication,
        inbound: drift.inbound_replication,
    }
}

fn witness_facts(groups: [&GroupStatus; 2]) -> Option<WitnessFacts> {
    let of = |group: &GroupStatus| {
        let mut members = group.members.iter();
        members.find(|it| it.kind == MemberKind::Witness).cloned()
    };
    let [control, state] = groups.map(of);
    let votes = |member: &MemberStatus| member.role == MemberRole::Voter;
    control.map(|witness| WitnessFacts {
        is_voter: votes(&witness) && state.as_ref().is_some_and(votes),
        name: witness.name.to_string(),
        last_seen_ago: witness.last_seen_ago,
        fault: witness.reported_fault,
        excessive_rtt: witness.rtt_too_long_for_elections,
    })
}

/// Whether heartbeats show the peer as active while its Raft messages have stopped for longer than an election. Its new
/// sessions are then not replicated to this node.
pub(super) fn is_active_peer_unresponsive(
    redundancy: &[Arc<Redundancy>],
    peer: Option<&Peer>,
    state: &GroupStatus,
) -> bool {
    let is_active = redundancy.iter().any(|it| peer_active_epoch(it).is_some());
    is_active && peer.is_some_and(|peer| !is_raft_responsive(peer, state))
}

/// Whether a Raft message from the peer has arrived recently.
fn is_raft_responsive(peer: &Peer, group: &GroupStatus) -> bool {
    let received = group.member(peer.id).and_then(|it| it.last_seen_ago);
    received.is_some_and(|ago| ago <= PEER_RAFT_SILENCE_TIMEOUT)
}

/// The offset between the two nodes' wall clocks; zero while the peer is unresponsive.
fn clock_offset(peer: &Peer, group: &GroupStatus) -> Duration {
    let member = group.member(peer.id);
    let member = member.filter(|_| is_raft_responsive(peer, group));
    member.map_or(Duration::ZERO, |member| member.clock_skew)
}

/// Whether a VRRP advertisement from another Active router has arrived recently.
fn receives_advertisements(status: &Redundancy, now: Instant) -> bool {
    status.members.iter().any(|member| {
        let down = member.interval.duration() * 4;
        member.last_advert_at.is_some_and(|at| now < at + down)
    })
}

/// Describes the tracked neighbours that are unreachable or lack their BFD session.
fn unreachable_neighbors(status: &Redundancy) -> Vec<String> {
    let neighbors = status.neighbors_affecting_priority();
    let lost = neighbors.filter(|neighbor| {
        neighbor.reachability != NeighborReachability::Reached || neighbor.is_bfd_unestablished
    });
    lost.map(|lost| match lost.tcp_port {
        Some(port) => format!("{} tcp {port} on {}", lost.address, lost.device),
        None => format!("{} on {}", lost.address, lost.device),
    })
    .collect()
}

/// The peer's epoch, if its heartbeats report it as active.
pub(super) fn peer_active_epoch(redundancy: &Redundancy) -> Option<Epoch> {
    let peer = redundancy.peer?;
    (peer.state == PeerState::Active).then_some(peer.epoch)
}

fn quorum_state(status: &GroupStatus) -> Quorum {
    match &status.health {
        Health::Ok => Quorum::Ok,
        Health::Starting | Health::NoQuorum => Quorum::NoLeader,
        Health::Stopped(why) => Quorum::Stopped { why: why.clone() },
    }
}

/// The time of the last session table audit, if it found all tables equal.
pub(super) fn session_tables_verified_at(drift: &DriftStatus) -> Option<Instant> {
    let whole = drift.stats.comparison.verified_ago? == Duration::ZERO;
    drift.audited_at.filter(|_| whole)
}
