//! Group status for operators and readiness checks.

mod role;

use std::net::SocketAddr;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use raft_state::{Checksum, ControlLineage, Incarnation, Lineage};
use types::{Name, NodeId};

use super::health::Health;
use super::slot::InstanceSlot;
use crate::group::{Group, GroupName, MemberId, StoredMembership, voters_for_good};
use crate::peers::local::Local;
use crate::plan::{Member, MemberKind};
pub use role::MemberRole;

/// One group as this member sees it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupStatus {
    /// Which group.
    pub group: GroupName,
    /// Whether it runs here; else why not.
    pub health: Health,
    /// The one who leads has something else in its log than what was agreed on here: one of the disks is an older one.
    pub contradicted: bool,
    /// Who leads; `None` when nobody has been heard who does.
    pub leader: Option<NodeId>,
    /// Counts the elections.
    pub term: u64,
    /// Counts the foundations of the group; 0 while it does not run here.
    pub generation: u64,
    /// Who founded the control group's lineage; the state group's founder is part of what the control
    /// group agreed on.
    pub founder: Option<NodeId>,
    /// Index of the last log entry that is known to exist; the entry itself may not have come here yet.
    pub last_log: u64,
    /// Index of the last one that is known to be agreed on.
    pub committed: u64,
    /// Index of the last log entry that is part of the state.
    pub applied: u64,
    /// Everybody in the plan.
    pub members: Vec<MemberStatus>,
    /// Of the state that is applied: equal on members with equal state.
    pub checksum: Checksum,
}

impl GroupStatus {
    /// The status of one member.
    pub fn member(&self, id: NodeId) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl GroupStatus {
    /// The same of a group that has to be on the disks of most of its voters, where `here` has that `trouble`.
    pub(crate) fn on_disks(mut self, here: NodeId, trouble: Option<String>) -> Self {
        let mut members = self.members.iter_mut();
        if let Some(member) = members.find(|member| member.id == here) {
            member.trouble = trouble;
        }
        let voters = self
            .members
            .iter()
            .filter(|member| member.role == MemberRole::Voter);
        let (all, able) = voters.fold((0, 0), |(all, able), voter| {
            (all + 1, able + usize::from(voter.trouble.is_none()))
        });
        if self.health == Health::Ok && all > 0 && able * 2 <= all {
            self.health = Health::NoQuorum;
        }
        self
    }
}

/// One member in one group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberStatus {
    /// Its number.
    pub id: NodeId,
    /// Its name.
    pub name: Name,
    /// Whether it forwards.
    pub kind: MemberKind,
    /// Where it is reached.
    pub addresses: Vec<SocketAddr>,
    /// Whether it is agreed on that its vote counts.
    pub role: MemberRole,
    /// Which of its lives is a member; `None` when it is none.
    pub incarnation: Option<Incarnation>,
    /// The version of its software; `None` before it was heard.
    pub software: Option<String>,
    /// When it was last heard; `None` for this member itself, or when it never was.
    pub heard_ago: Option<Duration>,
    /// Since it has last acknowledged something that this member has sent as the leader. `heard_ago` leaves that out.
    pub acknowledged_ago: Option<Duration>,
    /// Up to which log index it is known to hold everything; only the leader knows of others.
    pub matched: Option<u64>,
    /// Why it cannot take part now, by its own word.
    pub trouble: Option<String>,
    /// How long it usually needs for an answer, if that is too long for its vote to count in an election.
    pub too_far: Option<Duration>,
    /// Why it and this member do not talk, if that lasts.
    pub odds: Option<String>,
    /// Between its wall clock and this machine's, to a second or two.
    pub apart: Duration,
}

/// Looks at one group.
pub(crate) fn of<G: Group>(
    seat: &InstanceSlot<G>,
    local: &Local,
    patience: Duration,
    checksum: Checksum,
) -> GroupStatus {
    let mut status = GroupStatus {
        group: G::NAME,
        health: seat.health(local.clock.now(), patience),
        contradicted: false,
        leader: None,
        term: 0,
        generation: 0,
        founder: None,
        last_log: 0,
        committed: 0,
        applied: 0,
        members: Vec::new(),
        checksum,
    };
    let mut known = Known::<G>::default();
    if let Some(running) = seat.running() {
        let metrics = running.raft.metrics();
        let metrics = metrics.borrow_watched();
        (status.generation, status.founder) = foundation(G::NAME, running.generation);
        status.contradicted = running
            .contradiction
            .lock()
            .lasts(&metrics.vote, local.clock.now());
        status.term = metrics.current_term;
        status.last_log = seat.last_log(metrics.last_log_index);
        status.applied = metrics.last_applied.map_or(0, |id| id.index());
        status.committed = metrics
            .cluster_committed
            .map_or(0, |id| id.index())
            .max(status.applied);
        status.leader = metrics
            .current_leader
            .filter(|_| status.health == Health::Ok)
            .and_then(MemberId::from_u64)
            .map(|leader| leader.node);
        if status.leader.is_some() {
            local
                .efforts
                .of(G::NAME)
                .is_led_in(running.generation, status.term);
        }
        for (id, log_id) in metrics.replication.iter().flatten() {
            known
                .matched
                .extend(log_id.map(|log_id| (*id, log_id.index())));
        }
        known.membership = metrics.committed_membership_config.as_ref().clone();
        known.here = Some(running.id);
    }
    status.members = local
        .roster
        .now()
        .members()
        .iter()
        .map(|member| member_of(member, local, &known))
        .collect();
    status
}

/// Generation and founder of the number that travels with messages.
fn foundation(group: GroupName, number: u64) -> (u64, Option<NodeId>) {
    match group {
        GroupName::State => (Lineage::generation_of(number), None),
        GroupName::Control => ControlLineage::from_wire(number).map_or((0, None), |lineage| {
            (lineage.generation, Some(lineage.founder))
        }),
    }
}

/// What this member knows of the members of one group.
struct Known<G: Group> {
    /// The one that runs here.
    here: Option<MemberId>,
    membership: StoredMembership<G>,
    /// Up to where each is known to hold everything.
    matched: Vec<(u64, u64)>,
}

impl<G: Group> Default for Known<G> {
    fn default() -> Self {
        Self {
            here: None,
            membership: StoredMembership::<G>::default(),
            matched: Vec::new(),
        }
    }
}

impl<G: Group> Known<G> {
    /// Whether a later life of that member takes part by now: then nobody casts this one's vote.
    fn is_outlived(&self, id: u64, local: &Local) -> bool {
        MemberId::from_u64(id).is_some_and(|id| {
            let here = self.here.filter(|here| here.node == id.node);
            here.map_or_else(
                || local.is_outlived(id.node, G::NAME, id.incarnation),
                |here| here.incarnation > id.incarnation,
            )
        })
    }
}

fn member_of<G: Group>(member: &Member, local: &Local, known: &Known<G>) -> MemberStatus {
    let of_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|id| id.node == member.id);
    let voters = voters_for_good::<G>(&known.membership);
    let mut of_member = voters.into_iter().filter(of_node);
    // While a returned member is taken in, its earlier life may still be in the list.
    let voter = of_member.find(|id| !known.is_outlived(*id, local));
    let learner = known
        .membership
        .membership()
        .non_write_voter_ids()
        .find(of_node);
    let id = voter.or(learner);
    MemberStatus {
        id: member.id,
        name: member.name.clone(),
        kind: member.kind,
        addresses: member.addresses.clone(),
        role: match (voter, learner) {
            (Some(_), _) if local.is_idle(member.id, G::NAME) => MemberRole::Stopped,
            (Some(_), _) => MemberRole::Voter,
            (None, Some(_)) => MemberRole::Learner,
            (None, None) => MemberRole::Absent,
        },
        incarnation: id.and_then(MemberId::from_u64).map(|id| id.incarnation),
        software: local.software_of(member.id),
        heard_ago: local.heard_ago(member.id),
        acknowledged_ago: id
            .and_then(|id| local.acknowledged.ago((G::NAME, id), local.clock.now())),
        matched: known
            .matched
            .iter()
            .find(|(of, _)| Some(*of) == id)
            .map(|(_, index)| *index),
        trouble: local.trouble_of(member.id),
        too_far: local.too_far(member.id),
        odds: local.rejection_of(member.id),
        apart: local.apart_from(member.id),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use openraft::Membership;
    use proto::raft::HelloReply;

    use super::*;
    use crate::group::ControlGroup;
    use crate::peers::local::tests::pair_with_witness;

    const WITNESS: NodeId = NodeId(3);

    fn id(node: NodeId, life: u32) -> MemberId {
        MemberId {
            node,
            incarnation: Incarnation(life),
        }
    }

    /// What node 1 says of the witness, in whose place life 2 votes.
    fn role(here: MemberId, local: &Local) -> MemberRole {
        let voters = [id(NodeId(1), 2), id(NodeId(2), 2), id(WITNESS, 2)];
        let voters = BTreeSet::from(voters.map(MemberId::to_u64));
        let known = Known::<ControlGroup> {
            here: Some(here),
            membership: StoredMembership::<ControlGroup>::new(
                None,
                Membership::new_with_defaults(vec![voters], []),
            ),
            matched: Vec::new(),
        };
        let view = local.roster.now();
        let mut members = view.members().iter();
        let witness = members.find(|member| member.id == WITNESS).unwrap();
        member_of(witness, local, &known).role
    }

    #[test]
    fn a_pair_agrees_on_nothing_while_one_of_its_disks_takes_nothing() {
        let member = |id| MemberStatus {
            id: NodeId(id),
            name: Name::from("a member"),
            kind: MemberKind::Node,
            addresses: Vec::new(),
            role: MemberRole::Voter,
            incarnation: None,
            software: None,
            heard_ago: None,
            acknowledged_ago: None,
            matched: None,
            trouble: None,
            too_far: None,
            odds: None,
            apart: Duration::ZERO,
        };
        let health = |voters: &[u8], troubled: &[u8]| {
            let trouble = |id: u8| troubled.contains(&id).then(|| "full".to_owned());
            let members = voters.iter().map(|id| MemberStatus {
                trouble: trouble(*id),
                ..member(*id)
            });
            let status = GroupStatus {
                group: GroupName::Control,
                health: Health::Ok,
                contradicted: false,
                leader: None,
                term: 1,
                generation: 1,
                founder: None,
                last_log: 0,
                committed: 0,
                applied: 0,
                members: members.collect(),
                checksum: Checksum::default(),
            };
            status.on_disks(NodeId(1), trouble(1)).health
        };
        assert_eq!(health(&[1, 2], &[]), Health::Ok);
        assert_eq!(health(&[1, 2], &[1]), Health::NoQuorum);
        assert_eq!(health(&[1, 2], &[2]), Health::NoQuorum);
        assert_eq!(health(&[1, 2, 3], &[2]), Health::Ok);
        assert_eq!(health(&[1, 2, 3], &[1, 3]), Health::NoQuorum);
        assert_eq!(health(&[], &[]), Health::Ok, "it has not begun");
    }

    /// It may be there and answer, with a disk that failed under its store.
    #[tokio::test(start_paused = true)]
    async fn a_member_whose_group_has_ended_does_not_vote() {
        let local = pair_with_witness(NodeId(1));
        let node = id(NodeId(1), 2);
        let tell = |life| {
            let answer = HelloReply {
                control_member: life,
                ..HelloReply::default()
            };
            local.told(WITNESS, &answer);
        };
        let pause = std::time::Duration::from_millis(1_500);
        tell(2);
        tell(0);
        tokio::time::advance(pause).await;
        tell(0);
        assert_eq!(role(node, &local), MemberRole::Voter, "a pause");
        tokio::time::advance(pause).await;
        assert_eq!(role(node, &local), MemberRole::Stopped);
        tell(2);
        assert_eq!(role(node, &local), MemberRole::Voter, "it is back");
    }

    #[test]
    fn the_vote_of_a_member_that_came_back_as_a_new_one_does_not_count() {
        let local = pair_with_witness(NodeId(1));
        let node = id(NodeId(1), 2);
        assert_eq!(role(node, &local), MemberRole::Voter, "nothing heard yet");
        for (life, expected) in [
            (0, MemberRole::Voter),
            (2, MemberRole::Voter),
            (3, MemberRole::Absent),
        ] {
            let answer = HelloReply {
                control_member: life,
                ..HelloReply::default()
            };
            local.told(WITNESS, &answer);
            assert_eq!(role(node, &local), expected, "it runs as life {life}");
        }
        let local = pair_with_witness(WITNESS);
        assert_eq!(role(id(WITNESS, 2), &local), MemberRole::Voter);
        assert_eq!(role(id(WITNESS, 3), &local), MemberRole::Absent);
    }
}
