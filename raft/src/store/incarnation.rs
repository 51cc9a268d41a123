//! Allocates the incarnation number, which increases with every start and is never reused.
//!
//! Each start writes it to the store directory, then to the data directory, and only then announces it to peers. A
//! store whose number is below either of the other two was restored from a backup; see `recovery`.

use std::io;
use std::path::Path;

use raft_state::Incarnation;

use super::number_file::StoredNumber;
use super::{files, number_file};

const INCARNATION_FILE: &str = "incarnation";
const OUTDATED_MARKER_FILE: &str = "outdated";

/// The highest incarnation (process run number) that is accepted from the clock or from another member. The numbers
/// above it are reserved for later starts. Unix time reaches this value in the year 2105.
const MAX_CLOCK_OR_PEER_INCARNATION: u32 = u32::MAX - (1 << 24);

/// How many seconds incarnations (process run numbers, based on Unix time) may be ahead of a correct clock. They get
/// ahead when the process restarts rapidly.
const MAX_INCARNATION_SECS_AHEAD_OF_CLOCK: u64 = 3_600;

/// Chooses the incarnation after `last`, the last one recorded locally.
///
/// A node with a replaced disk has no record, and must not reuse a number. So the result is at least `unix_seconds`
/// and, because a new machine's clock may be behind, above the newest one `known` to other members. If the clock is far
/// behind, `skip` numbers are skipped, so that two starts from the same restored disk get different ones. Numbers never
/// wrap: after `u32::MAX` this fails.
pub(crate) fn next_incarnation(
    last: Option<Incarnation>,
    unix_seconds: u64,
    known: Option<Incarnation>,
    skip: u8,
) -> io::Result<Incarnation> {
    let by_time = u32::try_from(unix_seconds).ok();
    let newest = u64::from(last.max(known).map_or(0, |newest| newest.0));
    let skip = if newest > unix_seconds.saturating_add(MAX_INCARNATION_SECS_AHEAD_OF_CLOCK) {
        u32::from(skip)
    } else {
        0
    };
    let known = known.and_then(|known| known.0.checked_add(1)?.checked_add(skip));
    let external = [by_time, known].into_iter().flatten();
    let external = external
        .filter(|it| *it <= MAX_CLOCK_OR_PEER_INCARNATION)
        .max();
    let exhausted = "incarnation numbers are exhausted: remove this member and join again";
    let next = last.map_or(0, |last| last.0).checked_add(1);
    let counted = next.ok_or_else(|| io::Error::other(exhausted))?;
    let counted = counted.saturating_add(skip);
    Ok(Incarnation(external.unwrap_or(0).max(counted)))
}

/// Durably records in `directory` that the process run numbered `incarnation` uses it.
pub(crate) fn record_incarnation(directory: &Path, incarnation: Incarnation) -> io::Result<()> {
    files::create_directory(directory)?;
    number_file::write_number(&directory.join(INCARNATION_FILE), incarnation.0.into())
}

/// Writes a marker file that flags the content of the store at `path`, initialized by the incarnation `initialized_by`,
/// as outdated.
///
/// The marker outlives a start that ends before the content is quarantined. It needs no removal, because the emptied
/// store belongs to a later incarnation.
pub(crate) fn mark_store_outdated(path: &Path, initialized_by: Incarnation) -> io::Result<()> {
    number_file::write_number(&path.join(OUTDATED_MARKER_FILE), initialized_by.0.into())
}

/// Whether the store at `path` has an "outdated" marker for the content that the incarnation `initialized_by`
/// initialized.
pub(crate) fn is_store_marked_outdated(
    path: &Path,
    initialized_by: Option<Incarnation>,
) -> io::Result<bool> {
    let marked = number_file::read_number(&path.join(OUTDATED_MARKER_FILE))?;
    Ok(initialized_by.is_some_and(|it| marked == StoredNumber::Value(it.0.into())))
}

/// The incarnation that last used `directory`. A damaged file is logged and gives `None`; the other members and the
/// clock then determine the next number.
pub(crate) fn last_incarnation(directory: &Path) -> io::Result<Option<Incarnation>> {
    let path = directory.join(INCARNATION_FILE);
    let incarnation = match number_file::read_number(&path)? {
        StoredNumber::Missing => return Ok(None),
        StoredNumber::Damaged => None,
        StoredNumber::Value(incarnation) => u32::try_from(incarnation).ok().map(Incarnation),
    };
    if incarnation.is_none() {
        tracing::warn!(
            path = %path.display(),
            "the incarnation file is damaged; deriving the number from the other members and \
             the clock"
        );
    }
    Ok(incarnation)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Simulates one start, with the clock at `seconds` and other members reporting the incarnation `known`.
    fn simulate_start(
        directory: &Path,
        seconds: u64,
        known: Option<u32>,
    ) -> io::Result<Incarnation> {
        let last = last_incarnation(directory)?;
        let incarnation = next_incarnation(last, seconds, known.map(Incarnation), 0)?;
        record_incarnation(directory, incarnation)?;
        Ok(incarnation)
    }

    #[test]
    fn incarnation_increases_on_every_start_even_if_its_file_is_missing_or_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let next = |seconds| simulate_start(directory.path(), seconds, None).unwrap();
        assert_eq!((next(100), next(100)), (Incarnation(100), Incarnation(101)));

        fs::write(directory.path().join(INCARNATION_FILE), [0xff, 0xfe]).unwrap();
        assert_eq!(next(102), Incarnation(102));
        fs::remove_file(directory.path().join(INCARNATION_FILE)).unwrap();
        assert_eq!(next(103), Incarnation(103));
        fs::write(directory.path().join(INCARNATION_FILE), "10").unwrap();
        assert_eq!(
            last_incarnation(directory.path()).unwrap(),
            None,
            "the file is truncated"
        );
    }

    #[test]
    fn new_disk_with_a_slow_clock_starts_above_the_incarnation_known_to_peers() {
        let directory = tempfile::tempdir().unwrap();
        let next = |known| simulate_start(directory.path(), 7, known).unwrap();
        assert_eq!(next(Some(5_000)), Incarnation(5_001));
        assert_eq!(next(None), Incarnation(5_002), "the file remembers");
        assert_eq!(next(Some(5_000)), Incarnation(5_003), "it is ahead of them");
    }

    #[test]
    fn implausibly_high_clock_or_peer_value_does_not_exhaust_incarnations() {
        let directory = tempfile::tempdir().unwrap();
        let next = |seconds, known| simulate_start(directory.path(), seconds, Some(known)).unwrap();
        assert_eq!(next(9, u32::MAX), Incarnation(9));
        assert_eq!(
            next(
                u64::from(MAX_CLOCK_OR_PEER_INCARNATION) + 1,
                MAX_CLOCK_OR_PEER_INCARNATION
            ),
            Incarnation(10)
        );
        assert_eq!(next(u64::MAX, 5), Incarnation(11));
    }

    #[test]
    fn incarnations_are_skipped_when_the_clock_is_far_behind() {
        let next = |seconds, known: Option<u32>| {
            let known = known.map(Incarnation);
            next_incarnation(Some(Incarnation(10_000)), seconds, known, 7).unwrap()
        };
        assert_eq!(next(20_000, None), Incarnation(20_000));
        assert_eq!(
            next(9_999, None),
            Incarnation(10_001),
            "the clock is only slightly behind"
        );
        assert_eq!(next(9, None), Incarnation(10_008));
        assert_eq!(next(9, Some(20_000)), Incarnation(20_008));
        assert_eq!(next(9, Some(u32::MAX - 1)), Incarnation(10_008));
        let nearly = next_incarnation(Some(Incarnation(u32::MAX - 1)), 9, None, 7);
        assert_eq!(nearly.unwrap(), Incarnation(u32::MAX));
    }

    #[test]
    fn incarnation_never_wraps_and_fails_after_the_maximum() {
        let after = |last| next_incarnation(Some(Incarnation(last)), 9, None, 0);
        for last in [
            MAX_CLOCK_OR_PEER_INCARNATION - 1,
            MAX_CLOCK_OR_PEER_INCARNATION,
            MAX_CLOCK_OR_PEER_INCARNATION + 1,
            u32::MAX - 1,
        ] {
            assert_eq!(after(last).unwrap(), Incarnation(last + 1));
        }
        let refused = after(u32::MAX).unwrap_err().to_string();
        assert!(refused.contains("join again"), "{refused}");
    }
}
