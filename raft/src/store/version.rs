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
use super::keyspace::{StoreChange, StoreKey};
use super::number_file::StoredNumber;
use super::{layout, number_file};
use crate::error::{StoreError, UnsupportedFormat};
use crate::group::ControlGroup;

const VERSION_MARKER_FILE: &str = "cluster-version";

impl UnsupportedFormat {
    /// Extracts the unsupported format version from a decoding `error`; `None` if the error has another cause.
    pub(super) fn from_decode_error(error: &io::Error) -> Option<Self> {
        let cause = error.get_ref()?;
        if let Some(&SnapshotError::UnsupportedVersion { found, supported }) = cause.downcast_ref()
        {
            return Some(Self {
                format: "control snapshot",
                found: found.into(),
                supported: supported.into(),
            });
        }
        cause.downcast_ref().copied()
    }
}

fn check_supported_version(found: u64) -> Result<ClusterVersion, StoreError> {
    let version = u32::try_from(found).ok().map(ClusterVersion);
    version
        .filter(|it| *it <= ClusterVersion::NEWEST_SUPPORTED)
        .ok_or(StoreError::NewerFormat(UnsupportedFormat {
            format: "cluster",
            found,
            supported: ClusterVersion::NEWEST_SUPPORTED.0.into(),
        }))
}

/// Reads the cluster version marker file of `store`, and refuses an unknown version. Writes nothing.
pub(crate) fn check_version_marker(store: &Path) -> Result<ClusterVersion, StoreError> {
    let marker = number_file::read_number(&store.join(VERSION_MARKER_FILE));
    match marker.map_err(|source| io_error(store, source))? {
        StoredNumber::Value(found) => check_supported_version(found),
        // The records name the version too.
        StoredNumber::Missing | StoredNumber::Damaged => Ok(ClusterVersion::default()),
    }
}

/// Writes and syncs the cluster version marker file of `store`. The default version needs no file.
pub(super) fn write_version_marker(store: &Path, version: ClusterVersion) -> io::Result<()> {
    if version == ClusterVersion::default() {
        return Ok(());
    }
    number_file::write_number(&store.join(VERSION_MARKER_FILE), version.0.into())
}

pub(super) fn check_record_version(key: StoreKey, value: &[u8]) -> Result<(), StoreError> {
    version_set_by_record(key, value).map_or(Ok(()), |version| {
        check_supported_version(version.0.into()).map(drop)
    })
}

pub(super) fn version_set_by_change(change: &StoreChange) -> Option<ClusterVersion> {
    match change {
        StoreChange::Put(key, value) => version_set_by_record(*key, value),
        StoreChange::Delete(_) => None,
    }
}

fn version_set_by_record(key: StoreKey, value: &[u8]) -> Option<ClusterVersion> {
    if key == StoreKey::Snapshot {
        let (_, state) = layout::decode_snapshot::<ControlGroup>(value).ok()?;
        return Some(state.cluster_version());
    }
    if let StoreKey::Entry(_) = key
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
    use crate::store::{
        DiskStore, KvStore as _, has_quarantined_store, open_or_replace_damaged_store,
    };

    /// An encoded log entry with index 0 that raises the cluster version to 99.
    const RAISE_VERSION_ENTRY: &[u8] = &[1, 1, 1, 0, 1, 19, 99];

    #[test]
    fn record_with_an_unknown_version_is_reported_as_unsupported_not_damaged() {
        let cases: [(StoreKey, &[u8], &str); 3] = [
            (StoreKey::Vote, &[2, 0], "record version 2"),
            (
                StoreKey::Snapshot,
                &[1, 0, 0, 0, 0, 0, 1, 77],
                "control snapshot version 77",
            ),
            (
                StoreKey::Entry(0),
                RAISE_VERSION_ENTRY,
                "cluster version 99",
            ),
        ];
        for kind in [StoreKind::Sled, StoreKind::Redb] {
            for (key, value, message) in cases {
                let directory = tempfile::tempdir().unwrap();
                let path = directory.path().join("control");
                let mut store = DiskStore::open(&path, kind).unwrap();
                store
                    .write(&[StoreChange::Put(key, value.to_vec())])
                    .unwrap();
                store.sync().unwrap();
                drop(store);
                assert_eq!(
                    std::fs::remove_file(path.join(VERSION_MARKER_FILE)).is_ok(),
                    value == RAISE_VERSION_ENTRY
                );

                let error =
                    open_or_replace_damaged_store(&path, kind, Incarnation(1), false).unwrap_err();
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
