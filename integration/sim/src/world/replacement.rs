//! Replaces members during a run: the operator removes one, and a machine with a new ID joins.
//!
//! ```text
//!   member list committed ─► idle ─► removing ─► joining ─► idle …
//! ```
//!
//! The removed member runs on for a while and may be unaware of its removal. The proposals are
//! those of the real commands; certificates are not simulated.

use std::collections::{BTreeMap, VecDeque};

use raft::{MemberKind, MemberRole};
use raft_state::{
    CertificateUpdate, ClusterMembers, ControlCommand, ControlState, MemberRecord, MembersCommand,
    MembershipState,
};
use types::{Name, NodeId};

use super::Simulation;
use crate::clock::{Millis, START_UNIX_NS};
use crate::disk::Disk;
use crate::member::Member;
use crate::random::Random;
use crate::topology::Topology;

/// Interval between the operator's steps in a member replacement.
const REPLACEMENT_STEP_INTERVAL: Millis = Millis(100);
/// The range of times at which member replacements start.
const REPLACEMENT_START_RANGE_MS: (u64, u64) = (1_000, 9_000);
/// Maximum number of member replacements per run.
const MAX_MEMBER_REPLACEMENTS_PER_RUN: u64 = 3;
/// Maximum time for which a removed member keeps running.
const MAX_REMOVED_MEMBER_UPTIME_MS: u64 = 3_000;

/// The schedule and progress of a run's member replacements.
#[derive(Debug)]
pub(super) struct MemberReplacement {
    schedule: VecDeque<(Millis, NodeId)>,
    phase: ReplacementPhase,
    next_step_at: Millis,
    /// The highest member ID assigned so far.
    highest_id: NodeId,
    /// Maps the ID of each initial member to the ID of its current replacement, or to itself.
    current_ids: BTreeMap<NodeId, NodeId>,
    /// Removed members that are still running, and until when.
    removed_running_until: BTreeMap<NodeId, Millis>,
    random: Random,
}

/// The current phase of a member replacement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ReplacementPhase {
    /// The initial member list is being committed.
    InitializingList,
    Idle,
    /// A member is being removed. Holds the ID of the initial member that it is or has replaced, and its own ID.
    Removing(NodeId, NodeId),
    /// A new member is joining. Holds the ID of the initial member that it replaces, directly or after earlier
    /// replacements, then its own ID and its kind.
    Joining(NodeId, NodeId, MemberKind),
}

impl MemberReplacement {
    /// Plans the replacements of a run, or returns `None` if the topology has none.
    pub(super) fn new(topology: Topology, mut random: Random) -> Option<Self> {
        if topology != Topology::MemberReplacement {
            return None;
        }
        let slots: Vec<_> = topology.members().iter().map(|(id, _)| *id).collect();
        let count = random.between(1, MAX_MEMBER_REPLACEMENTS_PER_RUN);
        let mut plan: Vec<_> = (0..count)
            .filter_map(|_| {
                let at = Millis(
                    random.between(REPLACEMENT_START_RANGE_MS.0, REPLACEMENT_START_RANGE_MS.1),
                );
                Some((at, random.pick(&slots)?))
            })
            .collect();
        plan.sort_unstable();
        Some(Self {
            schedule: plan.into(),
            phase: ReplacementPhase::InitializingList,
            next_step_at: Millis(0),
            highest_id: slots.last().copied()?,
            current_ids: slots.iter().map(|slot| (*slot, *slot)).collect(),
            removed_running_until: BTreeMap::new(),
            random,
        })
    }

    /// Cancels the remaining replacements, and lets removed members stop at once.
    pub(super) fn cancel_remaining(&mut self) {
        self.schedule.clear();
        self.removed_running_until
            .values_mut()
            .for_each(|until| *until = Millis(0));
    }

    /// Whether no member is joining, being removed, or still running after its removal.
    pub(super) fn is_done(&self) -> bool {
        self.phase == ReplacementPhase::Idle && self.removed_running_until.is_empty()
    }

    /// Whether the member `id` is neither removed nor being removed.
    fn remains_a_member(&self, id: NodeId) -> bool {
        let leaves = matches!(self.phase, ReplacementPhase::Removing(_, leaving) if leaving == id);
        !leaves && !self.is_removed_but_running(id)
    }

    /// Whether the member `id` has been removed but is still running.
    pub(super) fn is_removed_but_running(&self, id: NodeId) -> bool {
        self.removed_running_until.contains_key(&id)
    }

    /// The ID of the member that currently replaces the initial member `planned`, or `planned` if it was never
    /// replaced.
    pub(super) fn current_id_of_initial_member(&self, planned: NodeId) -> NodeId {
        self.current_ids.get(&planned).copied().unwrap_or(planned)
    }
}

impl Simulation {
    /// Advances the member replacement, if its next step is due.
    pub(super) fn advance_replacement_if_due(&mut self) {
        let Some(mut exchange) = self.replacement.take() else {
            return;
        };
        if self.now >= exchange.next_step_at {
            exchange.next_step_at = self.now + REPLACEMENT_STEP_INTERVAL;
            self.members.iter_mut().for_each(Member::update_member_list);
            self.stop_removed_members(&mut exchange);
            self.advance_replacement(&mut exchange);
        }
        self.replacement = Some(exchange);
    }

    /// Stops removed members that have learned of their removal or reached their time limit.
    fn stop_removed_members(&mut self, exchange: &mut MemberReplacement) {
        let now = self.now;
        let knows_of_removal = |member: &Member| {
            let process = member.process.as_ref();
            process.is_some_and(|process| {
                process.with_cluster(|cluster| cluster.control.watch_own_removal().get().is_some())
            })
        };
        let ends = |id: NodeId, until: Millis| {
            let mut members = self.members.iter();
            until <= now || members.any(|member| member.id == id && knows_of_removal(member))
        };
        let removed = exchange.removed_running_until.iter();
        let gone: Vec<_> = removed
            .filter(|(id, until)| ends(**id, **until))
            .map(|(id, _)| *id)
            .collect();
        for id in gone {
            exchange.removed_running_until.remove(&id);
            self.crash_member(id, Millis(0));
            self.restart_at.remove(&id);
            self.next_request_at.remove(&id);
            self.members.retain(|member| member.id != id);
            self.trace.record(|| format!("member {id} is gone"));
        }
    }

    fn advance_replacement(&mut self, exchange: &mut MemberReplacement) {
        let Some((via, committed)) = self.node_for_admin_commands(exchange) else {
            return;
        };
        let members = committed.members();
        match exchange.phase {
            ReplacementPhase::InitializingList if !members.is_empty() => {
                exchange.phase = ReplacementPhase::Idle;
            }
            ReplacementPhase::InitializingList if self.cluster_has_formed => {
                let all = self.settings.topology.members().iter();
                let records = all
                    .map(|(id, kind)| self.member_record(*id, *kind))
                    .collect();
                self.propose_member_change(via, MembersCommand::InitializeList { records });
            }
            ReplacementPhase::InitializingList => {}
            ReplacementPhase::Idle => {
                let due = exchange.schedule.front().filter(|(at, _)| *at <= self.now);
                if let Some((_, slot)) = due.copied()
                    && !self.is_witness_joining(via, exchange.current_id_of_initial_member(slot))
                {
                    exchange.schedule.pop_front();
                    exchange.phase = ReplacementPhase::Removing(
                        slot,
                        exchange.current_id_of_initial_member(slot),
                    );
                }
            }
            ReplacementPhase::Removing(slot, id) => {
                self.advance_removal(exchange, (slot, id), via, members);
            }
            ReplacementPhase::Joining(slot, id, kind) if members.get(id).is_some() => {
                self.start_new_member(exchange, (slot, id, kind), via);
            }
            ReplacementPhase::Joining(_, id, kind) => {
                let command = MembersCommand::SetMember {
                    record: self.member_record(id, kind),
                    certificate_update: CertificateUpdate::Add,
                    now_unix_s: self.now_unix_s(),
                };
                self.propose_member_change(via, command);
            }
        }
    }

    fn advance_removal(
        &mut self,
        exchange: &mut MemberReplacement,
        (slot, id): (NodeId, NodeId),
        via: NodeId,
        members: &ClusterMembers,
    ) {
        match members.get(id) {
            Some(record) if record.membership_state == MembershipState::Member => {
                let requested_by = "operator".to_owned();
                let now_unix_s = self.now_unix_s();
                self.propose_member_change(
                    via,
                    MembersCommand::StartRemoval {
                        id,
                        requested_by,
                        now_unix_s,
                    },
                );
            }
            // A node that has just joined has an empty member list.
            None if members.removal_record(id).is_none() => {}
            Some(_) => {}
            None => {
                let kind = self.member(id).map(|member| member.kind);
                let runs_on = Millis(exchange.random.below(MAX_REMOVED_MEMBER_UPTIME_MS));
                exchange
                    .removed_running_until
                    .insert(id, self.now + runs_on);
                exchange.highest_id = NodeId(exchange.highest_id.0 + 1);
                exchange.phase = kind.map_or(ReplacementPhase::Idle, |kind| {
                    ReplacementPhase::Joining(slot, exchange.highest_id, kind)
                });
            }
        }
    }

    /// Starts the new member with the member list of the node that admitted it.
    fn start_new_member(
        &mut self,
        exchange: &mut MemberReplacement,
        (slot, id, kind): (NodeId, NodeId, MemberKind),
        via: NodeId,
    ) {
        let disk = Disk::new(exchange.random.fork(u64::from(id.0)));
        let list = self.member(via).map(|member| member.stored_members.clone());
        let Some(list) = list.filter(|list| list.contains(id)) else {
            return;
        };
        self.members.push(Member::new(id, kind, disk, list));
        self.network.add_member(id, kind);
        self.restart_at.insert(id, self.now);
        exchange.current_ids.insert(slot, id);
        exchange.phase = ReplacementPhase::Idle;
        self.trace.record(|| format!("member {id} joins"));
    }

    /// Whether node `via` sees a witness other than `leaving` that is not yet a voter. Such a witness would reject a
    /// node that joins later as leader.
    fn is_witness_joining(&self, via: NodeId, leaving: NodeId) -> bool {
        let mut members = self.members.iter();
        let member = members.find(|member| member.id == via);
        let Some(process) = member.and_then(|member| member.process.as_ref()) else {
            return false;
        };
        let status = process.with_cluster(|cluster| cluster.control.status());
        status.members.iter().any(|member| {
            let is_witness = member.kind == MemberKind::Witness && member.id != leaving;
            is_witness && member.role != MemberRole::Voter
        })
    }

    /// Picks a running node that is not being removed for the operator's commands, and returns its ID and control
    /// state.
    fn node_for_admin_commands(
        &self,
        exchange: &MemberReplacement,
    ) -> Option<(NodeId, ControlState)> {
        let mut nodes = self.members.iter().filter(|member| {
            member.kind == MemberKind::Node && exchange.remains_a_member(member.id)
        });
        nodes.find_map(|member| {
            let process = member.process.as_ref();
            let process = process.filter(|process| process.stalled_until.is_none())?;
            let committed = process.with_cluster(|cluster| (*cluster.control.state()).clone());
            Some((member.id, committed))
        })
    }

    fn member_record(&self, id: NodeId, kind: MemberKind) -> MemberRecord {
        MemberRecord {
            id,
            name: Name::from(format!("node-{id}")),
            kind,
            addresses: Vec::new(),
            certificates: Vec::new(),
            software: String::new(),
            joined_unix_s: self.now_unix_s(),
            membership_state: MembershipState::Member,
        }
    }

    fn propose_member_change(&mut self, via: NodeId, command: MembersCommand) {
        self.trace
            .record(|| format!("operator at node {via}: {command}"));
        if let Some(process) = self.running_process(via) {
            let control = process.with_cluster(|cluster| cluster.control.clone());
            process.spawn(async move {
                // The operator checks the result in its next step, and retries.
                let _outcome = control.propose(ControlCommand::Members(command)).await;
            });
        }
    }

    fn now_unix_s(&self) -> u64 {
        START_UNIX_NS / 1_000_000_000 + self.now.0 / 1_000
    }
}
