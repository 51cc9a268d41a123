//! Refuses a store that a newer build has written.
//!
//! Opening an engine writes to its files. So a marker file in the store names the cluster version of the content,
//! and is checked first. It is synced before the first record of that version, and absent at version 13.

use std::io;
use std::path::Path;

use openraft::EntryPayload;
use raft_state::{ControlCommand, SnapshotError};
use types::ClusterVersion;

use super::classify_error::io_error;
use super::keyspace::{Change, Key};
use super::number_file::StoredNumber;
use super::{layout, number_file};
use crate::error::{StoreError, UnsupportedFormat};
use crate::group::ControlGroup;

const MARKER: &str = "cluster-version";

impl UnsupportedFormat {
    /// The version that caused a decoding error, if a version did.
    pub(super) fn behind(error: &io::Error) -> Option<Self> {
        let cause = error.get_ref()?;
        if let Some(&SnapshotError::Version { found, known }) = cause.downcast_ref() {
            return Some(Self {
                format: "control snapshot",
                found: found.into(),
                supported: known.into(),
            });
        }
        cause.downcast_ref().copied()
    }
}

fn supported(found: u64) -> Result<ClusterVersion, StoreError> {
    let version = u32::try_from(found).ok().map(ClusterVersion);
    version
        .filter(|it| *it <= ClusterVersion::NEWEST)
        .ok_or(StoreError::Unsupported(UnsupportedFormat {
            format: "cluster",
            found,
            supported: ClusterVersion::NEWEST.0.into(),
        }))
}

/// Reads the marker of `store` and refuses an unknown version. Writes nothing.
pub(crate) fn check_marker(store: &Path) -> Result<ClusterVersion, StoreError> {
    match number_file::read(&store.join(MARKER)).map_err(|source| io_error(store, source))? {
        StoredNumber::Value(found) => supported(found),
        // The records name the version too.
        StoredNumber::Missing | StoredNumber::Damaged => Ok(ClusterVersion::default()),
    }
}

/// Writes and syncs the marker of `store`.
pub(super) fn write_marker(store: &Path, version: ClusterVersion) -> io::Result<()> {
    if version == ClusterVersion::default() {
        return Ok(());
    }
    number_file::write(&store.join(MARKER), version.0.into())
}

/// Refuses a record that sets an unknown cluster version.
pub(super) fn check_record(key: Key, value: &[u8]) -> Result<(), StoreError> {
    of_record(key, value).map_or(Ok(()), |version| supported(version.0.into()).map(drop))
}

/// The cluster version that `change` sets.
pub(super) fn of_change(change: &Change) -> Option<ClusterVersion> {
    match change {
        Change::Put(key, value) => of_record(*key, value),
        Change::Delete(_) => None,
    }
}

fn of_record(key: Key, value: &[u8]) -> Option<ClusterVersion> {
    if key == Key::Snapshot {
        let (_, state) = layout::decode_snapshot::<ControlGroup>(value).ok()?;
        return Some(state.cluster_version());
    }
    if let Key::Entry(_) = key
        && let EntryPayload::Normal(ControlCommand::RaiseClusterVersion(version)) =
            layout::decode_entry::<ControlGroup>(value).ok()?.payload
    {
        return Some(version);
    }
    None
}

#[cfg(test)]
mod tests {
    use raft_state::Incarnation;

    use super::*;
    use crate::plan::StoreKind;
    use crate::store::{DiskStore, KvStore as _, has_quarantined_store, open_or_replace};

    /// Entry 0, which raises the cluster version to 99.
    const RAISE: &[u8] = &[1, 1, 1, 0, 1, 19, 99];

    #[test]
    fn a_record_of_an_unknown_version_is_not_taken_for_damage() {
        let cases: [(Key, &[u8], &str); 3] = [
            (Key::Vote, &[2, 0], "record version 2"),
            (
                Key::Snapshot,
                &[1, 0, 0, 0, 0, 0, 1, 77],
                "control snapshot version 77",
            ),
            (Key::Entry(0), RAISE, "cluster version 99"),
        ];
        for kind in [StoreKind::Sled, StoreKind::Redb] {
            for (key, value, message) in cases {
                let directory = tempfile::tempdir().unwrap();
                let path = directory.path().join("control");
                let mut store = DiskStore::open(&path, kind).unwrap();
                store.write(&[Change::Put(key, value.to_vec())]).unwrap();
                store.sync().unwrap();
                drop(store);
                assert_eq!(
                    std::fs::remove_file(path.join(MARKER)).is_ok(),
                    value == RAISE
                );

                let error = open_or_replace(&path, kind, Incarnation(1), false).unwrap_err();
                let cause = std::error::Error::source(&error)
                    .unwrap_or(&error)
                    .to_string();
                assert!(cause.contains(message), "{cause}");
                assert!(!has_quarantined_store(&path));
                let store = DiskStore::open(&path, kind).unwrap();
                assert_eq!(store.get(key).unwrap().as_deref(), Some(value));
            }
        }
    }
}
