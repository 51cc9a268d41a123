//! Records the latest lineage for which the store held data, in a file that outlives the store.
//!
//! A lineage that was selected but never received data is not recorded, because nothing of it can
//! be lost.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::ControlLineage;

use super::keyspace::Change;
use super::number::Number;
use super::{files, number};

/// The note of one store.
#[derive(Debug)]
pub(super) struct Reached {
    file: PathBuf,
    /// The lineage that the store is in.
    now: Option<ControlLineage>,
    latest: Option<ControlLineage>,
}

impl Reached {
    /// Reads the note beside `store`, which is in the lineage `now` and `holds` something of it or not. Stores of
    /// earlier versions have none yet.
    pub(super) fn open(store: &Path, now: Option<ControlLineage>, holds: bool) -> io::Result<Self> {
        let file = files::beside(store, "lineage");
        let latest = match number::read(&file)? {
            Number::Never => None,
            Number::Is(number) => ControlLineage::from_wire(number),
            Number::Damaged => {
                tracing::warn!(
                    file = %file.display(),
                    "cannot read this member's latest cluster generation: if its store is \
                     also lost, it may join an earlier one"
                );
                None
            }
        };
        let mut reached = Self { file, now, latest };
        if holds {
            reached.note()?;
        }
        Ok(reached)
    }

    /// The latest one.
    pub(super) const fn latest(&self) -> Option<ControlLineage> {
        self.latest
    }

    /// Notes what comes of `changes`, before the store makes them. What follows a lineage there is of that one.
    pub(super) fn follow(&mut self, changes: &[Change]) -> io::Result<()> {
        for change in changes {
            let entered = change.lineage();
            self.now = entered.or(self.now);
            // Who goes over to another lineage of the same generation has kept aside what it held.
            let goes_over = entered.is_some_and(|entered| self.generation() == entered.generation);
            if goes_over || change.is_content() {
                self.note()?;
            }
        }
        Ok(())
    }

    fn generation(&self) -> u64 {
        self.latest.map_or(0, |latest| latest.generation)
    }

    fn note(&mut self) -> io::Result<()> {
        let Some(now) = self.now else {
            return Ok(());
        };
        if self.latest != self.now && now.generation >= self.generation() {
            number::keep(&self.file, now.wire())?;
            self.latest = self.now;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_state::Incarnation;
    use types::NodeId;

    use super::*;
    use crate::store::codec::encode;
    use crate::store::keyspace::Key;

    const FIRST: ControlLineage = ControlLineage::first(NodeId(1));

    fn second(founder: u8) -> ControlLineage {
        FIRST.next(NodeId(founder), Incarnation(7))
    }

    fn enter(lineage: ControlLineage) -> Change {
        Change::Put(Key::Lineage, encode(&lineage).unwrap())
    }

    const fn content() -> Change {
        Change::Put(Key::Entry(7), Vec::new())
    }

    #[test]
    fn a_lineage_counts_when_something_of_it_is_held() {
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().join("control");
        let open = |now, holds| Reached::open(&store, now, holds).unwrap();
        let mut reached = open(None, false);
        assert_eq!(reached.latest(), None);

        let third = second(2).next(NodeId(1), Incarnation(1));
        reached.follow(&[enter(third)]).unwrap();
        assert_eq!(open(Some(third), false).latest(), None);
        let vote = Change::Put(Key::Vote, Vec::new());
        reached.follow(&[vote]).unwrap();
        assert_eq!(reached.latest(), None);
        reached.follow(&[content()]).unwrap();
        assert_eq!(reached.latest(), Some(third));
        assert_eq!(open(None, false).latest(), Some(third));
    }

    /// The journal writes at once what was asked for one by one.
    #[test]
    fn what_was_written_before_a_lineage_is_not_of_it() {
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().join("control");
        let mut reached = Reached::open(&store, Some(FIRST), false).unwrap();
        let third = second(2).next(NodeId(1), Incarnation(1));
        reached.follow(&[content(), enter(third)]).unwrap();
        assert_eq!(reached.latest(), Some(FIRST));
        reached.follow(&[content()]).unwrap();
        assert_eq!(reached.latest(), Some(third));
    }

    #[test]
    fn of_one_generation_the_one_counts_that_was_gone_over_to() {
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().join("control");
        let mut reached = Reached::open(&store, Some(second(1)), true).unwrap();
        reached.follow(&[enter(second(2))]).unwrap();
        assert_eq!(reached.latest(), Some(second(2)));
        // An earlier one takes nothing away from that.
        reached.follow(&[enter(FIRST), content()]).unwrap();
        assert_eq!(reached.latest(), Some(second(2)));
    }

    #[test]
    fn a_store_without_a_note_or_with_a_damaged_one_says_where_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let store = folder.path().join("control");
        let open = |now, holds| Reached::open(&store, now, holds).unwrap().latest();
        assert_eq!(open(Some(FIRST), true), Some(FIRST));
        std::fs::write(folder.path().join("control.lineage"), "2").unwrap();
        assert_eq!(open(Some(second(1)), true), Some(second(1)));
        assert_eq!(open(None, false), Some(second(1)));
    }
}
