//! Advances the members, network, faults and requests of a run in small steps.
//!
//! ```text
//!   step: faults ─► power ─► messages ─► detector ─► operator ─► requests ─► members ─► invariants
//! ```
//!
//! A step is shorter than any member's timer and has a fixed order, so the seed determines the run.

mod inject;
mod power;
mod replacement;
mod requests;
mod run;
mod traffic;
mod triggered_crash;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use types::NodeId;

use crate::clock::Millis;
use crate::detector::{FailureDetectors, QUIET_TIME_BEFORE_FAULTS};
use crate::disk::Disk;
use crate::fault::{Fault, FaultPlan};
use crate::invariant::{self, Invariant, Observation};
use crate::member::{
    MAX_RTT_FOR_DEFAULT_TIMERS, Member, MemberList, MemberSettings, raft_limits, raft_timing,
};
use crate::network::{Envelope, Network, Outbox};
use crate::operator::StoppedMemberRestarter;
use crate::policy::{LanAndTieBreakerState, QuorumLossPolicies};
use crate::random::Random;
use crate::topology::Topology;
use crate::trace::Trace;
use crate::workload::{Request, RequestId, RequestOutcome, Workload};

use replacement::MemberReplacement;
pub(crate) use run::planned_faults;
pub use run::{RunResult, run, run_random_faults_only, run_with_faults};
use triggered_crash::CrashOnUnsyncedWrite;

/// Runs per thousand with a high commit rate, in the topology where one node may force a quorum while the others keep
/// committing.
const HIGH_COMMIT_RATE_RUNS_PERMILLE: u64 = 250;
/// Runs per thousand with a long round-trip time to the witness.
const HIGH_WITNESS_RTT_RUNS_PERMILLE: u64 = 300;
/// Runs per thousand with a small session batch size.
const SMALL_BATCH_RUNS_PERMILLE: u64 = 150;
/// Session changes per batch in runs with small batches.
const SMALL_SESSION_BATCH_SIZE: usize = 3;

/// An invariant violation found in a simulation run.
#[derive(Clone, Debug, Eq, PartialEq, serde::Serialize, thiserror::Error)]
#[error("{invariant} at {at_ms} ms: {reason}")]
pub struct Violation {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// When the violation was observed, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// A description of the violation.
    pub reason: String,
}

/// The complete state of one simulation run: members, network, faults, workload and invariants.
pub(crate) struct Simulation {
    now: Millis,
    step: Millis,
    members: Vec<Member>,
    network: Network,
    outbox: Arc<Mutex<Outbox>>,
    /// Messages in transit, ordered by arrival time and then by send order.
    in_transit: BTreeMap<(Millis, u64), Envelope>,
    messages_sent: u64,
    /// Whether connections to a member without power are refused, rather than timing out.
    refuses_connections: bool,
    scheduled_faults: VecDeque<(Millis, Fault)>,
    faults_end_at: Millis,
    /// When each member without power restarts.
    restart_at: BTreeMap<NodeId, Millis>,
    /// Whether all members have been voters at some point.
    cluster_has_formed: bool,
    /// Members whose disk was restored from a backup and that have not restarted yet.
    pending_restores: BTreeSet<NodeId>,
    /// Members whose disk was restored from a backup at any time.
    restored_members: BTreeSet<NodeId>,
    /// The member whose disk was most recently replaced with an empty one.
    last_disk_replaced: Option<NodeId>,
    /// Whether an operator must force a quorum, because a second member went down before the member with a replaced
    /// disk had rejoined.
    needs_forced_quorum: bool,
    /// Since when the preconditions for a disk replacement have held without interruption.
    replaceable_since: Option<Millis>,
    /// The pending crashes that are triggered by unsynced writes, by member.
    triggered_crashes: BTreeMap<NodeId, CrashOnUnsyncedWrite>,
    settings: MemberSettings,
    /// The simulated failure detector, present only in runs in which the Raft groups may become quiescent.
    detector: Option<FailureDetectors>,
    operator: StoppedMemberRestarter,
    policies: QuorumLossPolicies,
    replacement: Option<MemberReplacement>,
    site: LanAndTieBreakerState,
    workload: Workload,
    next_request_at: BTreeMap<NodeId, Millis>,
    /// Requests that have not received an outcome yet.
    pending_requests: BTreeMap<RequestId, Request>,
    last_outcome: BTreeMap<NodeId, RequestOutcome>,
    reply_count: u64,
    recovery_time: Millis,
    invariants: Vec<Box<dyn Invariant>>,
    trace: Trace,
}

/// Picks the round-trip time to the witness.
fn witness_rtt(random_faults_only: bool, mut random: Random) -> Millis {
    if !random_faults_only && random.chance_permille(HIGH_WITNESS_RTT_RUNS_PERMILLE) {
        Millis(random.between(MAX_RTT_FOR_DEFAULT_TIMERS.0, 100))
    } else {
        Millis(random.between(2, MAX_RTT_FOR_DEFAULT_TIMERS.0))
    }
}

/// Generates the fault schedule. If `is_idle` is set, the faults are delayed until the Raft groups are quiescent.
fn fault_plan(
    topology: Topology,
    random: Random,
    random_faults_only: bool,
    is_quiet: bool,
) -> FaultPlan {
    if random_faults_only {
        return FaultPlan::generate_basic_faults_only(topology, random);
    }
    FaultPlan::generate(topology, random).delayed(if is_quiet {
        QUIET_TIME_BEFORE_FAULTS
    } else {
        Millis(0)
    })
}

impl Simulation {
    /// Creates the initial state of the run for `seed`.
    fn new(topology: Topology, seed: u64, trace: Trace, random_faults_only: bool) -> Self {
        let origin = Random::new(seed);
        raft::test_support::set_thread_seed(Some(origin.fork(1).next_u64()));
        let mut random = origin.fork(2);
        let detector =
            FailureDetectors::for_seed(seed, origin.fork(12)).filter(|_| !random_faults_only);
        let is_quiet = detector.is_some();
        let plan = fault_plan(topology, origin.fork(3), random_faults_only, is_quiet);
        let members = topology.members().iter().map(|(id, kind)| {
            let disk = Disk::new(origin.fork(100 + u64::from(id.0)));
            Member::new(*id, *kind, disk, MemberList::initial(topology))
        });
        let rtt = witness_rtt(random_faults_only, origin.fork(9));
        let chance = |stream, permille| origin.fork(stream).chance_permille(permille);
        let is_busy =
            topology == Topology::WitnessForcedQuorum && chance(8, HIGH_COMMIT_RATE_RUNS_PERMILLE);
        let has_small_batches =
            !random_faults_only && !is_busy && chance(11, SMALL_BATCH_RUNS_PERMILLE);
        let batch = has_small_batches.then_some(SMALL_SESSION_BATCH_SIZE);
        let settings = MemberSettings {
            topology,
            timing: raft_timing(Millis(random.between(1_000, 3_000)), rtt),
            limits: raft_limits(random.between(8, 200), batch),
            // Some runs replicate with single calls, since a transport need not support streams.
            replicates_over_streams: is_quiet || !random_faults_only && chance(7, 800),
        };
        let start = |(id, _): &(NodeId, _)| (*id, Millis(random.between(0, 400)));
        let restart_at = topology.members().iter().map(start).collect();
        Self {
            now: Millis(0),
            step: Millis(random.between(1, 5)),
            members: members.collect(),
            network: Network::new(topology, rtt, origin.fork(4)),
            outbox: Arc::default(),
            in_transit: BTreeMap::new(),
            messages_sent: 0,
            refuses_connections: random.chance_permille(500),
            faults_end_at: plan.faults_end_at,
            scheduled_faults: plan.faults.into(),
            restart_at,
            cluster_has_formed: false,
            pending_restores: BTreeSet::new(),
            restored_members: BTreeSet::new(),
            last_disk_replaced: None,
            needs_forced_quorum: false,
            replaceable_since: None,
            triggered_crashes: BTreeMap::new(),
            settings,
            detector,
            operator: StoppedMemberRestarter::default(),
            policies: QuorumLossPolicies::new(topology.can_force_quorum(), origin.fork(6)),
            replacement: MemberReplacement::new(topology, origin.fork(10)),
            site: LanAndTieBreakerState::default(),
            workload: Workload::new(origin.fork(5), is_busy),
            next_request_at: BTreeMap::new(),
            pending_requests: BTreeMap::new(),
            last_outcome: BTreeMap::new(),
            reply_count: 0,
            recovery_time: Millis(0),
            invariants: invariant::all_invariants(topology),
            trace,
        }
    }

    /// Advances the simulation by one step.
    fn step(&mut self) -> Result<(), Violation> {
        self.now += self.step;
        self.trace.set_time(self.now);
        self.cluster_has_formed = self.cluster_has_formed || self.all_members_vote();
        while self
            .scheduled_faults
            .front()
            .is_some_and(|(at, _)| *at <= self.now)
        {
            if let Some((_, fault)) = self.scheduled_faults.pop_front() {
                self.inject_fault(&fault)?;
            }
        }
        self.start_or_resume_due_members()?;
        self.deliver_due_messages()?;
        if let Some(detector) = &mut self.detector {
            let may_lie = self.now < self.faults_end_at;
            detector.report_peer_liveness(self.now, (&self.members, &self.network), may_lie);
        }
        for order in self.operator.due_actions(self.now, &mut self.members) {
            self.execute_operator_action(order);
        }
        let around = (&self.network, &self.site);
        for order in self.policies.due_actions(self.now, &self.members, around) {
            self.execute_operator_action(order);
        }
        self.advance_replacement_if_due();
        self.make_requests()?;
        self.run_members();
        self.collect_member_output()
    }

    /// Passes `observation` to every invariant, and returns the first violation.
    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), Violation> {
        for invariant in &mut self.invariants {
            if let Err(reason) = invariant.observe(observation) {
                return Err(Violation {
                    invariant: invariant.name(),
                    at_ms: self.now.0,
                    reason,
                });
            }
        }
        Ok(())
    }

    fn violation(&self, invariant: &'static str, reason: String) -> Violation {
        Violation {
            invariant,
            at_ms: self.now.0,
            reason,
        }
    }
}
