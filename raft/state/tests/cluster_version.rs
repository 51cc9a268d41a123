//! The committed cluster version and the snapshot format that it selects.

use raft_state::{ControlCommand, ControlState, VersionedEncoding as _};
use types::ClusterVersion;

#[test]
fn control_snapshot_format_changes_only_when_the_cluster_version_is_raised() {
    let mut state = ControlState::default();
    let before = state.encode().unwrap();
    assert_eq!(before[0], 9);
    for version in [ClusterVersion::V14, ClusterVersion::V13] {
        state.apply(&ControlCommand::RaiseClusterVersion(version));
    }
    assert_eq!(
        state.redacted_for_witness().cluster_version(),
        ClusterVersion::V14
    );
    let mut after = state.encode().unwrap();
    assert_eq!(after, [&[10], &before[1..], &[1, 4, 0, 0, 0, 14]].concat());

    types::extensions::write_field(&mut after, 200, b"later");
    assert_eq!(ControlState::decode(&after), Ok(state));
    assert_eq!(ControlState::decode(&before), Ok(ControlState::default()));
}
