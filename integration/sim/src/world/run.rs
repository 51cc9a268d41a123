//! One complete run: a fault phase, a recovery phase and the final checks.

use raft::{GroupStatus, Health, MemberKind, MemberRole};
use raft_state::ControlOutcome;
use types::NodeId;

use super::{Simulation, Violation};
use crate::clock::Millis;
use crate::fault::Fault;
use crate::invariant::{FinalClusterState, FinalMemberState, Observation};
use crate::member::Member;
use crate::policy::LanAndTieBreakerState;
use crate::topology::Topology;
use crate::trace::Trace;
use crate::workload::{OpenedSession, RequestOutcome, TEXT_FORBIDDEN_ON_WITNESS};

/// Time limit for recovery after the last fault. Allows for several elections, a returning node and a new state
/// generation.
const RECOVERY_TIMEOUT: Millis = Millis(20_000);
/// Interval between health checks during recovery.
const POLL_INTERVAL: Millis = Millis(50);
/// The delay before the operator forces a quorum in a cluster that cannot commit.
const DELAY_BEFORE_FORCING_QUORUM: Millis = Millis(6_000);
/// Time limit for each node's final commit, after recovery.
const FINAL_COMMIT_TIMEOUT: Millis = Millis(10_000);

/// The result of one simulation run.
#[derive(Debug)]
pub struct RunResult {
    /// The first invariant violation, if there was one.
    pub outcome: Result<(), Violation>,
    /// The simulated duration of the run.
    pub simulated_time: Millis,
    /// The time from the end of the faults to full recovery.
    pub recovery_time: Millis,
    /// The number of requests that received an outcome.
    pub answered_request_count: u64,
    /// The event trace; empty unless recording was requested.
    pub trace: Trace,
}

/// Runs the simulation of `topology` that `seed` determines.
pub fn run(topology: Topology, seed: u64, trace: Trace) -> RunResult {
    run_simulation(Simulation::new(topology, seed, trace, false))
}

/// Runs the simulation of `seed` with random faults only and without replication streams. Some regression seeds
/// reproduce their bugs only in this mode.
pub fn run_random_faults_only(topology: Topology, seed: u64, trace: Trace) -> RunResult {
    run_simulation(Simulation::new(topology, seed, trace, true))
}

/// The fault schedule that `seed` generates.
pub(crate) fn planned_faults(topology: Topology, seed: u64) -> Vec<(Millis, Fault)> {
    let world = Simulation::new(topology, seed, Trace::default(), false);
    raft::test_support::set_thread_seed(None);
    world.scheduled_faults.into()
}

/// Runs the simulation of `seed` with `faults` instead of its generated schedule.
pub fn run_with_faults(topology: Topology, seed: u64, faults: &[(Millis, Fault)]) -> RunResult {
    let mut world = Simulation::new(topology, seed, Trace::default(), false);
    world.scheduled_faults = faults.to_vec().into();
    run_simulation(world)
}

fn run_simulation(mut world: Simulation) -> RunResult {
    let outcome = world.run_to_end();
    // Clear the thread's seed, so that it does not affect later work.
    raft::test_support::set_thread_seed(None);
    RunResult {
        outcome,
        simulated_time: world.now,
        recovery_time: world.recovery_time,
        answered_request_count: world.reply_count,
        trace: std::mem::take(&mut world.trace),
    }
}

impl Simulation {
    fn run_to_end(&mut self) -> Result<(), Violation> {
        while self.now < self.faults_end_at {
            self.step()?;
        }
        self.end_faults();
        self.recovery_time = self.step_until(
            "all members are healthy",
            RECOVERY_TIMEOUT,
            Self::check_healthy,
        )?;
        if self.detector.is_some() {
            self.step_until(
                "all members are quiet",
                RECOVERY_TIMEOUT,
                Self::check_raft_groups_idle,
            )?;
        }
        for node in self.node_ids() {
            self.commit_config_on(node)?;
        }
        self.step_until(
            "all members are healthy at the end",
            RECOVERY_TIMEOUT,
            Self::check_healthy,
        )?;
        let end = self.final_state();
        self.observe(&Observation::Ended(&end))
    }

    fn node_ids(&self) -> Vec<NodeId> {
        let nodes = self.members.iter();
        let nodes = nodes.filter(|member| member.kind == MemberKind::Node);
        nodes.map(|member| member.id).collect()
    }

    /// Repairs all faults and cancels those still planned.
    fn end_faults(&mut self) {
        let now = self.now;
        self.trace.record(|| "calm".to_owned());
        self.scheduled_faults.clear();
        self.triggered_crashes.clear();
        self.network.restore_all_links();
        self.site = LanAndTieBreakerState::default();
        if let Some(exchange) = &mut self.replacement {
            exchange.cancel_remaining();
        }
        for member in &mut self.members {
            member.disk.clear_slow_and_full_faults();
            if let Some(process) = &mut member.process
                && let Some(until) = &mut process.stalled_until
            {
                *until = now;
            }
        }
        for at in self.restart_at.values_mut() {
            *at = now.min(*at);
        }
        // A disk from a time when its node was the only voter cannot form a quorum. The operator forces one on the
        // other node, which refuses if it already has one.
        if self.settings.topology.node_may_become_sole_voter()
            && (self.needs_forced_quorum || !self.restored_members.is_empty())
        {
            let mut nodes = self.node_ids();
            nodes.retain(|node| !self.pending_restores.contains(node));
            if let Some(exchange) = &self.replacement {
                // During a member replacement, pick the node with the longest log, even if it is being removed.
                nodes.retain(|node| !exchange.is_removed_but_running(*node));
                nodes.sort_by_key(|node| std::cmp::Reverse(self.last_control_log_index_of(*node)));
                nodes.truncate(1);
            }
            for node in nodes {
                self.schedule_fault(DELAY_BEFORE_FORCING_QUORUM, Fault::ForceQuorum(node));
            }
        }
    }

    fn step_until(
        &mut self,
        what: &str,
        time_limit: Millis,
        holds: impl Fn(&Self) -> Result<(), String>,
    ) -> Result<Millis, Violation> {
        let started = self.now;
        let mut next = self.now;
        loop {
            self.step()?;
            if self.now < next {
                continue;
            }
            next = self.now + POLL_INTERVAL;
            match holds(self) {
                Ok(()) => return Ok(self.now - started),
                Err(_) if self.now - started < time_limit => {}
                Err(lacking) => {
                    let reason = format!("waited {} ms until {what}: {lacking}", time_limit.0);
                    return Err(self.violation("heals_in_time", reason));
                }
            }
        }
    }

    /// Commits a configuration on `node`, which must succeed after recovery.
    fn commit_config_on(&mut self, node: NodeId) -> Result<(), Violation> {
        let started = self.now;
        loop {
            let now = self.now;
            let member = self.members.iter_mut().find(|member| member.id == node);
            let Some(process) = member.and_then(Member::running_process) else {
                return Err(self.violation("heals_in_time", format!("node {node} is gone")));
            };
            let workload = &mut self.workload;
            let request = process
                .with_cluster(|cluster| workload.end_of_run_commit_request(node, now, cluster));
            let id = request.id;
            self.last_outcome.remove(&node);
            self.submit_request(node, request)?;
            while self.pending_requests.contains_key(&id) {
                self.step()?;
            }
            let outcome = self.last_outcome.get(&node);
            if let Some(RequestOutcome::Committed(ControlOutcome::ConfigSet { .. })) = outcome {
                return Ok(());
            }
            if self.now - started >= FINAL_COMMIT_TIMEOUT {
                let reason = format!("node {node} cannot commit: {outcome:?}");
                return Err(self.violation("heals_in_time", reason));
            }
        }
    }

    /// Checks that all members vote in both groups, have equal state and have no pending work.
    fn check_healthy(&self) -> Result<(), String> {
        if let Some(request) = self.pending_requests.values().next() {
            return Err(format!("request {} is not answered", request.id));
        }
        if let Some(exchange) = self.replacement.as_ref().filter(|it| !it.is_done()) {
            return Err(format!("members are being replaced: {exchange:?}"));
        }
        let mut sums = Vec::new();
        let living = self.expected_sessions();
        for member in &self.members {
            let Some(process) = &member.process else {
                return Err(format!("member {} has no power", member.id));
            };
            process.with_cluster(|cluster| {
                if cluster.state.queued_change_count() + cluster.state.changes_awaiting_resend() > 0
                {
                    return Err(format!("node {} has changes to publish", member.id));
                }
                let generation = cluster.control.cluster_generation();
                if generation.is_frozen
                    || (generation.discarded_log_count > 0
                        && !generation.is_candidate_config_list_full)
                {
                    return Err(format!("node {} is still stepping down", member.id));
                }
                let groups = [cluster.control.status(), cluster.state.status()];
                groups
                    .iter()
                    .try_for_each(|group| check_all_voters(member.id, group))?;
                if member.kind == MemberKind::Node {
                    // Changes in flight count as missing, like those not yet published.
                    let state = cluster.state.state();
                    let mut living = living.iter();
                    if let Some(lacking) =
                        living.find_map(|it| it.describe_mismatch(member.id, &state))
                    {
                        return Err(lacking);
                    }
                    sums.push(groups.map(|group| (group.state_checksum, group.leader)));
                }
                Ok(())
            })?;
        }
        if sums.windows(2).any(|pair| pair.first() != pair.last()) {
            return Err("the nodes differ".to_owned());
        }
        Ok(())
    }

    /// Checks that both Raft groups are quiescent on every member.
    fn check_raft_groups_idle(&self) -> Result<(), String> {
        let is_awake = |member: &&Member| {
            let mut process = member.process.iter();
            process.any(|process| !process.with_cluster(raft::test_support::are_groups_idle))
        };
        let awake = self.members.iter().find(is_awake);
        awake.map_or(Ok(()), |it| Err(format!("member {} is not", it.id)))
    }

    /// Whether every member is running and is a voter in both groups.
    pub(super) fn all_members_vote(&self) -> bool {
        let votes = |member: &Member| {
            member.process.as_ref().is_some_and(|process| {
                process.with_cluster(|cluster| {
                    let groups = [cluster.control.status(), cluster.state.status()];
                    groups
                        .iter()
                        .all(|group| check_all_voters(member.id, group).is_ok())
                })
            })
        };
        self.members.iter().all(votes)
    }

    /// Whether another node has synced the whole control log, and `node` has no quarantined configurations. Entries
    /// held only in memory do not count, since a crash loses them.
    pub(super) fn is_log_durable_elsewhere(&self, node: NodeId) -> bool {
        let mut members = self.members.iter();
        if !members.any(|member| member.id == node && has_no_superseded_configs(member)) {
            return false;
        }
        let furthest = self.highest_control_log_index();
        let mut others = self.members.iter().filter(|other| other.id != node);
        others.any(|other| other.kind == MemberKind::Node && has_synced_up_to(other, furthest))
    }

    /// Whether all members except `node` have synced the whole control log, and `node` has no quarantined
    /// configurations.
    pub(super) fn is_log_durable_on_all_others(&self, node: NodeId) -> bool {
        let furthest = self.highest_control_log_index();
        self.members.iter().all(|member| {
            if member.id == node {
                has_no_superseded_configs(member)
            } else {
                has_synced_up_to(member, furthest)
            }
        })
    }

    fn last_control_log_index_of(&self, node: NodeId) -> Option<u64> {
        let mut members = self.members.iter();
        members
            .find(|member| member.id == node)
            .and_then(last_control_log_index)
    }

    /// The highest index in the control log of any running member.
    fn highest_control_log_index(&self) -> Option<u64> {
        self.members.iter().filter_map(last_control_log_index).max()
    }

    /// The sessions opened by a member's current process.
    fn expected_sessions(&self) -> Vec<OpenedSession> {
        let opened = self.workload.opened_sessions.iter().copied();
        let is_current = |opened: &OpenedSession| {
            let mut members = self.members.iter();
            members
                .any(|member| (member.id, member.start_count) == (opened.node, opened.incarnation))
        };
        opened.filter(is_current).collect()
    }

    fn final_state(&self) -> FinalClusterState {
        let finals = self.members.iter().filter_map(|member| {
            let process = member.process.as_ref()?;
            Some(process.with_cluster(|cluster| {
                FinalMemberState {
                    id: member.id,
                    incarnation: member.start_count,
                    kind: member.kind,
                    cluster_generation: cluster.control.cluster_generation(),
                    control_group_state: (*cluster.control.state()).clone(),
                    // An unreadable store counts as having no quarantined configurations.
                    configs_lost_in_forced_quorums: raft::test_support::quarantined_configurations(
                        &member.disk,
                    )
                    .unwrap_or_default(),
                    state_group_replica: cluster.state.state(),
                    control_and_state_leaders: [
                        cluster.control.status().leader,
                        cluster.state.status().leader,
                    ],
                    disk_has_config_text: member
                        .disk
                        .stores_byte_sequence(TEXT_FORBIDDEN_ON_WITNESS.as_bytes()),
                }
            }))
        });
        FinalClusterState {
            members: finals.collect(),
            expected_sessions: self.expected_sessions(),
        }
    }
}

fn last_control_log_index(member: &Member) -> Option<u64> {
    let process = member.process.as_ref()?;
    Some(process.with_cluster(|cluster| cluster.control.status().last_log_index))
}

/// Whether `member` has applied and synced the control log up to index `furthest`. An uncommitted entry with the same
/// index does not count.
fn has_synced_up_to(member: &Member, furthest: Option<u64>) -> bool {
    let applied = member.process.as_ref();
    let applied = applied
        .map(|process| process.with_cluster(|cluster| cluster.control.status().applied_index));
    applied == furthest && furthest.is_none_or(|index| member.disk.is_entry_durable(index))
}

fn has_no_superseded_configs(member: &Member) -> bool {
    let mut process = member.process.iter();
    process.all(|process| {
        process
            .with_cluster(|cluster| cluster.control.cluster_generation().discarded_log_count == 0)
    })
}

fn check_all_voters(local: NodeId, group: &GroupStatus) -> Result<(), String> {
    let name = group.group;
    if group.health != Health::Ok || group.leader.is_none() {
        return Err(format!("the {name} group of {local} is {:?}", group.health));
    }
    let missing = |member: &&raft::MemberStatus| member.role != MemberRole::Voter;
    match group.members.iter().find(missing) {
        Some(member) => Err(format!(
            "{} is {:?} in the {name} group of {local}",
            member.id, member.role
        )),
        None => Ok(()),
    }
}
