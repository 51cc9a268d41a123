//! When two cluster generations meet over a network with loss, duplication and reordering, exactly one steps down.

#![expect(clippy::indexing_slicing, reason = "two sides, 0 and 1")]

use core::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_state::step_down::{Action, Event, StepDownMachine, StepDownRequest};
use raft_state::{ClusterGeneration, GenerationRank, Incarnation};
use types::{Instant, Name, NodeId};

/// An event of the simulation; they occur in any order. The two sides are numbered 0 and 1.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// The side commits an entry, and acknowledges it unless proposals are refused.
    Commit(usize),
    /// The side's state machine receives its group's commit index.
    ReportCommitIndex(usize),
    /// The side sends a hello with its rank to the peer.
    SendHello(usize),
    /// The side's proposals in flight complete, so its commit index is final.
    DrainProposals(usize),
    /// A message is delivered. With `again`, it stays in the network as a duplicate.
    Deliver { pick: usize, again: bool },
    /// A message is lost.
    Lose(usize),
    /// Time passes.
    Tick(usize),
    /// The side's process is killed and restarts from its disk.
    Restart(usize),
    /// An operator forces quorum, which starts the next cluster generation.
    ForceQuorum(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let side = 0..2_usize;
    prop_oneof![
        4 => side.clone().prop_map(Step::Commit),
        4 => side.clone().prop_map(Step::ReportCommitIndex),
        4 => side.clone().prop_map(Step::SendHello),
        6 => side.clone().prop_map(Step::DrainProposals),
        12 => (any::<usize>(), any::<bool>())
            .prop_map(|(pick, again)| Step::Deliver { pick, again }),
        2 => any::<usize>().prop_map(Step::Lose),
        3 => side.clone().prop_map(Step::Tick),
        1 => side.clone().prop_map(Step::Restart),
        // Rare, because a higher generation resolves the conflict immediately.
        1 => side.prop_map(Step::ForceQuorum),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]

    #[test]
    fn exactly_one_of_two_cluster_generations_steps_down(
        start in (0..4_u64, 0..4_u64),
        steps in vec(step(), 0..120),
    ) {
        let mut world = Simulation::new(start);
        for step in steps {
            world.perform(step);
            world.check();
        }
        world.settle();
        prop_assert_eq!(
            world.sides.iter().filter(|side| side.quarantined.is_some()).count(),
            1
        );
        // Messages still in flight, and duplicates of all earlier ones, have no effect.
        world.resend_all_messages();
        world.settle();
        world.check();
        let winner = world.sides.iter().position(|side| side.quarantined.is_none()).unwrap();
        prop_assert!(!world.sides[winner].machine.is_frozen());
    }
}

/// A message between the two sides of the simulation.
#[derive(Clone, Debug)]
enum Message {
    Hello(GenerationRank),
    Request(StepDownRequest),
    Reply(Event),
}

struct Side {
    machine: StepDownMachine,
    cluster_generation: ClusterGeneration,
    /// The commit index, which survives a restart.
    committed: u64,
    acknowledged: u64,
    closing: bool,
    incarnation: u64,
    /// The commit index of the data that this side quarantined when it stepped down.
    quarantined: Option<u64>,
}

struct Simulation {
    sides: [Side; 2],
    /// Messages in flight, each with its destination side.
    network: Vec<(usize, Message)>,
    all_sent: Vec<(usize, Message)>,
    now: Instant,
}

const NAMES: [&str; 2] = ["a", "b"];

fn node(side: usize) -> NodeId {
    NodeId(if side == 0 { 1 } else { 2 })
}

impl Simulation {
    fn new((first, second): (u64, u64)) -> Self {
        let side = |index: usize, committed| {
            let cluster_generation =
                ClusterGeneration::first(NodeId(1)).next(node(index), Incarnation(9));
            Side {
                machine: StepDownMachine::new(
                    Name::from(NAMES[index]),
                    cluster_generation,
                    1 << 32,
                ),
                cluster_generation,
                committed,
                acknowledged: committed,
                closing: false,
                incarnation: 1,
                quarantined: None,
            }
        };
        Self {
            sides: [side(0, first), side(1, second)],
            network: Vec::new(),
            all_sent: Vec::new(),
            now: Instant::START,
        }
    }

    fn perform(&mut self, step: Step) {
        match step {
            Step::Commit(side) => self.commit(side),
            Step::ReportCommitIndex(side) => {
                let committed = Some(self.sides[side].committed);
                self.handle_event(side, Event::Committed(committed));
            }
            Step::SendHello(side) => {
                let rank = self.sides[side].machine.rank();
                if let Some(rank) = rank.filter(|_| self.sides[side].quarantined.is_none()) {
                    self.send(1 - side, Message::Hello(rank));
                }
            }
            Step::DrainProposals(side) if self.sides[side].closing => {
                self.sides[side].closing = false;
                let committed = self.sides[side].committed;
                self.handle_event(side, Event::ProposalsDrained { committed });
            }
            Step::Deliver { pick, again } => self.deliver(pick, again),
            Step::Lose(pick) if !self.network.is_empty() => {
                self.network.swap_remove(pick % self.network.len());
            }
            Step::DrainProposals(_) | Step::Lose(_) => {}
            Step::Tick(side) => {
                self.now += Duration::from_millis(400);
                self.handle_event(side, Event::Tick);
            }
            Step::Restart(side) => self.restart(side),
            Step::ForceQuorum(side) => {
                let this = &mut self.sides[side];
                if this.quarantined.is_none() && this.cluster_generation.generation < 4 {
                    this.cluster_generation =
                        this.cluster_generation.next(node(side), Incarnation(9));
                    // A forced quorum also appends log entries.
                    this.committed += 2;
                    let cluster_generation = this.cluster_generation;
                    self.handle_event(side, Event::GenerationChanged(cluster_generation));
                }
            }
        }
    }

    fn commit(&mut self, side: usize) {
        let this = &mut self.sides[side];
        if this.quarantined.is_some() {
            return;
        }
        // Raft appends internal entries even while proposals are refused.
        this.committed += 1;
        // While closing, proposals in flight are still acknowledged.
        if !this.machine.is_frozen() || this.closing {
            this.acknowledged = this.committed;
        }
    }

    fn restart(&mut self, side: usize) {
        let this = &mut self.sides[side];
        if this.quarantined.is_some() {
            return;
        }
        this.incarnation += 1;
        this.closing = false;
        this.machine = StepDownMachine::new(
            Name::from(NAMES[side]),
            this.cluster_generation,
            this.incarnation << 32,
        );
        // A new leader appends a blank entry.
        this.committed += 1;
    }

    fn deliver(&mut self, pick: usize, again: bool) {
        if self.network.is_empty() {
            return;
        }
        let pick = pick % self.network.len();
        let (to, message) = if again {
            self.network[pick].clone()
        } else {
            self.network.swap_remove(pick)
        };
        let event = match message {
            Message::Hello(rank) => Event::PeerRank(rank),
            Message::Request(request) => Event::RequestReceived(request),
            Message::Reply(event) => event,
        };
        self.handle_event(to, event);
    }

    fn handle_event(&mut self, side: usize, event: Event) {
        // A side that stepped down has joined the other, and no longer replies for its old generation.
        if self.sides[side].quarantined.is_some() {
            return;
        }
        for action in self.sides[side].machine.handle(event, self.now) {
            match action {
                Action::StopProposals => self.sides[side].closing = true,
                Action::ResumeProposals => self.sides[side].closing = false,
                Action::SendRequest(request) => self.send(1 - side, Message::Request(request)),
                Action::SendReply { request_id, reply } => {
                    self.send(
                        1 - side,
                        Message::Reply(Event::ReplyReceived { request_id, reply }),
                    );
                }
                Action::StepDown { .. } => self.step_down(side),
            }
        }
    }

    /// Marks `side` as stepped down, and asserts that it had the lower rank.
    fn step_down(&mut self, side: usize) {
        let rank = |side: usize| GenerationRank {
            cluster_generation: self.sides[side].cluster_generation,
            committed: self.sides[side].committed,
            name: Name::from(NAMES[side]),
        };
        let answered_for = self.sides[side].machine.rank();
        if let Some(mine) = answered_for {
            assert!(
                mine < rank(1 - side),
                "{mine:?} stepped down for a lower rank"
            );
        }
        self.sides[side].quarantined = Some(self.sides[side].committed);
    }

    fn send(&mut self, to: usize, message: Message) {
        self.all_sent.push((to, message.clone()));
        self.network.push((to, message));
    }

    fn check(&self) {
        let gone = self.sides.iter().filter(|side| side.quarantined.is_some());
        assert!(gone.count() < 2, "both sides stepped down");
        for side in &self.sides {
            if let Some(quarantined) = side.quarantined {
                assert!(
                    quarantined >= side.acknowledged,
                    "an acknowledged commit is lost"
                );
            }
        }
    }

    /// Runs the simulation without loss or reordering until the conflict is resolved.
    fn settle(&mut self) {
        for _ in 0..50 {
            for side in 0..2 {
                self.perform(Step::ReportCommitIndex(side));
                self.perform(Step::SendHello(side));
                self.perform(Step::Tick(side));
                self.perform(Step::DrainProposals(side));
                self.check();
            }
            while !self.network.is_empty() {
                let (to, message) = self.network.remove(0);
                self.network.insert(0, (to, message));
                self.deliver(0, false);
                self.check();
            }
        }
    }

    fn resend_all_messages(&mut self) {
        self.network.extend(self.all_sent.clone());
    }
}
