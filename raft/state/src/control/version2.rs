//! Decodes control snapshots of version 2, which lack removed members and the cluster generation of each state
//! generation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Name, NodeId};

use super::candidate::Candidates;
use super::forced_quorum::ForcedQuorums;
use super::hashed::Hashed;
use super::history::History;
use super::maintenance::MaintenanceWindows;
use super::members::Members;
use super::state::{ControlState, PortBlocks, Role, StateGeneration};
use crate::cluster::Incarnation;
use crate::snapshot::SnapshotError;

/// The version byte of this snapshot format.
pub(super) const VERSION: u8 = 2;

/// A state generation as snapshot versions 1 and 2 stored it, without its cluster generation.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct LegacyStateGeneration {
    generation: u64,
    founder: NodeId,
    incarnation: Incarnation,
}

impl LegacyStateGeneration {
    /// Converts to the current type, given the wire number of the cluster generation that committed it.
    pub(super) const fn in_cluster_generation(
        self,
        cluster_generation_wire: u64,
    ) -> StateGeneration {
        StateGeneration {
            generation: self.generation,
            bootstrap_node: self.founder,
            incarnation: self.incarnation,
            cluster_generation_wire,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Version2 {
    history: History,
    roles: BTreeMap<Name, Role>,
    port_blocks: PortBlocks,
    lineage: Option<LegacyStateGeneration>,
    candidates: Candidates,
    survivals: ForcedQuorums,
    members: Members,
}

/// Decodes a version 2 snapshot, and attributes its state generation to the latest cluster generation. Version 2 ends
/// before the list of removed members, so an empty list (a zero length byte) is appended first.
pub(super) fn decode(content: &[u8]) -> Result<ControlState, SnapshotError> {
    const EMPTY_LIST: u8 = 0;
    let whole = [content, &[EMPTY_LIST]].concat();
    let old: Version2 = postcard::from_bytes(&whole).map_err(SnapshotError::Damaged)?;
    let started = old.survivals.iter().next_back();
    let under = started.map_or(0, |forced_quorum| {
        forced_quorum.cluster_generation.to_wire()
    });
    Ok(ControlState {
        history: old.history,
        roles: old.roles,
        port_blocks: old.port_blocks,
        state_generation: old
            .lineage
            .map(|foundation| foundation.in_cluster_generation(under)),
        candidates: old.candidates,
        forced_quorums: old.survivals,
        members: old.members,
        role_changes: Hashed::default(),
        maintenance_windows: MaintenanceWindows::default(),
        superseded_forced_quorums: ForcedQuorums::default(),
        drills: Hashed::default(),
        failover_impacts: Hashed::default(),
        convergences: Hashed::default(),
        annotations: Hashed::default(),
        cluster_version: types::ClusterVersion::V13,
    })
}

#[cfg(test)]
mod tests {
    use types::{MemberKind, Revision};

    use super::*;
    use crate::control::{
        CertificateUpdate, ClusterGeneration, ForcedQuorum, ForcedQuorumReason, MemberRecord,
        MembersCommand, MembershipState,
    };
    use crate::snapshot::Versioned;
    use crate::{CertificateRecord, ControlCommand};

    #[test]
    fn version_2_state_generation_is_attributed_to_the_latest_cluster_generation() {
        let cluster_generation =
            ClusterGeneration::first(NodeId(1)).next(NodeId(2), Incarnation(9));
        let mut survivals = ForcedQuorums::default();
        survivals.record(&ForcedQuorum {
            cluster_generation,
            reason: ForcedQuorumReason::Evidence,
            by: "policy".to_owned(),
            at_unix_ms: 1,
            revision: Revision(0),
        });
        let old = Version2 {
            history: History::default(),
            roles: BTreeMap::new(),
            port_blocks: BTreeMap::new(),
            lineage: Some(LegacyStateGeneration {
                generation: 4,
                founder: NodeId(2),
                incarnation: Incarnation(9),
            }),
            candidates: Candidates::default(),
            survivals,
            members: Members::default(),
        };
        let mut bytes = postcard::to_extend(&old, vec![VERSION]).unwrap();
        assert_eq!(bytes.pop(), Some(0), "the removal list is empty");

        let state = ControlState::decode(&bytes).unwrap();

        let formed = state.state_generation().unwrap();
        assert_eq!(
            (formed.generation, formed.cluster_generation_wire),
            (4, cluster_generation.to_wire())
        );
        assert_eq!(
            ControlState::decode(&state.encode().unwrap()),
            Ok(state),
            "what was converted is written as the new version"
        );
    }

    /// A version 2 snapshot with the configuration `config` at revision 1 by `root`, and member 1 named `a`.
    const VERSION_2_SNAPSHOT: &[u8] = &[
        2, 1, 1, 6, b'c', b'o', b'n', b'f', b'i', b'g', 4, b'r', b'o', b'o', b't', 9, 0, 0, 0, 0,
        0, 1, 1, 1, 1, b'a', 0, 0, 0, 1, b'0', 7, 0, 0, 1,
    ];

    fn state() -> ControlState {
        let mut state = ControlState::default();
        state.apply(&ControlCommand::SetConfig {
            base: types::Revision(0),
            text: "config".to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 9,
        });
        state.apply(&ControlCommand::Members(MembersCommand::SetMember {
            record: MemberRecord {
                id: NodeId(1),
                name: "a".into(),
                kind: MemberKind::Node,
                addresses: Vec::new(),
                certificates: Vec::<CertificateRecord>::new(),
                software: "0".to_owned(),
                since_unix_s: 7,
                membership_state: MembershipState::Member,
            },
            certificates: CertificateUpdate::Add,
            now_unix_s: 7,
        }));
        state
    }

    #[test]
    fn version_2_snapshot_decodes_with_an_empty_removal_list() {
        assert_eq!(ControlState::decode(VERSION_2_SNAPSHOT), Ok(state()));
    }

    #[test]
    fn corrupt_version_2_snapshot_is_reported_as_damaged() {
        let cut = VERSION_2_SNAPSHOT.split_last().unwrap().1;
        for damaged in [&[VERSION, 0xff][..], cut] {
            assert!(matches!(
                ControlState::decode(damaged),
                Err(SnapshotError::Damaged(_))
            ));
        }
    }
}
