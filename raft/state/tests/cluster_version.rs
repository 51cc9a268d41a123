//! The committed cluster version in control snapshots.

use raft_state::{ControlCommand, ControlState, VersionedEncoding as _};
use types::ClusterVersion;

#[test]
fn cluster_version_only_rises_and_is_an_extension_of_the_snapshot() {
    let mut state = ControlState::default();
    for version in [ClusterVersion::V18, ClusterVersion::V17] {
        state.apply(&ControlCommand::RaiseClusterVersion(version));
    }
    assert_eq!(
        state.redacted_for_witness().cluster_version(),
        ClusterVersion::V18
    );
    let mut bytes = state.encode().unwrap();
    assert_eq!(bytes[0], 10);
    assert!(bytes.ends_with(&[1, 4, 0, 0, 0, 18]));

    types::extensions::write_field(&mut bytes, 200, b"later");
    assert_eq!(ControlState::decode(&bytes), Ok(state));
}

#[test]
fn snapshot_9_is_read_as_cluster_version_13_and_written_as_snapshot_10() {
    let written = ControlState::default().encode().unwrap();
    let fields = written[1..].strip_suffix(&[1, 4, 0, 0, 0, 13]).unwrap();
    let state = ControlState::decode(&[&[9], fields].concat()).unwrap();
    assert_eq!(state, ControlState::default());
    assert_eq!(written[0], 10);
    assert_eq!(ControlState::decode(&written), Ok(state));
}
