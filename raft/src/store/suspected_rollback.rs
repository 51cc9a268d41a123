//! Persists the suspicion that the store was restored from a backup, until another node resolves it.
//!
//! A start with no reachable node still writes its incarnation to the store, which the next start would take as proof
//! that the store is current. So the unverified range of incarnations is kept in a separate file.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::Incarnation;

use super::number_file::StoredNumber;
use super::{files, number_file};

/// A range of this node's incarnations that may have run on another disk, which would mean that the store was restored
/// from a backup.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct SuspectedRollback {
    /// The exclusive lower bound: the last incarnation (process run) known to have used this disk.
    pub(crate) last_verified_incarnation: Incarnation,
    /// The exclusive upper bound: the first incarnation (process run) that started without a reply from any peer.
    pub(crate) first_isolated_start: Incarnation,
}

impl SuspectedRollback {
    /// Reads the range of unverified incarnations from the marker file next to `store`. A corrupt file counts as
    /// absent: peers may still detect the rollback.
    pub(crate) fn load(store: &Path) -> io::Result<Option<Self>> {
        let StoredNumber::Value(both) = number_file::read_number(&marker_path(store))? else {
            return Ok(None);
        };
        let [last_verified_incarnation, first_isolated_start] =
            [both >> u32::BITS, both & u64::from(u32::MAX)]
                .map(|incarnation| Incarnation(u32::try_from(incarnation).unwrap_or(u32::MAX)));
        Ok(Some(Self {
            last_verified_incarnation,
            first_isolated_start,
        }))
    }

    /// Writes this range of unverified incarnations to the marker file next to `store`, and syncs it.
    pub(crate) fn save(self, store: &Path) -> io::Result<()> {
        let both = u64::from(self.last_verified_incarnation.0) << u32::BITS
            | u64::from(self.first_isolated_start.0);
        number_file::write_number(&marker_path(store), both)
    }

    /// Deletes the suspected-rollback marker file next to `store`. No sync is needed: a lost deletion only repeats the
    /// check.
    pub(crate) fn clear(store: &Path) -> io::Result<()> {
        match std::fs::remove_file(marker_path(store)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether `incarnation` lies strictly between the last verified and the first unverified one, and so can only have
    /// run on another disk.
    pub(crate) fn contains(self, incarnation: Incarnation) -> bool {
        self.last_verified_incarnation < incarnation && incarnation < self.first_isolated_start
    }
}

fn marker_path(store: &Path) -> PathBuf {
    files::with_suffix(store, "doubt")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspected_rollback_round_trips_and_its_incarnation_range_is_exclusive() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("control");
        assert_eq!(SuspectedRollback::load(&store).unwrap(), None);
        let suspicion = SuspectedRollback {
            last_verified_incarnation: Incarnation(5),
            first_isolated_start: Incarnation(u32::MAX),
        };
        suspicion.save(&store).unwrap();
        assert_eq!(SuspectedRollback::load(&store).unwrap(), Some(suspicion));
        let hidden = [4, 5, 6, u32::MAX - 1, u32::MAX]
            .map(|incarnation| suspicion.contains(Incarnation(incarnation)));
        assert_eq!(hidden, [false, false, true, true, false]);
        for _ in 0..2 {
            SuspectedRollback::clear(&store).unwrap();
            assert_eq!(SuspectedRollback::load(&store).unwrap(), None);
        }
    }
}
