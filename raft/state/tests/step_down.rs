//! When two cluster generations meet over a network with loss, duplication and reordering, exactly one steps down.

#![expect(clippy::indexing_slicing, reason = "two sides, 0 and 1")]

use core::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_state::step_down::{Action, Event, StepDownMachine, StepDownRequest};
use raft_state::{ClusterGeneration, GenerationRank, Incarnation};
use types::{Instant, Name, NodeId};

/// One randomly chosen event in a simulation of two conflicting cluster generations, called sides 0 and 1.
#[derive(Clone, Copy, Debug)]
enum SimulationStep {
    /// The given side commits a log entry, and acknowledges it to the client unless proposals are refused.
    Commit(usize),
    /// The given side's `StepDownMachine` receives the current Raft commit index.
    ReportCommitIndex(usize),
    /// The given side sends a hello with its `GenerationRank` to the other side.
    SendHello(usize),
    /// The given side's pending proposals complete, so its commit index is final.
    DrainProposals(usize),
    /// Delivers the in-flight message at index `pick`. With `keep_duplicate`, a duplicate stays in the network.
    Deliver { pick: usize, keep_duplicate: bool },
    /// Drops the in-flight message at this index.
    DropMessage(usize),
    /// Advances the clock by 400 ms and sends a tick to the given side.
    Tick(usize),
    /// The given side's process is killed and restarts from its disk.
    Restart(usize),
    /// An operator forces quorum, which starts the next cluster generation.
    ForceQuorum(usize),
}

fn any_step() -> impl Strategy<Value = SimulationStep> {
    let side = 0..2_usize;
    prop_oneof![
        4 => side.clone().prop_map(SimulationStep::Commit),
        4 => side.clone().prop_map(SimulationStep::ReportCommitIndex),
        4 => side.clone().prop_map(SimulationStep::SendHello),
        6 => side.clone().prop_map(SimulationStep::DrainProposals),
        12 => (any::<usize>(), any::<bool>())
            .prop_map(|(pick, keep_duplicate)| SimulationStep::Deliver { pick, keep_duplicate }),
        2 => any::<usize>().prop_map(SimulationStep::DropMessage),
        3 => side.clone().prop_map(SimulationStep::Tick),
        1 => side.clone().prop_map(SimulationStep::Restart),
        // Rare, because a higher generation resolves the conflict immediately.
        1 => side.prop_map(SimulationStep::ForceQuorum),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]

    #[test]
    fn exactly_one_of_two_cluster_generations_steps_down(
        start in (0..4_u64, 0..4_u64),
        steps in vec(any_step(), 0..120),
    ) {
        let mut world = Simulation::new(start);
        for step in steps {
            world.run_step(step);
            world.assert_invariants();
        }
        world.run_until_one_steps_down();
        prop_assert_eq!(
            world.sides.iter().filter(|side| side.quarantined_index.is_some()).count(),
            1
        );
        // Messages still in flight, and duplicates of all earlier ones, have no effect.
        world.resend_all_messages();
        world.run_until_one_steps_down();
        world.assert_invariants();
        let winner = world.sides.iter().position(|side| side.quarantined_index.is_none()).unwrap();
        prop_assert!(!world.sides[winner].machine.are_proposals_blocked());
    }
}

/// A message between the two simulated cluster generations.
#[derive(Clone, Debug)]
enum Message {
    Hello(GenerationRank),
    Request(StepDownRequest),
    Reply(Event),
}

struct SimulatedNode {
    machine: StepDownMachine,
    cluster_generation: ClusterGeneration,
    /// The commit index, which survives a restart.
    committed: u64,
    acknowledged_index: u64,
    is_draining: bool,
    incarnation: u64,
    /// The commit index of the data that this side quarantined when it stepped down.
    quarantined_index: Option<u64>,
}

struct Simulation {
    sides: [SimulatedNode; 2],
    /// Messages in flight, each with its destination side.
    network: Vec<(usize, Message)>,
    sent_messages: Vec<(usize, Message)>,
    now: Instant,
}

const NODE_NAMES: [&str; 2] = ["a", "b"];

fn node_id_at_index(side: usize) -> NodeId {
    NodeId(if side == 0 { 1 } else { 2 })
}

impl Simulation {
    fn new((first, second): (u64, u64)) -> Self {
        let side = |index: usize, committed| {
            let cluster_generation =
                ClusterGeneration::first(NodeId(1)).next(node_id_at_index(index), Incarnation(9));
            SimulatedNode {
                machine: StepDownMachine::new(
                    Name::from(NODE_NAMES[index]),
                    cluster_generation,
                    1 << 32,
                ),
                cluster_generation,
                committed,
                acknowledged_index: committed,
                is_draining: false,
                incarnation: 1,
                quarantined_index: None,
            }
        };
        Self {
            sides: [side(0, first), side(1, second)],
            network: Vec::new(),
            sent_messages: Vec::new(),
            now: Instant::START,
        }
    }

    fn run_step(&mut self, step: SimulationStep) {
        match step {
            SimulationStep::Commit(side) => self.commit(side),
            SimulationStep::ReportCommitIndex(side) => {
                let committed = Some(self.sides[side].committed);
                self.handle_event(side, Event::CommitIndex(committed));
            }
            SimulationStep::SendHello(side) => {
                let rank = self.sides[side].machine.generation_rank();
                if let Some(rank) = rank.filter(|_| self.sides[side].quarantined_index.is_none()) {
                    self.send(1 - side, Message::Hello(rank));
                }
            }
            SimulationStep::DrainProposals(side) if self.sides[side].is_draining => {
                self.sides[side].is_draining = false;
                let committed = self.sides[side].committed;
                self.handle_event(side, Event::ProposalsDrained { committed });
            }
            SimulationStep::Deliver {
                pick,
                keep_duplicate,
            } => self.deliver_message(pick, keep_duplicate),
            SimulationStep::DropMessage(pick) if !self.network.is_empty() => {
                self.network.swap_remove(pick % self.network.len());
            }
            SimulationStep::DrainProposals(_) | SimulationStep::DropMessage(_) => {}
            SimulationStep::Tick(side) => {
                self.now += Duration::from_millis(400);
                self.handle_event(side, Event::Tick);
            }
            SimulationStep::Restart(side) => self.restart(side),
            SimulationStep::ForceQuorum(side) => {
                let this = &mut self.sides[side];
                if this.quarantined_index.is_none() && this.cluster_generation.generation < 4 {
                    this.cluster_generation = this
                        .cluster_generation
                        .next(node_id_at_index(side), Incarnation(9));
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
        if this.quarantined_index.is_some() {
            return;
        }
        // Raft appends internal entries even while proposals are refused.
        this.committed += 1;
        // While draining, proposals in flight are still acknowledged.
        if !this.machine.are_proposals_blocked() || this.is_draining {
            this.acknowledged_index = this.committed;
        }
    }

    fn restart(&mut self, side: usize) {
        let this = &mut self.sides[side];
        if this.quarantined_index.is_some() {
            return;
        }
        this.incarnation += 1;
        this.is_draining = false;
        this.machine = StepDownMachine::new(
            Name::from(NODE_NAMES[side]),
            this.cluster_generation,
            this.incarnation << 32,
        );
        // A new leader appends a blank entry.
        this.committed += 1;
    }

    fn deliver_message(&mut self, pick: usize, keep_duplicate: bool) {
        if self.network.is_empty() {
            return;
        }
        let pick = pick % self.network.len();
        let (to, message) = if keep_duplicate {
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
        if self.sides[side].quarantined_index.is_some() {
            return;
        }
        for action in self.sides[side].machine.handle(event, self.now) {
            match action {
                Action::StopProposals => self.sides[side].is_draining = true,
                Action::ResumeProposals => self.sides[side].is_draining = false,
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
            commit_index: self.sides[side].committed,
            name: Name::from(NODE_NAMES[side]),
        };
        let answered_for = self.sides[side].machine.generation_rank();
        if let Some(mine) = answered_for {
            assert!(
                mine < rank(1 - side),
                "{mine:?} stepped down for a lower rank"
            );
        }
        self.sides[side].quarantined_index = Some(self.sides[side].committed);
    }

    fn send(&mut self, to: usize, message: Message) {
        self.sent_messages.push((to, message.clone()));
        self.network.push((to, message));
    }

    fn assert_invariants(&self) {
        let gone = self
            .sides
            .iter()
            .filter(|side| side.quarantined_index.is_some());
        assert!(gone.count() < 2, "both sides stepped down");
        for side in &self.sides {
            if let Some(quarantined) = side.quarantined_index {
                assert!(
                    quarantined >= side.acknowledged_index,
                    "an acknowledged commit is lost"
                );
            }
        }
    }

    /// Runs the simulation without loss or reordering until the conflict is resolved.
    fn run_until_one_steps_down(&mut self) {
        for _ in 0..50 {
            for side in 0..2 {
                self.run_step(SimulationStep::ReportCommitIndex(side));
                self.run_step(SimulationStep::SendHello(side));
                self.run_step(SimulationStep::Tick(side));
                self.run_step(SimulationStep::DrainProposals(side));
                self.assert_invariants();
            }
            while !self.network.is_empty() {
                let (to, message) = self.network.remove(0);
                self.network.insert(0, (to, message));
                self.deliver_message(0, false);
                self.assert_invariants();
            }
        }
    }

    fn resend_all_messages(&mut self) {
        self.network.extend(self.sent_messages.clone());
    }
}
