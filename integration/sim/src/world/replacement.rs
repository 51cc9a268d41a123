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
    Certificates, ControlCommand, ControlState, MemberRecord, MemberStanding, Members,
    MembersCommand,
};
use types::{Name, NodeId};

use super::World;
use crate::clock::{DAWN_UNIX_NS, Millis};
use crate::disk::Disk;
use crate::member::Member;
use crate::random::Random;
use crate::topology::Topology;

/// Between two looks of the operator.
const LOOK: Millis = Millis(100);
/// When members are exchanged.
const TIMES: (u64, u64) = (1_000, 9_000);
/// How many times.
const MOST: u64 = 3;
/// For how long a removed machine may run on.
const AFTERLIFE: u64 = 3_000;

/// The operator, and who has which seat.
#[derive(Debug)]
pub(super) struct Exchange {
    plan: VecDeque<(Millis, NodeId)>,
    step: Step,
    next: Millis,
    /// The highest number that was ever given.
    highest: NodeId,
    /// Who sits where, by the number that the seat had first.
    holders: BTreeMap<NodeId, NodeId>,
    /// Who was removed, and until when it runs on.
    removed: BTreeMap<NodeId, Millis>,
    random: Random,
}

/// What the operator is at.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Step {
    /// Everybody who was there from the beginning is written down.
    Listing,
    Idle,
    /// This one leaves this seat.
    LettingGo(NodeId, NodeId),
    /// This one is to have this seat.
    Joining(NodeId, NodeId, MemberKind),
}

impl Exchange {
    /// `None` where nobody is exchanged.
    pub(super) fn new(topology: Topology, mut random: Random) -> Option<Self> {
        if topology != Topology::Exchange {
            return None;
        }
        let seats: Vec<_> = topology.members().iter().map(|(id, _)| *id).collect();
        let count = random.between(1, MOST);
        let mut plan: Vec<_> = (0..count)
            .filter_map(|_| {
                let at = Millis(random.between(TIMES.0, TIMES.1));
                Some((at, random.pick(&seats)?))
            })
            .collect();
        plan.sort_unstable();
        Some(Self {
            plan: plan.into(),
            step: Step::Listing,
            next: Millis(0),
            highest: seats.last().copied()?,
            holders: seats.iter().map(|seat| (*seat, *seat)).collect(),
            removed: BTreeMap::new(),
            random,
        })
    }

    /// Nothing new begins, and whoever was removed has gone.
    pub(super) fn calm_down(&mut self) {
        self.plan.clear();
        self.removed
            .values_mut()
            .for_each(|until| *until = Millis(0));
    }

    /// Whether nobody is on the way in or out.
    pub(super) fn is_done(&self) -> bool {
        self.step == Step::Idle && self.removed.is_empty()
    }

    /// Whether nobody lets that one go.
    fn stays(&self, id: NodeId) -> bool {
        let leaves = matches!(self.step, Step::LettingGo(_, leaving) if leaving == id);
        !leaves && !self.is_removed(id)
    }

    /// Whether that one is no member any more, and runs on.
    pub(super) fn is_removed(&self, id: NodeId) -> bool {
        self.removed.contains_key(&id)
    }

    /// Who has the seat that `planned` had first.
    pub(super) fn holder(&self, planned: NodeId) -> NodeId {
        self.holders.get(&planned).copied().unwrap_or(planned)
    }
}

impl World {
    /// The operator looks, if it is time.
    pub(super) fn exchange_members(&mut self) {
        let Some(mut exchange) = self.exchange.take() else {
            return;
        };
        if self.now >= exchange.next {
            exchange.next = self.now + LOOK;
            self.members.iter_mut().for_each(Member::keep_list);
            self.see_off(&mut exchange);
            self.go_on_exchanging(&mut exchange);
        }
        self.exchange = Some(exchange);
    }

    /// Ends those who were removed, and have heard of it or had their time.
    fn see_off(&mut self, exchange: &mut Exchange) {
        let now = self.now;
        let has_heard = |member: &Member| {
            let life = member.life.as_ref();
            life.is_some_and(|life| {
                life.look(|cluster| cluster.control.dismissed().borrow().is_some())
            })
        };
        let ends = |id: NodeId, until: Millis| {
            let mut members = self.members.iter();
            until <= now || members.any(|member| member.id == id && has_heard(member))
        };
        let removed = exchange.removed.iter();
        let gone: Vec<_> = removed
            .filter(|(id, until)| ends(**id, **until))
            .map(|(id, _)| *id)
            .collect();
        for id in gone {
            exchange.removed.remove(&id);
            self.crash(id, Millis(0));
            self.power.remove(&id);
            self.next_request.remove(&id);
            self.members.retain(|member| member.id != id);
            self.trace.note(|| format!("member {id} is gone"));
        }
    }

    fn go_on_exchanging(&mut self, exchange: &mut Exchange) {
        let Some((place, agreed)) = self.place(exchange) else {
            return;
        };
        let members = agreed.members();
        match exchange.step {
            Step::Listing if !members.is_empty() => exchange.step = Step::Idle,
            Step::Listing if self.has_formed => {
                let all = self.habits.topology.members().iter();
                let records = all.map(|(id, kind)| self.record(*id, *kind)).collect();
                self.propose_members(place, MembersCommand::BeginList { records });
            }
            Step::Listing => {}
            Step::Idle => {
                let due = exchange.plan.front().filter(|(at, _)| *at <= self.now);
                if let Some((_, seat)) = due.copied()
                    && !self.witness_is_on_its_way(place, exchange.holder(seat))
                {
                    exchange.plan.pop_front();
                    exchange.step = Step::LettingGo(seat, exchange.holder(seat));
                }
            }
            Step::LettingGo(seat, id) => self.remove_leaving(exchange, (seat, id), place, members),
            Step::Joining(seat, id, kind) if members.get(id).is_some() => {
                self.take_in(exchange, (seat, id, kind), place);
            }
            Step::Joining(_, id, kind) => {
                let command = MembersCommand::SetMember {
                    record: self.record(id, kind),
                    certificates: Certificates::Add,
                    now_unix_s: self.unix_s(),
                };
                self.propose_members(place, command);
            }
        }
    }

    fn remove_leaving(
        &mut self,
        exchange: &mut Exchange,
        (seat, id): (NodeId, NodeId),
        place: NodeId,
        members: &Members,
    ) {
        match members.get(id) {
            Some(record) if record.standing == MemberStanding::Member => {
                let by = "operator".to_owned();
                let now_unix_s = self.unix_s();
                self.propose_members(place, MembersCommand::Dismiss { id, by, now_unix_s });
            }
            // Who has joined a moment ago knows nobody yet.
            None if members.removal(id).is_none() => {}
            Some(_) => {}
            None => {
                let kind = self.member(id).map(|member| member.kind);
                let runs_on = Millis(exchange.random.below(AFTERLIFE));
                exchange.removed.insert(id, self.now + runs_on);
                exchange.highest = NodeId(exchange.highest.0 + 1);
                exchange.step = kind.map_or(Step::Idle, |kind| {
                    Step::Joining(seat, exchange.highest, kind)
                });
            }
        }
    }

    /// The machine is started with what the cluster has told it.
    fn take_in(
        &mut self,
        exchange: &mut Exchange,
        (seat, id, kind): (NodeId, NodeId, MemberKind),
        place: NodeId,
    ) {
        let disk = Disk::new(exchange.random.fork(u64::from(id.0)));
        let list = self.member(place).map(|member| member.list.clone());
        let Some(list) = list.filter(|list| list.names(id)) else {
            return;
        };
        self.members.push(Member::new(id, kind, disk, list));
        self.network.add(id, kind);
        self.power.insert(id, self.now);
        exchange.holders.insert(seat, id);
        exchange.step = Step::Idle;
        self.trace.note(|| format!("member {id} joins"));
    }

    /// Whether a witness stays that has no vote yet, as `show ha` at `place` says. It knows the nodes that were there when it
    /// came: if one of them went and its successor led, nobody could take it in.
    fn witness_is_on_its_way(&self, place: NodeId, leaving: NodeId) -> bool {
        let mut members = self.members.iter();
        let member = members.find(|member| member.id == place);
        let Some(life) = member.and_then(|member| member.life.as_ref()) else {
            return false;
        };
        let status = life.look(|cluster| cluster.control.status());
        status.members.iter().any(|member| {
            let is_witness = member.kind == MemberKind::Witness && member.id != leaving;
            is_witness && member.role != MemberRole::Voter
        })
    }

    /// Where the operator gives orders now: a node that runs and stays, with what it knows to be agreed on.
    fn place(&self, exchange: &Exchange) -> Option<(NodeId, ControlState)> {
        let mut nodes = self
            .members
            .iter()
            .filter(|member| member.kind == MemberKind::Node && exchange.stays(member.id));
        nodes.find_map(|member| {
            let life = member.life.as_ref();
            let life = life.filter(|life| life.stalled_until.is_none())?;
            let agreed = life.look(|cluster| (*cluster.control.state()).clone());
            Some((member.id, agreed))
        })
    }

    fn record(&self, id: NodeId, kind: MemberKind) -> MemberRecord {
        MemberRecord {
            id,
            name: Name::from(format!("node-{id}")),
            kind,
            addresses: Vec::new(),
            certificates: Vec::new(),
            software: String::new(),
            since_unix_s: self.unix_s(),
            standing: MemberStanding::Member,
        }
    }

    fn propose_members(&mut self, place: NodeId, command: MembersCommand) {
        self.trace
            .note(|| format!("operator at node {place}: {command}"));
        if let Some(life) = self.awake(place) {
            let control = life.look(|cluster| cluster.control.clone());
            life.spawn(async move {
                // The operator looks what came of it, and asks again.
                let _unheard = control.propose(ControlCommand::Members(command)).await;
            });
        }
    }

    fn unix_s(&self) -> u64 {
        DAWN_UNIX_NS / 1_000_000_000 + self.now.0 / 1_000
    }
}
