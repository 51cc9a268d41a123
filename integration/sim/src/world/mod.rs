//! Advances the members, network, faults and requests of a run in small steps.
//!
//! ```text
//!   step: faults ─► power ─► messages ─► operator ─► requests ─► members ─► invariants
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
use crate::disk::Disk;
use crate::fault::{Fault, Plan};
use crate::invariant::{self, Invariant, Observation};
use crate::member::{List, Member, MemberSettings, NEAR, limits, timing};
use crate::network::{Envelope, Network, Outbox};
use crate::operator::Operator;
use crate::policy::{Policies, Site};
use crate::random::Random;
use crate::topology::Topology;
use crate::trace::Trace;
use crate::workload::{Request, RequestId, RequestOutcome, Workload};

use replacement::Exchange;
pub(crate) use run::faults_of;
pub use run::{Run, run, run_plain, run_with};
use triggered_crash::TriggeredCrash;

/// Runs with busy operators, in a thousand, where a node may go on alone beside others who commit.
const BUSY: u64 = 250;
/// Runs with a witness far away, in a thousand.
const FAR: u64 = 300;
/// Runs with small batches, in a thousand.
const NARROW: u64 = 150;
/// Changes in such a batch.
const SMALL_BATCH: usize = 3;

/// A run that must not have happened.
#[derive(Clone, Debug, Eq, PartialEq, serde::Serialize, thiserror::Error)]
#[error("{invariant} at {at_ms} ms: {reason}")]
pub struct Violation {
    /// What does not hold.
    pub invariant: &'static str,
    /// When it was seen, in milliseconds since the run began.
    pub at_ms: u64,
    /// What was seen.
    pub reason: String,
}

/// The whole of a run.
pub(crate) struct World {
    now: Millis,
    step: Millis,
    members: Vec<Member>,
    network: Network,
    outbox: Arc<Mutex<Outbox>>,
    /// Letters on their way, by arrival and then by the order in which they were sent.
    under_way: BTreeMap<(Millis, u64), Envelope>,
    sent: u64,
    /// Hosts of members without power say so at once, or say nothing.
    refuses: bool,
    plan: VecDeque<(Millis, Fault)>,
    calm_at: Millis,
    /// When members get their power back.
    power: BTreeMap<NodeId, Millis>,
    /// Everybody was seen to have a vote.
    has_formed: bool,
    /// Members that have yet to start with an older disk.
    older: BTreeSet<NodeId>,
    /// Members that ever did.
    aged: BTreeSet<NodeId>,
    /// The last member that has lost its disk.
    replaced: Option<NodeId>,
    /// Another one may have lost its memory of it before it was taken in again: nobody but an operator knows then that it has
    /// everything.
    needs_a_word: bool,
    /// Since when everybody who is to lose a disk has been together with the others.
    together_since: Option<Millis>,
    /// Members that crash as soon as their disk has something to lose.
    ambush: BTreeMap<NodeId, TriggeredCrash>,
    habits: MemberSettings,
    operator: Operator,
    policies: Policies,
    exchange: Option<Exchange>,
    site: Site,
    workload: Workload,
    next_request: BTreeMap<NodeId, Millis>,
    /// Requests that nobody was told about yet.
    open: BTreeMap<RequestId, Request>,
    last_told: BTreeMap<NodeId, RequestOutcome>,
    answers: u64,
    recovered_in: Millis,
    invariants: Vec<Box<dyn Invariant>>,
    trace: Trace,
}

/// How long the witness needs for an answer.
fn distance(by_chance: bool, mut random: Random) -> Millis {
    if !by_chance && random.happens(FAR) {
        Millis(random.between(NEAR.0, 100))
    } else {
        Millis(random.between(2, NEAR.0))
    }
}

impl World {
    /// The world of `seed`, before anything has happened.
    fn new(topology: Topology, seed: u64, trace: Trace, by_chance: bool) -> Self {
        let origin = Random::new(seed);
        raft::seam::seed(Some(origin.fork(1).next()));
        let mut random = origin.fork(2);
        let plan = if by_chance {
            Plan::draw_plain(topology, origin.fork(3))
        } else {
            Plan::draw(topology, origin.fork(3))
        };
        let members = topology.members().iter().map(|(id, kind)| {
            let disk = Disk::new(origin.fork(100 + u64::from(id.0)));
            Member::new(*id, *kind, disk, List::first(topology))
        });
        let rtt = distance(by_chance, origin.fork(9));
        let is_busy = topology == Topology::WitnessSurvivor && origin.fork(8).happens(BUSY);
        let is_narrow = !by_chance && !is_busy && origin.fork(11).happens(NARROW);
        let habits = MemberSettings {
            topology,
            timing: timing(Millis(random.between(1_000, 3_000)), rtt),
            limits: limits(random.between(8, 200), is_narrow.then_some(SMALL_BATCH)),
            // One by one in some runs: a transport need not have streams.
            streams: !by_chance && origin.fork(7).happens(800),
        };
        let power = topology
            .members()
            .iter()
            .map(|(id, _)| (*id, Millis(random.between(0, 400))))
            .collect();
        Self {
            now: Millis(0),
            step: Millis(random.between(1, 5)),
            members: members.collect(),
            network: Network::new(topology, rtt, origin.fork(4)),
            outbox: Arc::default(),
            under_way: BTreeMap::new(),
            sent: 0,
            refuses: random.happens(500),
            calm_at: plan.calm_at,
            plan: plan.faults.into(),
            power,
            has_formed: false,
            older: BTreeSet::new(),
            aged: BTreeSet::new(),
            replaced: None,
            needs_a_word: false,
            together_since: None,
            ambush: BTreeMap::new(),
            habits,
            operator: Operator::default(),
            policies: Policies::new(topology.survives(), origin.fork(6)),
            exchange: Exchange::new(topology, origin.fork(10)),
            site: Site::default(),
            workload: Workload::new(origin.fork(5), is_busy),
            next_request: BTreeMap::new(),
            open: BTreeMap::new(),
            last_told: BTreeMap::new(),
            answers: 0,
            recovered_in: Millis(0),
            invariants: invariant::all(topology),
            trace,
        }
    }

    /// Moves everything on by one step.
    fn step(&mut self) -> Result<(), Violation> {
        self.now += self.step;
        self.trace.at(self.now);
        self.has_formed = self.has_formed || self.everybody_votes();
        while self.plan.front().is_some_and(|(at, _)| *at <= self.now) {
            if let Some((_, fault)) = self.plan.pop_front() {
                self.strike(&fault)?;
            }
        }
        self.restore_power()?;
        self.deliver()?;
        for order in self.operator.orders(self.now, &mut self.members) {
            self.obey(order);
        }
        let around = (&self.network, &self.site);
        for order in self.policies.orders(self.now, &self.members, around) {
            self.obey(order);
        }
        self.exchange_members();
        self.make_requests()?;
        self.run_members();
        self.collect()
    }

    /// Shows `observation` to every invariant.
    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), Violation> {
        for invariant in &mut self.invariants {
            if let Err(reason) = invariant.see(observation) {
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
