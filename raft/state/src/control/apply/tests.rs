//! Tests each control command and its rejections.

mod configuration;
mod generations;
mod ownership;

use super::*;
use crate::cluster::Incarnation;
use crate::control::{
    CandidateConfigs, CertificateUpdate, ClusterGeneration, ConfigHistory, ForcedQuorum,
    ForcedQuorumReason, MemberRecord, MembersCommand, MembershipState,
};
use crate::snapshot::{SnapshotError, VersionedEncoding};

const NODE_A: NodeId = NodeId(1);
const NODE_B: NodeId = NodeId(2);

fn set_config_command(base: u64, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base: Revision(base),
        text: text.to_owned(),
        author: "root".to_owned(),
        at_unix_ms: 7,
    }
}

fn take_role_command(node: NodeId, epoch: Epoch) -> ControlCommand {
    ControlCommand::TakeRole {
        group: Name::from("lan-wan"),
        node,
        epoch,
    }
}

#[test]
fn checksum_covers_every_part_of_the_control_state() {
    let mut state = ControlState::default();
    let mut seen = vec![state.checksum()];
    let forced_quorum = ControlCommand::RecordForcedQuorum(ForcedQuorum {
        cluster_generation: ClusterGeneration::first(NODE_A).next(NODE_B, Incarnation(9)),
        reason: ForcedQuorumReason::Automatic,
        requested_by: "policy".to_owned(),
        at_unix_ms: 7,
        revision: Revision(1),
    });
    for command in [
        set_config_command(0, "a"),
        store_candidate_command("b", candidate_config(4, "x")),
        forced_quorum,
        claim_port_blocks_command(NODE_A, 0, 1),
    ] {
        state.apply(&command);
        assert!(!seen.contains(&state.checksum()), "{command}");
        seen.push(state.checksum());
    }
    let copy = ControlState::decode(&state.encode().unwrap()).unwrap();
    assert_eq!(copy.checksum(), state.checksum());
}

fn claim_port_blocks_command(node: NodeId, known_block_count: u16, count: u16) -> ControlCommand {
    ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        known_block_count,
        count,
    }
}

fn candidate_config(revision: u64, text: &str) -> Candidate {
    Candidate {
        record: ConfigRecord {
            revision: Revision(revision),
            text: text.to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 7,
        },
        node: NODE_B,
        cluster_generation: ClusterGeneration::first(NODE_A).next(NODE_B, Incarnation(9)),
    }
}

fn store_candidate_command(name: &str, candidate: Candidate) -> ControlCommand {
    ControlCommand::StoreCandidate {
        name: Name::from(name),
        candidate,
    }
}
