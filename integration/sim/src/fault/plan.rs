//! Generates the fault schedule of a run from its seed.

use types::NodeId;

use super::{Fault, NetworkFault, VrrpOrTieBreakerFault, scenario};
use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// The fault schedule of one simulation run.
#[derive(Clone, Debug)]
pub struct FaultPlan {
    /// The faults with their injection times, in time order.
    pub faults: Vec<(Millis, Fault)>,
    /// The time after which no fault is active and every member has power.
    pub faults_end_at: Millis,
}

/// The earliest and latest start of fault injection. In about half of the runs, it starts during cluster formation.
const FAULT_START_RANGE_MS: (u64, u64) = (200, 4_000);
/// The minimum and maximum length of the period in which faults are injected.
const FAULT_PHASE_LENGTH_RANGE_MS: (u64, u64) = (4_000, 10_000);
/// The minimum and maximum number of random faults per run.
const FAULT_COUNT_RANGE: (u64, u64) = (3, 12);
/// The minimum and maximum duration of a temporary fault.
const FAULT_DURATION_RANGE_MS: (u64, u64) = (50, 2_500);

/// Runs per thousand that include a `LoseVote` or `LoseEntries` fault, which crashes a member before it has synced its
/// Raft vote or log entries.
const LOST_WRITE_SCENARIO_PERMILLE: u64 = 300;
/// Runs per thousand in which a leader's replies are lost before it forces a quorum.
const LOST_REPLIES_SCENARIO_PERMILLE: u64 = 150;
/// Runs per thousand in which a member shuts down cleanly.
const RUNS_WITH_CLEAN_STOP_PERMILLE: u64 = 300;
/// Runs per thousand in which a member's disk is replaced. This happens only while the other members have all its data.
const DISK_REPLACEMENT_PERMILLE: u64 = 150;

/// Runs per thousand in which a member's disk is restored from a backup.
const DISK_RESTORE_PERMILLE: u64 = 200;
/// Disk restores per thousand in which another member is down when the restored one restarts.
const RESTORE_WITH_PEER_DOWN_PERMILLE: u64 = 600;

const SPLIT_BRAIN_FAULT: Fault = Fault::Site(VrrpOrTieBreakerFault::SplitBrain);
const CLEAR_NETWORK_FAULTS: Fault = Fault::Network(NetworkFault::Repair);

/// The share of faults, per thousand, that last long enough to trigger a forced quorum in topologies that allow one.
const LONG_FAULT_PERMILLE: u64 = 550;
/// The minimum and maximum duration of a fault that may trigger a forced quorum, which takes two seconds without a
/// quorum plus the hold time.
const LONG_FAULT_DURATION_RANGE_MS: (u64, u64) = (2_500, 7_000);

impl FaultPlan {
    /// Generates a plan of random faults plus targeted scenarios, clean stops and disk replacements or restores.
    pub fn generate(topology: Topology, random: Random) -> Self {
        let (mut extras, earliest) = (random.fork(1), FAULT_START_RANGE_MS.0);
        let (mut disks, mut tails) = (random.fork(2), random.fork(3));
        let mut plan = Self::generate_basic_faults_only(topology, random);
        let mut at = || Millis(extras.between(earliest, plan.faults_end_at.0));
        let (stopped, replaced, scenario_at) = (at(), at(), at());
        let node = extras.pick(topology.members()).map(|(id, _)| id);
        let down = Millis(extras.between(FAULT_DURATION_RANGE_MS.0, FAULT_DURATION_RANGE_MS.1));
        if let Some(node) = node {
            if extras.chance_permille(RUNS_WITH_CLEAN_STOP_PERMILLE) {
                plan.faults.push((stopped, Fault::Stop(node, down)));
            }
            if extras.chance_permille(DISK_REPLACEMENT_PERMILLE) {
                plan.faults.push((replaced, Fault::ReplaceDisk(node, down)));
            }
        }
        if extras.chance_permille(LOST_WRITE_SCENARIO_PERMILLE)
            && let Some((targeted, until)) =
                scenario::lost_vote_or_entries_scenario(topology, scenario_at, &mut extras)
        {
            plan.faults_end_at = plan.faults_end_at.max(until);
            plan.faults.push((scenario_at, targeted));
        }
        if tails.chance_permille(LOST_REPLIES_SCENARIO_PERMILLE)
            && let Some((targeted, until)) =
                scenario::lost_replies_scenario(topology, scenario_at, &mut tails)
        {
            plan.faults_end_at = plan.faults_end_at.max(until);
            plan.faults.push((scenario_at, targeted));
        }
        if disks.chance_permille(DISK_RESTORE_PERMILLE) {
            let end = plan.faults_end_at;
            plan.faults
                .extend(random_backup_and_restore_faults(topology, end, &mut disks));
        }
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    /// Moves all faults later by `delay`.
    pub(crate) fn delayed(mut self, delay: Millis) -> Self {
        for (at, _) in &mut self.faults {
            *at += delay;
        }
        self.faults_end_at += delay;
        self
    }

    /// Generates a plan of independent random faults only.
    pub fn generate_basic_faults_only(topology: Topology, mut random: Random) -> Self {
        let begin = random.between(FAULT_START_RANGE_MS.0, FAULT_START_RANGE_MS.1);
        let end =
            begin + random.between(FAULT_PHASE_LENGTH_RANGE_MS.0, FAULT_PHASE_LENGTH_RANGE_MS.1);
        let mut faults = Vec::new();
        for _ in 0..random.between(FAULT_COUNT_RANGE.0, FAULT_COUNT_RANGE.1) {
            let at = Millis(random.between(begin, end));
            let lasts =
                Millis(random.between(FAULT_DURATION_RANGE_MS.0, FAULT_DURATION_RANGE_MS.1));
            let (fault, lasts) =
                if topology.can_force_quorum() && random.chance_permille(LONG_FAULT_PERMILLE) {
                    let (min_ms, max_ms) = LONG_FAULT_DURATION_RANGE_MS;
                    let long = Millis(random.between(min_ms, max_ms));
                    (random_long_fault(topology, &mut random, long), long)
                } else {
                    (random_fault(topology, &mut random, lasts), lasts)
                };
            let mended = match &fault {
                Fault::Network(fault) if *fault != NetworkFault::Repair => {
                    Some(CLEAR_NETWORK_FAULTS)
                }
                Fault::SlowDisk(node, _) | Fault::FullDisk(node) => Some(Fault::RepairDisk(*node)),
                Fault::Site(
                    VrrpOrTieBreakerFault::SplitBrain
                    | VrrpOrTieBreakerFault::DropAdvertisements
                    | VrrpOrTieBreakerFault::TieBreakersUnreachable(_),
                ) => Some(Fault::Site(VrrpOrTieBreakerFault::Repair)),
                Fault::Network(_)
                | Fault::Crash(..)
                | Fault::CrashUnsynced(..)
                | Fault::Stop(..)
                | Fault::ReplaceDisk(..)
                | Fault::BackUpDisk(_)
                | Fault::RestoreDisk { .. }
                | Fault::LoseVote { .. }
                | Fault::LoseEntries { .. }
                | Fault::LoseReplies { .. }
                | Fault::PowerCut(_)
                | Fault::Stall(..)
                | Fault::ClockJump(..)
                | Fault::RepairDisk(_)
                | Fault::Site(VrrpOrTieBreakerFault::Repair)
                | Fault::ForceQuorum(_) => None,
            };
            if fault == SPLIT_BRAIN_FAULT {
                faults.push((at + lasts, CLEAR_NETWORK_FAULTS));
            }
            faults.push((at, fault));
            faults.extend(mended.map(|mended| (at + lasts, mended)));
        }
        faults.sort_by_key(|(at, _)| *at);
        let longest = if topology.can_force_quorum() {
            LONG_FAULT_DURATION_RANGE_MS.1
        } else {
            FAULT_DURATION_RANGE_MS.1
        };
        let faults_end_at = Millis(end + longest);
        Self {
            faults,
            faults_end_at,
        }
    }
}

fn random_fault(topology: Topology, random: &mut Random, lasts: Millis) -> Fault {
    let nodes: Vec<NodeId> = topology.members().iter().map(|(id, _)| *id).collect();
    let (node, other) = pick_two_members(&nodes, random);
    match random.below(20) {
        0 => Fault::Network(NetworkFault::Isolate(node)),
        1 | 2 => Fault::Network(NetworkFault::Partition(node, other)),
        3 => Fault::Network(NetworkFault::BlockOneWay {
            from: node,
            to: other,
        }),
        4 => Fault::Network(NetworkFault::PartitionAll),
        5 => Fault::Network(NetworkFault::PacketLoss(random.between(10, 400))),
        6 => Fault::Network(NetworkFault::OneWayLoss {
            from: node,
            to: other,
            permille: random.between(200, 900),
        }),
        7 => Fault::Network(NetworkFault::Delay(Millis(random.between(10, 400)))),
        8 => Fault::Network(NetworkFault::Duplicate(random.between(50, 500))),
        9 | 10 => Fault::Crash(node, lasts),
        11..=13 => Fault::CrashUnsynced(node, lasts),
        14 => Fault::PowerCut(
            nodes
                .iter()
                .map(|node| (*node, Millis(random.between(50, 2_000))))
                .collect(),
        ),
        15 => Fault::Stall(node, lasts),
        16 => Fault::ClockJump(node, lasts),
        17 | 18 => Fault::SlowDisk(node, Millis(random.between(20, 600))),
        _ => Fault::FullDisk(node),
    }
}

/// Generates a disk backup and a later restore of one member, both before `end`.
fn random_backup_and_restore_faults(
    topology: Topology,
    end: Millis,
    random: &mut Random,
) -> [(Millis, Fault); 2] {
    let members: Vec<NodeId> = topology.members().iter().map(|(id, _)| *id).collect();
    let (node, other) = pick_two_members(&members, random);
    let copied_at = random.between(FAULT_START_RANGE_MS.0, end.0);
    let put_back_at = random.between(copied_at, end.0);
    let downtime = Millis(random.between(FAULT_DURATION_RANGE_MS.0, FAULT_DURATION_RANGE_MS.1));
    let lasts = Millis(random.between(FAULT_DURATION_RANGE_MS.0, FAULT_DURATION_RANGE_MS.1));
    // Only the peer node can detect a restored disk from a time when its node was the only voter.
    let is_alone = !topology.node_may_become_sole_voter()
        && random.chance_permille(RESTORE_WITH_PEER_DOWN_PERMILLE);
    let other_outage = is_alone.then_some((other, lasts));
    [
        (Millis(copied_at), Fault::BackUpDisk(node)),
        (
            Millis(put_back_at),
            Fault::RestoreDisk {
                node,
                downtime,
                other_outage,
            },
        ),
    ]
}

/// Generates a fault that may lead a node to force a quorum.
fn random_long_fault(topology: Topology, random: &mut Random, lasts: Millis) -> Fault {
    let nodes: Vec<NodeId> = topology.members().iter().map(|(id, _)| *id).collect();
    let (node, other) = pick_two_members(&nodes, random);
    match random.below(10) {
        0..=3 => SPLIT_BRAIN_FAULT,
        4..=6 => Fault::Crash(node, lasts),
        7 => Fault::Site(VrrpOrTieBreakerFault::DropAdvertisements),
        8 => Fault::Site(VrrpOrTieBreakerFault::TieBreakersUnreachable(other)),
        _ => Fault::ForceQuorum(node),
    }
}

/// Picks two different members at random.
fn pick_two_members(nodes: &[NodeId], random: &mut Random) -> (NodeId, NodeId) {
    let one = random.pick(nodes).unwrap_or(NodeId(1));
    let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != one).collect();
    (one, random.pick(&others).unwrap_or(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_splits_are_planned_only_where_quorum_can_be_forced() {
        let has_split = |topology| {
            (0..50).any(|seed| {
                let plan = FaultPlan::generate(topology, Random::new(seed));
                plan.faults
                    .iter()
                    .any(|(_, fault)| *fault == SPLIT_BRAIN_FAULT)
            })
        };
        assert!(has_split(Topology::PairForcedQuorum));
        assert!(!has_split(Topology::Pair) && !has_split(Topology::PairWitness));
    }

    #[test]
    fn restore_with_peer_down_is_planned_only_where_no_node_commits_alone() {
        let comes_back = |topology, unnoticed: bool| {
            (0..50).any(|seed| {
                let plan = FaultPlan::generate(topology, Random::new(seed));
                let mut faults = plan.faults.iter();
                faults.any(|(_, fault)| {
                    matches!(fault, Fault::RestoreDisk { other_outage, .. } if other_outage.is_some() == unnoticed)
                })
            })
        };
        for topology in Topology::ALL {
            assert!(comes_back(topology, false));
            assert_eq!(
                comes_back(topology, true),
                !topology.node_may_become_sole_voter()
            );
        }
    }

    #[test]
    fn fault_plan_is_determined_by_its_seed() {
        let plan = |seed| FaultPlan::generate(Topology::PairWitness, Random::new(seed));
        assert_eq!(plan(7).faults, plan(7).faults);
        assert_ne!(plan(7).faults, plan(8).faults);
        let last = plan(7).faults.last().map(|(at, _)| *at);
        assert!(last.is_some_and(|last| last <= plan(7).faults_end_at));
    }
}
