//! Opens the durable store, and quarantines one that is damaged or restored from a backup.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::Incarnation;

use super::classify_error::io_error;
use super::files;
use super::incarnation::last_incarnation;
use super::log::Recovered;
use super::on_disk::DiskStore;
use super::suspected_rollback::SuspectedRollback;
use crate::error::{StartError, StoreError};
use crate::group::ControlGroup;
use crate::plan::StoreKind;

/// Why a store was moved aside, and the end of its name.
const DAMAGED: &str = "damaged";
const OLDER: &str = "older";

/// Opens the store in `path`, or makes one of this `kind`; a new one belongs to the life `incarnation`.
///
/// A damaged store is moved aside, and this node joins the others as a new member. If it is `alone`, except for
/// witnesses, there is nobody who could restore the content: then nothing is touched, and the operator decides.
pub(crate) fn open_or_replace(
    path: &Path,
    kind: StoreKind,
    incarnation: Incarnation,
    alone: bool,
) -> Result<(DiskStore, Recovered<ControlGroup>), StartError> {
    match open(path, kind, incarnation) {
        Ok(opened) => Ok(opened),
        Err(source @ StoreError::Damaged { .. }) if alone => Err(StartError::OnlyStoreDamaged {
            path: path.to_owned(),
            source,
        }),
        Err(error @ StoreError::Damaged { .. }) => {
            let kept = move_aside(path, DAMAGED)?;
            tracing::error!(
                %error,
                kept = %kept.display(),
                "the store was quarantined; this node joins the cluster again as a new member"
            );
            Ok(open(path, kind, incarnation)?)
        }
        Err(
            error @ (StoreError::NoSpace { .. }
            | StoreError::Unwritable { .. }
            | StoreError::Unsupported(_)
            | StoreError::OtherKind { .. }
            | StoreError::InUse { .. }
            | StoreError::Io { .. }),
        ) => Err(error.into()),
    }
}

fn open(
    path: &Path,
    kind: StoreKind,
    incarnation: Incarnation,
) -> Result<(DiskStore, Recovered<ControlGroup>), StoreError> {
    let mut store = DiskStore::open(path, kind)?;
    let recovered = Recovered::claim(&mut store, incarnation)?;
    Ok((store, recovered))
}

/// Moves the store in `path` aside if this node has gone on without it: somebody brought it back from a backup,
/// an old disk, or with the whole machine. It has forgotten votes that were given and entries that count.
/// `last` is the newest life of this node that is known to have begun before this start, `in_force` the newest that
/// others have heard. Returns the life that used the store last, if one stays.
///
/// It is `believed` where nobody could be contradicted by what was forgotten.
pub(crate) fn put_away_if_older(
    path: &Path,
    last: Option<Incarnation>,
    in_force: Option<Incarnation>,
    believed: bool,
) -> Result<Option<Incarnation>, StoreError> {
    let used = used_last(path, in_force).map_err(|source| io_error(path, source))?;
    let (Some(life), Some(last)) = (used, last) else {
        return Ok(used);
    };
    if life >= last {
        return Ok(used);
    }
    if believed {
        tracing::warn!(
            store = %path.display(),
            last_used_by_life = life.0,
            last_life = last.0,
            "an older store was restored: later commits come from the other node, or are lost \
             if there is none; a witness that knows of them does not vote until 'tandem \
             request cluster force-quorum'"
        );
        return Ok(used);
    }
    let kept = move_aside(path, OLDER)?;
    tracing::error!(
        store = %path.display(),
        last_used_by_life = life.0,
        last_life = last.0,
        kept = %kept.display(),
        "an older store was restored and is quarantined; this node joins the cluster again as \
         a new member"
    );
    Ok(None)
}

/// The life that used the store last; the one before `in_force`, if that was on another disk.
fn used_last(path: &Path, in_force: Option<Incarnation>) -> io::Result<Option<Incarnation>> {
    let doubt = SuspectedRollback::of(path)?;
    let doubt = doubt.filter(|doubt| in_force.is_some_and(|life| doubt.hides(life)));
    let used = last_incarnation(path)?;
    Ok(used.map(|used| doubt.map_or(used, |doubt| doubt.before)))
}

/// Whether a store was moved aside from `path`, at this start or an earlier one.
pub(crate) fn is_beside(path: &Path) -> bool {
    [DAMAGED, OLDER]
        .iter()
        .any(|why| path.with_extension(why).exists())
}

/// The stores that were damaged and moved aside from `path`, the latest one last.
pub(crate) fn damaged_beside(path: &Path) -> Vec<PathBuf> {
    let first = path.with_extension(DAMAGED);
    let is_one = |found: &PathBuf| {
        let names = found.file_name().zip(first.file_name());
        names.is_some_and(|(name, first)| {
            name.as_encoded_bytes()
                .starts_with(first.as_encoded_bytes())
        })
    };
    let folder = path.parent().and_then(|folder| folder.read_dir().ok());
    let found = folder.into_iter().flatten().flatten();
    let mut all: Vec<_> = found.map(|entry| entry.path()).filter(is_one).collect();
    // "-10" is later than "-9".
    all.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    all
}

/// Gives what is in `path` another name, and returns it when the disk knows.
fn move_aside(path: &Path, why: &str) -> Result<PathBuf, StoreError> {
    let kept = free_name(path, why);
    std::fs::rename(path, &kept)
        .and_then(|()| files::sync_name(path))
        .map_err(|source| io_error(path, source))?;
    Ok(kept)
}

/// A name beside `path` that nothing has yet.
fn free_name(path: &Path, why: &str) -> PathBuf {
    let mut name = path.with_extension(why);
    let mut number = 1;
    while name.exists() {
        number += 1;
        name = path.with_extension(format!("{why}-{number}"));
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::note_incarnation;

    /// Whether a store that the life `used` used last stays in its place.
    fn stays(used: Option<u32>, last: Option<u32>, believed: bool) -> bool {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("control");
        std::fs::create_dir(&path).unwrap();
        if let Some(used) = used {
            note_incarnation(&path, Incarnation(used)).unwrap();
        }
        let last = last.map(Incarnation);
        let follows = put_away_if_older(&path, last, None, believed).unwrap();
        assert_ne!(path.exists(), folder.path().join("control.older").exists());
        assert_eq!(follows, used.map(Incarnation).filter(|_| path.exists()));
        path.exists()
    }

    #[test]
    fn only_a_store_that_the_node_has_gone_on_without_is_put_away() {
        assert!(stays(Some(7), Some(7), false));
        assert!(
            stays(Some(8), Some(7), false),
            "a start broke off before it noted more"
        );
        assert!(stays(Some(7), None, false));
        assert!(
            stays(None, Some(7), false),
            "it was used by a version that notes nothing"
        );
        assert!(!stays(Some(6), Some(7), false));
        assert!(stays(Some(6), Some(7), true), "it contradicts nobody");
    }

    #[test]
    fn what_was_put_away_before_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("control");
        for _ in 0..3 {
            std::fs::create_dir(&path).unwrap();
            note_incarnation(&path, Incarnation(1)).unwrap();
            put_away_if_older(&path, Some(Incarnation(2)), None, false).unwrap();
        }
        assert!(damaged_beside(&path).is_empty());
        for number in ["", "-10", "-9"] {
            std::fs::create_dir(path.with_extension(format!("damaged{number}"))).unwrap();
        }
        let latest = damaged_beside(&path).pop();
        assert_eq!(latest, Some(path.with_extension("damaged-10")));
        for kept in ["control.older", "control.older-2", "control.older-3"] {
            assert!(folder.path().join(kept).exists());
        }
        put_away_if_older(&path, Some(Incarnation(2)), None, false).unwrap();
    }

    #[test]
    fn a_life_that_nobody_answered_proves_nothing_about_those_before_it() {
        for (in_force, stays) in [
            (None, true),
            (Some(9), false),
            (Some(5), true),
            (Some(12), true),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("control");
            note_incarnation(&path, Incarnation(12)).unwrap();
            let doubt = SuspectedRollback {
                before: Incarnation(5),
                since: Incarnation(12),
            };
            doubt.note(&path).unwrap();
            let (last, in_force) = (Some(Incarnation(12)), in_force.map(Incarnation));
            put_away_if_older(&path, last, in_force, false).unwrap();
            assert_eq!(path.exists(), stays, "{in_force:?}");
        }
    }
}
