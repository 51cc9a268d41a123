//! Tests that each invariant rejects a history constructed to violate it.

mod cluster_generations;
mod commits;
mod final_state;
mod owners;

use raft::test_support::{AppliedContent, LogLocation};
use raft::{GroupName, MemberKind};
use raft_state::{
    ClusterGeneration, ControlCommand, ControlOutcome, ControlState, Incarnation, Versioned,
};
use types::{Epoch, Name, NodeId, Revision};

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const W: NodeId = NodeId(3);
/// The wire form of the first cluster generation, bootstrapped by node 1.
const FIRST_CLUSTER_GENERATION: u64 = 0x101;

fn set(base: u64, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base: Revision(base),
        text: text.to_owned(),
        author: "root".to_owned(),
        at_unix_ms: 1,
    }
}

fn claim(node: NodeId, held: u16) -> ControlCommand {
    ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        held,
        count: 1,
    }
}

fn state(commands: &[ControlCommand]) -> ControlState {
    let mut state = ControlState::default();
    for command in commands {
        state.apply(command);
    }
    state
}

const fn log_position(group: GroupName, index: u64) -> LogLocation {
    LogLocation {
        group,
        generation: FIRST_CLUSTER_GENERATION,
        index,
        term: 1,
    }
}

/// The result of the invariant `name` for the last observation. Asserts that it accepts all earlier ones.
fn verdict(name: &str, observations: &[Observation<'_>]) -> Result<(), String> {
    let mut invariant = all(Topology::PairWitness)
        .into_iter()
        .find(|invariant| invariant.name() == name)
        .unwrap();
    let (last, before) = observations.split_last().unwrap();
    for observation in before {
        assert_eq!(invariant.observe(observation), Ok(()));
    }
    invariant.observe(last)
}

fn applied<'a>(
    member: NodeId,
    index: u64,
    content: &'a AppliedContent,
    state: &'a ControlState,
) -> Observation<'a> {
    let kind = if member == W {
        MemberKind::Witness
    } else {
        MemberKind::Node
    };
    Observation::Applied {
        member,
        incarnation: 1,
        kind,
        position: log_position(GroupName::Control, index),
        content,
        state: AppliedState::Control(state),
    }
}

fn request(id: u64, node: NodeId, at: u64, command: ControlCommand) -> Request {
    Request {
        id,
        node,
        at: Millis(at),
        command,
    }
}

fn replied<'a>(request: &'a Request, outcome: &'a RequestOutcome, at: u64) -> Observation<'a> {
    Observation::Replied {
        request,
        outcome,
        at: Millis(at),
    }
}

fn committed(revision: u64) -> RequestOutcome {
    RequestOutcome::Outcome(ControlOutcome::ConfigSet {
        revision: Revision(revision),
    })
}

fn stale(current: u64) -> RequestOutcome {
    RequestOutcome::Outcome(ControlOutcome::ConfigStale {
        current: Revision(current),
        oldest: Revision(1),
    })
}

fn generation_view(wire: u64) -> ClusterGenerationStatus {
    ClusterGenerationStatus {
        cluster_generation: ClusterGeneration::from_wire(wire),
        ..ClusterGenerationStatus::default()
    }
}

fn final_state(node: NodeId, control: &ControlState) -> FinalMember {
    FinalMember {
        id: node,
        incarnation: 1,
        kind: MemberKind::Node,
        cluster_generation: generation_view(FIRST_CLUSTER_GENERATION),
        control: control.clone(),
        quarantined: Vec::new(),
        state: ClusterState::default(),
        leaders: [Some(A), Some(A)],
        disk_has_secret: false,
    }
}

fn applied_in(wire: u64, member: NodeId, state: &ControlState) -> Observation<'_> {
    let Observation::Applied { position, .. } =
        applied(member, 5, &AppliedContent::Snapshot, state)
    else {
        unreachable!("made above");
    };
    Observation::Applied {
        member,
        incarnation: 1,
        kind: MemberKind::Node,
        position: LogLocation {
            generation: wire,
            ..position
        },
        content: &AppliedContent::Snapshot,
        state: AppliedState::Control(state),
    }
}
