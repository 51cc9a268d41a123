//! Tests that each invariant rejects a history constructed to violate it.

mod cluster_generations;
mod commits;
mod final_state;
mod owners;

use raft::test_support::{AppliedContent, LogLocation};
use raft::{GroupName, MemberKind};
use raft_state::{
    ClusterGeneration, ControlCommand, ControlOutcome, ControlState, Incarnation, VersionedEncoding,
};
use types::{Epoch, Name, NodeId, Revision};

use super::*;

const NODE_A: NodeId = NodeId(1);
const NODE_B: NodeId = NodeId(2);
const WITNESS: NodeId = NodeId(3);
/// The wire form of the first cluster generation, bootstrapped by node 1.
const FIRST_CLUSTER_GENERATION: u64 = 0x101;

fn set_config(base: u64, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base: Revision(base),
        text: text.to_owned(),
        author: "root".to_owned(),
        at_unix_ms: 1,
    }
}

fn claim_port_block(node: NodeId, known_block_count: u16) -> ControlCommand {
    ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        known_block_count,
        count: 1,
    }
}

fn state_after_commands(commands: &[ControlCommand]) -> ControlState {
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

/// Feeds `observations` to the invariant `name` and returns its result for the last one. Asserts that it accepts all
/// earlier ones.
fn check_invariant(name: &str, observations: &[Observation<'_>]) -> Result<(), String> {
    let mut invariant = all_invariants(Topology::PairWitness)
        .into_iter()
        .find(|invariant| invariant.name() == name)
        .unwrap();
    let (last, before) = observations.split_last().unwrap();
    for observation in before {
        assert_eq!(invariant.observe(observation), Ok(()));
    }
    invariant.observe(last)
}

fn applied_event<'a>(
    member: NodeId,
    index: u64,
    content: &'a AppliedContent,
    state: &'a ControlState,
) -> Observation<'a> {
    let kind = if member == WITNESS {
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

fn new_request(id: u64, node: NodeId, at: u64, command: ControlCommand) -> Request {
    Request {
        id,
        node,
        proposed_at: Millis(at),
        command,
    }
}

fn reply_event<'a>(request: &'a Request, outcome: &'a RequestOutcome, at: u64) -> Observation<'a> {
    Observation::Replied {
        request,
        outcome,
        at: Millis(at),
    }
}

fn committed_outcome(revision: u64) -> RequestOutcome {
    RequestOutcome::Committed(ControlOutcome::ConfigSet {
        revision: Revision(revision),
    })
}

fn stale_base_revision_outcome(current: u64) -> RequestOutcome {
    RequestOutcome::Committed(ControlOutcome::ConfigStale {
        current: Revision(current),
        oldest: Revision(1),
    })
}

fn cluster_generation_status(wire: u64) -> ClusterGenerationStatus {
    ClusterGenerationStatus {
        cluster_generation: ClusterGeneration::from_wire(wire),
        ..ClusterGenerationStatus::default()
    }
}

fn member_final_state(node: NodeId, control: &ControlState) -> FinalMemberState {
    FinalMemberState {
        id: node,
        incarnation: 1,
        kind: MemberKind::Node,
        cluster_generation: cluster_generation_status(FIRST_CLUSTER_GENERATION),
        control_group_state: control.clone(),
        configs_lost_in_forced_quorums: Vec::new(),
        state_group_replica: ClusterState::default(),
        control_and_state_leaders: [Some(NODE_A), Some(NODE_A)],
        disk_has_config_text: false,
    }
}

fn applied_event_in_generation(wire: u64, member: NodeId, state: &ControlState) -> Observation<'_> {
    let Observation::Applied { position, .. } =
        applied_event(member, 5, &AppliedContent::Snapshot, state)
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
