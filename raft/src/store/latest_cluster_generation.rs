//! Records the latest cluster generation for which the store held data, in a file that outlives the store.
//!
//! A generation that was selected but never received data is not recorded, because nothing of it can be lost.

use std::io;
use std::path::{Path, PathBuf};

use raft_state::ClusterGeneration;

use super::keyspace::StoreChange;
use super::number_file::StoredNumber;
use super::{files, number_file};

/// A file that records the latest cluster generation (control group log) for which the store held data. The file
/// remains if the store is lost.
#[derive(Debug)]
pub(super) struct LatestGenerationFile {
    file: PathBuf,
    current: Option<ClusterGeneration>,
    latest: Option<ClusterGeneration>,
}

impl LatestGenerationFile {
    /// Reads the marker file next to `store`, and records the `current` cluster generation if the store `has_data`.
    /// Stores from earlier releases have no marker yet.
    pub(super) fn open(
        store: &Path,
        current: Option<ClusterGeneration>,
        has_data: bool,
    ) -> io::Result<Self> {
        let file = files::with_suffix(store, "lineage");
        let latest = match number_file::read_number(&file)? {
            StoredNumber::Missing => None,
            StoredNumber::Value(number) => ClusterGeneration::from_wire(number),
            StoredNumber::Damaged => {
                tracing::warn!(
                    file = %file.display(),
                    "cannot read this member's latest cluster generation: if its store is \
                     also lost, it may join an earlier one"
                );
                None
            }
        };
        let mut marker = Self {
            file,
            current,
            latest,
        };
        if has_data {
            marker.persist()?;
        }
        Ok(marker)
    }

    pub(super) const fn latest(&self) -> Option<ClusterGeneration> {
        self.latest
    }

    /// Updates the marker for `changes`, before the store writes them. Data that follows a generation change in the
    /// batch belongs to the new generation.
    pub(super) fn update_for_changes(&mut self, changes: &[StoreChange]) -> io::Result<()> {
        for change in changes {
            let entered = change.cluster_generation();
            self.current = entered.or(self.current);
            // A switch to a competing generation with the same number counts at once, because the old data is
            // quarantined.
            let is_competing =
                entered.is_some_and(|entered| self.latest_number() == entered.generation);
            if is_competing || change.puts_log_entry_or_snapshot() {
                self.persist()?;
            }
        }
        Ok(())
    }

    fn latest_number(&self) -> u64 {
        self.latest.map_or(0, |latest| latest.generation)
    }

    fn persist(&mut self) -> io::Result<()> {
        let Some(current) = self.current else {
            return Ok(());
        };
        if self.latest != self.current && current.generation >= self.latest_number() {
            number_file::write_number(&self.file, current.to_wire())?;
            self.latest = self.current;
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
    use crate::store::keyspace::StoreKey;

    const FIRST_GENERATION: ClusterGeneration = ClusterGeneration::first(NodeId(1));

    fn second_generation(bootstrap_node: u8) -> ClusterGeneration {
        FIRST_GENERATION.next(NodeId(bootstrap_node), Incarnation(7))
    }

    fn put_generation(cluster_generation: ClusterGeneration) -> StoreChange {
        StoreChange::Put(
            StoreKey::ClusterGeneration,
            encode(&cluster_generation).unwrap(),
        )
    }

    const fn put_entry() -> StoreChange {
        StoreChange::Put(StoreKey::Entry(7), Vec::new())
    }

    #[test]
    fn cluster_generation_is_recorded_only_once_the_store_holds_its_data() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("control");
        let open =
            |current, has_data| LatestGenerationFile::open(&store, current, has_data).unwrap();
        let mut marker = open(None, false);
        assert_eq!(marker.latest(), None);

        let third = second_generation(2).next(NodeId(1), Incarnation(1));
        marker.update_for_changes(&[put_generation(third)]).unwrap();
        assert_eq!(open(Some(third), false).latest(), None);
        let vote = StoreChange::Put(StoreKey::Vote, Vec::new());
        marker.update_for_changes(&[vote]).unwrap();
        assert_eq!(marker.latest(), None);
        marker.update_for_changes(&[put_entry()]).unwrap();
        assert_eq!(marker.latest(), Some(third));
        assert_eq!(open(None, false).latest(), Some(third));
    }

    /// Covers data and a generation change in one batch, which occurs because the journal merges separately submitted
    /// changes.
    #[test]
    fn data_before_a_generation_change_in_a_batch_belongs_to_the_old_generation() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("control");
        let mut marker = LatestGenerationFile::open(&store, Some(FIRST_GENERATION), false).unwrap();
        let third = second_generation(2).next(NodeId(1), Incarnation(1));
        marker
            .update_for_changes(&[put_entry(), put_generation(third)])
            .unwrap();
        assert_eq!(marker.latest(), Some(FIRST_GENERATION));
        marker.update_for_changes(&[put_entry()]).unwrap();
        assert_eq!(marker.latest(), Some(third));
    }

    #[test]
    fn switch_to_a_competing_generation_of_the_same_number_is_recorded() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("control");
        let mut marker =
            LatestGenerationFile::open(&store, Some(second_generation(1)), true).unwrap();
        marker
            .update_for_changes(&[put_generation(second_generation(2))])
            .unwrap();
        assert_eq!(marker.latest(), Some(second_generation(2)));
        // An earlier generation does not replace the recorded one.
        marker
            .update_for_changes(&[put_generation(FIRST_GENERATION), put_entry()])
            .unwrap();
        assert_eq!(marker.latest(), Some(second_generation(2)));
    }

    #[test]
    fn missing_or_damaged_generation_marker_is_rebuilt_from_the_store() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("control");
        let open = |current, has_data| {
            LatestGenerationFile::open(&store, current, has_data)
                .unwrap()
                .latest()
        };
        assert_eq!(open(Some(FIRST_GENERATION), true), Some(FIRST_GENERATION));
        std::fs::write(directory.path().join("control.lineage"), "2").unwrap();
        assert_eq!(
            open(Some(second_generation(1)), true),
            Some(second_generation(1))
        );
        assert_eq!(open(None, false), Some(second_generation(1)));
    }
}
