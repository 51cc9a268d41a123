//! Persists the suspicion that the store was restored from a backup, until another node resolves
//! it.
//!
//! A start with no reachable node still writes its incarnation to the store, which the next start
//! would take as proof that the store is current. So the unverified range of incarnations is kept
//! in a separate file.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::Incarnation;

use super::number::Number;
use super::{files, number};

/// A range in which other incarnations may have run on another disk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct SuspectedRollback {
    /// The last one that is known to have used this disk before.
    pub(crate) before: Incarnation,
    /// The first one that nobody answered.
    pub(crate) since: Incarnation,
}

impl SuspectedRollback {
    /// What is noted beside `store`. What cannot be read counts as nothing: the others may still say more.
    pub(crate) fn of(store: &Path) -> io::Result<Option<Self>> {
        let Number::Is(both) = number::read(&file(store))? else {
            return Ok(None);
        };
        let [before, since] = [both >> u32::BITS, both & u64::from(u32::MAX)]
            .map(|life| Incarnation(u32::try_from(life).unwrap_or(u32::MAX)));
        Ok(Some(Self { before, since }))
    }

    /// Notes it beside `store`, and returns when that is on the disk.
    pub(crate) fn note(self, store: &Path) -> io::Result<()> {
        let both = u64::from(self.before.0) << u32::BITS | u64::from(self.since.0);
        number::keep(&file(store), both)
    }

    /// It is settled. A disk that forgets that only asks once more.
    pub(crate) fn forget(store: &Path) -> io::Result<()> {
        match std::fs::remove_file(file(store)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether `life` can only have been on another disk.
    pub(crate) fn hides(self, life: Incarnation) -> bool {
        self.before < life && life < self.since
    }
}

fn file(store: &Path) -> PathBuf {
    files::beside(store, "doubt")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lives_between_the_two_were_on_another_disk() {
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().join("control");
        assert_eq!(SuspectedRollback::of(&store).unwrap(), None);
        let doubt = SuspectedRollback {
            before: Incarnation(5),
            since: Incarnation(u32::MAX),
        };
        doubt.note(&store).unwrap();
        assert_eq!(SuspectedRollback::of(&store).unwrap(), Some(doubt));
        let hidden = [4, 5, 6, u32::MAX - 1, u32::MAX].map(|life| doubt.hides(Incarnation(life)));
        assert_eq!(hidden, [false, false, true, true, false]);
        for _ in 0..2 {
            SuspectedRollback::forget(&store).unwrap();
            assert_eq!(SuspectedRollback::of(&store).unwrap(), None);
        }
    }
}
