//! Decodes control snapshots of version 1: one configuration, no history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::Name;

use super::candidate::Candidates;
use super::forced_quorum::ForcedQuorums;
use super::hashed::Hashed;
use super::history::History;
use super::maintenance::MaintenanceWindows;
use super::members::Members;
use super::state::{ConfigRecord, ControlState, PortBlocks, Role};
use super::version2::LegacyStateGeneration;
use crate::snapshot::SnapshotError;

/// The version byte of this snapshot format.
pub(super) const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Version1 {
    config: Option<ConfigRecord>,
    roles: BTreeMap<Name, Role>,
    port_blocks: PortBlocks,
    lineage: Option<LegacyStateGeneration>,
}

/// Decodes a version 1 snapshot. Its configuration becomes the only history entry, and the later fields are empty.
pub(super) fn decode(content: &[u8]) -> Result<ControlState, SnapshotError> {
    let old: Version1 = postcard::from_bytes(content).map_err(SnapshotError::Damaged)?;
    Ok(ControlState {
        history: History::starting_with(old.config),
        roles: old.roles,
        port_blocks: old.port_blocks,
        state_generation: old
            .lineage
            .map(|foundation| foundation.in_cluster_generation(0)),
        candidates: Candidates::default(),
        forced_quorums: ForcedQuorums::default(),
        members: Members::default(),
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
    use types::{Epoch, NodeId, Revision};

    use super::*;
    use crate::snapshot::Versioned;

    #[test]
    fn version_1_snapshot_decodes_with_its_config_as_the_only_history_entry() {
        let old = Version1 {
            config: Some(ConfigRecord {
                revision: Revision(7),
                text: "config\n".to_owned(),
                author: "root".to_owned(),
                at_unix_ms: 9,
            }),
            roles: BTreeMap::from([(
                Name::from("lan-wan"),
                Role {
                    node: NodeId(1),
                    epoch: Epoch::NONE.next_for(NodeId(1)),
                },
            )]),
            port_blocks: BTreeMap::new(),
            lineage: None,
        };
        let bytes = postcard::to_extend(&old, vec![VERSION]).unwrap();

        let state = ControlState::decode(&bytes).unwrap();

        assert_eq!(state.config(), old.config.as_ref());
        assert_eq!(state.history().iter().len(), 1);
        assert_eq!(state.roles(), &old.roles);
        assert!(state.candidates().is_empty());
        assert_eq!(
            ControlState::decode(&state.encode().unwrap()),
            Ok(state),
            "what was converted is written as the new version"
        );
    }

    #[test]
    fn corrupt_version_1_snapshot_is_reported_as_damaged() {
        assert!(matches!(
            ControlState::decode(&[VERSION, 0xff]),
            Err(SnapshotError::Damaged(_))
        ));
    }
}
