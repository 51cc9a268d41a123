//! Tests of successive digest samples and shard listings.

use super::*;

const EPOCH_A: Epoch = Epoch(0x101);

fn at_second(seconds: u64) -> Instant {
    Instant::START + Duration::from_secs(seconds)
}

/// The digest of a table with these sessions, using each ID as its fingerprint.
fn digest_of(ids: &[u128]) -> SessionTableDigest {
    let mut digest = SessionTableDigest::default();
    for id in ids {
        digest.add(SessionId(*id), u64::try_from(*id).unwrap());
    }
    digest
}

#[test]
fn exact_comparison_reports_a_differing_shard_immediately() {
    let mut monitor = SessionTableDriftMonitor::default();
    let equality = monitor.compare_digests(
        &digest_of(&[1, 2]),
        &digest_of(&[1]),
        DigestTiming::Exact,
        at_second(1),
    );
    assert_eq!((equality.equal, equality.different), (1023, 1));
    assert_eq!(equality.verified_ago, None, "one shard was never equal");
    assert_eq!(
        monitor.shards_to_compare(DigestTiming::Exact),
        [SessionId(2).digest_shard_index()]
    );
    let equality = monitor.compare_digests(
        &digest_of(&[1]),
        &digest_of(&[1]),
        DigestTiming::Exact,
        at_second(2),
    );
    assert_eq!(
        (equality.equal, equality.verified_ago),
        (1024, Some(Duration::ZERO))
    );
    assert_eq!(monitor.shards_to_compare(DigestTiming::Exact), [0_usize; 0]);
}

#[test]
fn constantly_changing_shard_is_compared_in_full_but_not_reported_as_different() {
    let mut monitor = SessionTableDriftMonitor::default();
    // One shard that always has a change in flight.
    let shard = SessionId(1).digest_shard_index();
    let same_shard: Vec<_> = (1..)
        .filter(|id| SessionId(*id).digest_shard_index() == shard)
        .take(6)
        .collect();
    for count in 1..=5 {
        let (ahead, behind) = (
            digest_of(&same_shard[..count]),
            digest_of(&same_shard[..count - 1]),
        );
        let equality =
            monitor.compare_digests(&ahead, &behind, DigestTiming::InFlight, at_second(1));
        assert_eq!((equality.moving, equality.different), (1, 0));
        let expected: &[usize] = if count < 3 { &[] } else { &[shard] };
        assert_eq!(monitor.shards_to_compare(DigestTiming::InFlight), expected);
    }
    monitor.mark_verified(shard, at_second(9));
    assert_eq!(
        monitor.shards_to_compare(DigestTiming::InFlight),
        [0_usize; 0]
    );
}

#[test]
fn unchanged_mismatch_is_reported_as_different_after_three_samples() {
    let mut monitor = SessionTableDriftMonitor::default();
    let (here, there) = (digest_of(&[1, 2]), digest_of(&[1]));
    let mut different = Vec::new();
    for second in 0..5 {
        let equality =
            monitor.compare_digests(&here, &there, DigestTiming::InFlight, at_second(second));
        different.push(equality.different);
    }
    assert_eq!(different, [0, 0, 0, 1, 1]);
}

#[test]
fn differing_sessions_are_classified_as_older_newer_missing_or_uncommitted() {
    let held =
        [(1, 1), (2, 1), (3, 2), (5, 1)].map(|(id, version)| (SessionId(id), (EPOCH_A, version)));
    let committed =
        [(1, 1), (2, 2), (3, 1), (4, 1)].map(|(id, version)| (SessionId(id), (EPOCH_A, version)));
    let suspects = find_differing_sessions(held, committed);
    let differences: Vec<_> = suspects
        .iter()
        .filter_map(|suspect| Some((suspect.id.0, suspect.difference()?)))
        .collect();
    assert_eq!(
        differences,
        [
            (2, Difference::Older),
            (3, Difference::Newer),
            (4, Difference::Missing),
            (5, Difference::Uncommitted)
        ]
    );
    let mut found = DifferenceCounts::default();
    for (_, difference) in differences {
        found.increment(difference);
    }
    assert_eq!(
        [found.missing, found.older, found.newer, found.unknown],
        [1; 4]
    );
}

#[test]
fn differing_sessions_are_rechecked_only_after_changes_in_flight_have_arrived() {
    let second = Duration::from_secs(1);
    let settled = |now, oldest, precision| {
        have_in_flight_changes_arrived(at_second(10), at_second(now), oldest, precision)
    };
    assert!(settled(10, second, DigestTiming::Exact));
    assert!(!settled(11, Duration::ZERO, DigestTiming::InFlight));
    assert!(settled(13, second, DigestTiming::InFlight));
    assert!(
        !settled(13, 3 * second, DigestTiming::InFlight),
        "a change may still be in flight"
    );
}
