//! Opens the durable store, and quarantines one that is damaged or restored from a backup.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::Incarnation;

use super::classify_error::io_error;
use super::files;
use super::incarnation::last_incarnation;
use super::log::StoreContent;
use super::on_disk::DiskStore;
use super::suspected_rollback::SuspectedRollback;
use crate::error::{StartError, StoreError};
use crate::group::ControlGroup;
use crate::plan::StoreKind;

const DAMAGED_STORE_EXTENSION: &str = "damaged";
const OUTDATED_STORE_EXTENSION: &str = "older";

/// Opens the store in `path`, or creates one of this `kind` for `incarnation`.
///
/// A damaged store is quarantined, and this node rejoins as a new member. If this is the only node (`alone`; witnesses
/// do not count), no peer can restore the content: the store is then left unchanged and the start fails.
pub(crate) fn open_or_replace_damaged_store(
    path: &Path,
    kind: StoreKind,
    incarnation: Incarnation,
    alone: bool,
) -> Result<(DiskStore, StoreContent<ControlGroup>), StartError> {
    match open_and_read(path, kind, incarnation) {
        Ok(opened) => Ok(opened),
        Err(source @ StoreError::Damaged { .. }) if alone => Err(StartError::OnlyStoreDamaged {
            path: path.to_owned(),
            source,
        }),
        Err(error @ StoreError::Damaged { .. }) => {
            let kept = quarantine_store(path, DAMAGED_STORE_EXTENSION)?;
            tracing::error!(
                %error,
                kept = %kept.display(),
                "the store was quarantined; this node joins the cluster again as a new member"
            );
            Ok(open_and_read(path, kind, incarnation)?)
        }
        Err(error) => Err(error.into()),
    }
}

fn open_and_read(
    path: &Path,
    kind: StoreKind,
    incarnation: Incarnation,
) -> Result<(DiskStore, StoreContent<ControlGroup>), StoreError> {
    let mut store = DiskStore::open(path, kind)?;
    let recovered = StoreContent::read_or_initialize(&mut store, incarnation)?;
    Ok((store, recovered))
}

/// Quarantines the store in `path` if this node has run since the store was last used, as after a restore from a
/// backup, an old disk or a machine snapshot. Such a store lacks granted votes and acknowledged entries.
///
/// `last` is this node's newest incarnation known to precede this start, and `last_seen_by_peers` the newest that other
/// members have seen. `accept_older` keeps an older store, for cases where the lost data cannot conflict with another
/// member. Returns the incarnation that last used the store, if the store is kept.
pub(crate) fn quarantine_if_outdated(
    path: &Path,
    last: Option<Incarnation>,
    last_seen_by_peers: Option<Incarnation>,
    accept_older: bool,
) -> Result<Option<Incarnation>, StoreError> {
    let used = last_incarnation_on_disk(path, last_seen_by_peers)
        .map_err(|source| io_error(path, source))?;
    let (Some(incarnation), Some(last)) = (used, last) else {
        return Ok(used);
    };
    if incarnation >= last {
        return Ok(used);
    }
    if accept_older {
        tracing::warn!(
            store = %path.display(),
            last_used_by_life = incarnation.0,
            last_life = last.0,
            "an older store was restored: later commits come from the other node, or are lost \
             if there is none; a witness that knows of them does not vote until 'tandem \
             request cluster force-quorum'"
        );
        return Ok(used);
    }
    let kept = quarantine_store(path, OUTDATED_STORE_EXTENSION)?;
    tracing::error!(
        store = %path.display(),
        last_used_by_life = incarnation.0,
        last_life = last.0,
        kept = %kept.display(),
        "an older store was restored and is quarantined; this node joins the cluster again as \
         a new member"
    );
    Ok(None)
}

/// Returns the incarnation (process run) that last used the store at `path`.
///
/// If `last_seen_by_peers` confirms a suspected rollback, because that incarnation ran on another disk, returns the
/// last one that used this disk before the rollback.
fn last_incarnation_on_disk(
    path: &Path,
    last_seen_by_peers: Option<Incarnation>,
) -> io::Result<Option<Incarnation>> {
    let suspicion = SuspectedRollback::load(path)?;
    let suspicion = suspicion.filter(|suspicion| {
        last_seen_by_peers.is_some_and(|incarnation| suspicion.contains(incarnation))
    });
    let used = last_incarnation(path)?;
    Ok(used.map(|used| suspicion.map_or(used, |suspicion| suspicion.last_verified_incarnation)))
}

/// Whether a damaged or outdated store was moved aside next to `path`, at this start or an earlier one.
pub(crate) fn has_quarantined_store(path: &Path) -> bool {
    let exists = |extension| path.with_extension(extension).exists();
    exists(DAMAGED_STORE_EXTENSION) || exists(OUTDATED_STORE_EXTENSION)
}

/// The damaged stores that were moved aside next to `path`, oldest first.
pub(crate) fn quarantined_damaged_stores(path: &Path) -> Vec<PathBuf> {
    let first = path.with_extension(DAMAGED_STORE_EXTENSION);
    let prefix = first.file_name().unwrap_or_default().as_encoded_bytes();
    let is_one = |found: &PathBuf| {
        let name = found.file_name();
        name.is_some_and(|name| name.as_encoded_bytes().starts_with(prefix))
    };
    let directory = path.parent().and_then(|parent| parent.read_dir().ok());
    let found = directory.into_iter().flatten().flatten();
    let mut all: Vec<_> = found.map(|entry| entry.path()).filter(is_one).collect();
    // "-10" is later than "-9".
    all.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    all
}

/// Renames the store `path` to an unused name with the given `extension`, syncs the rename, and returns the new path.
fn quarantine_store(path: &Path, extension: &str) -> Result<PathBuf, StoreError> {
    let kept = unused_path(path, extension);
    std::fs::rename(path, &kept)
        .and_then(|()| files::sync_parent(path))
        .map_err(|source| io_error(path, source))?;
    Ok(kept)
}

/// Returns an unused path next to `path`, with the given `extension` and a number if necessary.
fn unused_path(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.with_extension(extension);
    let mut number = 1;
    while name.exists() {
        number += 1;
        name = path.with_extension(format!("{extension}-{number}"));
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::record_incarnation;

    /// Whether a store last used by incarnation `used` is kept rather than quarantined.
    fn is_store_kept_at_startup(used: Option<u32>, last: Option<u32>, accept_older: bool) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control");
        std::fs::create_dir(&path).unwrap();
        if let Some(used) = used {
            record_incarnation(&path, Incarnation(used)).unwrap();
        }
        let last = last.map(Incarnation);
        let follows = quarantine_if_outdated(&path, last, None, accept_older).unwrap();
        assert_ne!(
            path.exists(),
            directory.path().join("control.older").exists()
        );
        assert_eq!(follows, used.map(Incarnation).filter(|_| path.exists()));
        path.exists()
    }

    #[test]
    fn only_a_store_older_than_the_last_incarnation_is_quarantined() {
        assert!(is_store_kept_at_startup(Some(7), Some(7), false));
        assert!(
            is_store_kept_at_startup(Some(8), Some(7), false),
            "a start was interrupted after it marked the store"
        );
        assert!(is_store_kept_at_startup(Some(7), None, false));
        assert!(
            is_store_kept_at_startup(None, Some(7), false),
            "it was used by a version that records no incarnation"
        );
        assert!(!is_store_kept_at_startup(Some(6), Some(7), false));
        assert!(
            is_store_kept_at_startup(Some(6), Some(7), true),
            "an older store is accepted"
        );
    }

    #[test]
    fn quarantine_does_not_overwrite_earlier_quarantined_stores() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control");
        for _ in 0..3 {
            std::fs::create_dir(&path).unwrap();
            record_incarnation(&path, Incarnation(1)).unwrap();
            quarantine_if_outdated(&path, Some(Incarnation(2)), None, false).unwrap();
        }
        assert!(quarantined_damaged_stores(&path).is_empty());
        for number in ["", "-10", "-9"] {
            std::fs::create_dir(path.with_extension(format!("damaged{number}"))).unwrap();
        }
        let latest = quarantined_damaged_stores(&path).pop();
        assert_eq!(latest, Some(path.with_extension("damaged-10")));
        for kept in ["control.older", "control.older-2", "control.older-3"] {
            assert!(directory.path().join(kept).exists());
        }
        quarantine_if_outdated(&path, Some(Incarnation(2)), None, false).unwrap();
    }

    #[test]
    fn store_restored_from_backup_is_detected_after_a_start_without_peers() {
        for (last_seen_by_peers, stays) in [
            (None, true),
            (Some(9), false),
            (Some(5), true),
            (Some(12), true),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("control");
            record_incarnation(&path, Incarnation(12)).unwrap();
            let suspicion = SuspectedRollback {
                last_verified_incarnation: Incarnation(5),
                first_isolated_start: Incarnation(12),
            };
            suspicion.save(&path).unwrap();
            let (last, last_seen_by_peers) =
                (Some(Incarnation(12)), last_seen_by_peers.map(Incarnation));
            quarantine_if_outdated(&path, last, last_seen_by_peers, false).unwrap();
            assert_eq!(path.exists(), stays, "{last_seen_by_peers:?}");
        }
    }
}
