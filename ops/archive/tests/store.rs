//! Compares the store with a reference model that keeps and aggregates every sample.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use archive::HistoryStore;
use metrics::{Reading, Sampler, Series};
use proptest::prelude::*;
use types::retention::{Retention, Tier};
use types::stat::MetricKind;

const ALL_TIME: Range<u64> = 0..u64::MAX;
const START_TIME: u64 = 1_800_000_000;

/// The retention tiers of these tests, with intervals of 1 s, 4 s and 12 s.
fn test_tiers() -> [Retention; 3] {
    let tier = |tier, interval, duration| Retention {
        tier,
        interval: Duration::from_secs(interval),
        keep_for: Duration::from_secs(duration),
    };
    [
        tier(Tier::Short, 1, 128),
        tier(Tier::Intermediate, 4, 512),
        tier(Tier::Long, 12, 4_096),
    ]
}

fn named_series(name: &str) -> Series {
    Series {
        metric: name.to_owned(),
        labels: Vec::new(),
    }
}

/// Records one sample. The series `kept` goes into all tiers; `passing` appears only occasionally, and only in the
/// short tier.
fn record_sample(store: &mut HistoryStore, now: u64, value: u16) {
    let reading = |name| Reading {
        series: named_series(name),
        kind: MetricKind::Gauge,
        value: value.into(),
    };
    let mut readings = vec![reading("kept")];
    readings.extend(value.is_multiple_of(7).then(|| reading("passing")));
    let sample = Sampler::default().sample(now, 1, &readings);
    let tier_of = |it: &Series| {
        if it.metric == "kept" {
            Tier::Long
        } else {
            Tier::Short
        }
    };
    store
        .record(
            &sample,
            readings.iter().map(|it| &it.series),
            &test_tiers(),
            tier_of,
        )
        .unwrap();
    store.delete_expired_segments(&test_tiers());
}

fn filled_store(directory: &Path, seconds: Range<u64>) -> HistoryStore {
    let mut store = HistoryStore::open(directory);
    seconds.for_each(|second| record_sample(&mut store, START_TIME + second, 1));
    store
}

fn replicate(from: &HistoryStore, to: &mut HistoryStore, now: u64) {
    loop {
        let shipment =
            from.frames_missing_from_replica(to.replica_position(now, &test_tiers()), 500);
        to.receive(&shipment, &test_tiers()).unwrap();
        if !shipment.is_partial {
            return;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    /// Compares every stored point with the reference model. Each step gives a value, the seconds since the previous
    /// sample, and whether the store is reopened first.
    #[test]
    fn every_point_of_every_tier_aggregates_its_samples(
        steps in proptest::collection::vec((0_u16..1_000, prop_oneof![20 => Just(1_u64), 1 => 2_u64..30], prop::bool::weighted(0.1)), 1..120),
    ) {
        let directory = tempfile::tempdir().unwrap();
        let (own, other) = (directory.path().join("a"), directory.path().join("b"));
        let (mut store, mut replica) = (HistoryStore::open(&own), HistoryStore::open(&other));
        let (mut now, mut model) = (START_TIME, Vec::new());
        for (value, pause, restarts) in steps {
            if restarts {
                store = HistoryStore::open(&own);
                replicate(&store, &mut replica, now);
            }
            now += pause;
            record_sample(&mut store, now, value);
            model.push((now - 1, f64::from(value)));
        }
        for tier in Tier::ALL {
            for point in store.history(&named_series("kept"), ALL_TIME, tier).0 {
                let samples: Vec<_> = model.iter().filter(|(at, _)| point.time.contains(at)).map(|(_, value)| *value).collect();
                let of = |pick: fn(f64, f64) -> f64| samples.iter().copied().reduce(pick);
                let it = point.bucket;
                let expected = [of(f64::min), of(f64::max), of(|a, b| a + b), of(|_, b| b)];
                prop_assert_eq!([it.min, it.max, it.sum, it.latest_value].map(Some), expected);
                prop_assert_eq!(usize::try_from(it.count), Ok(samples.len()));
            }
        }
        let all = store.history(&named_series("kept"), ALL_TIME, Tier::Long);
        prop_assert_eq!(usize::try_from(all.merged_bucket().unwrap().count), Ok(model.len()), "each sample once");
        replicate(&store, &mut replica, now);
        prop_assert_eq!(HistoryStore::open(&other).history(&named_series("kept"), ALL_TIME, Tier::Long), all);
    }
}

#[test]
fn node_downtime_leaves_a_gap_instead_of_zeros() {
    let directory = tempfile::tempdir().unwrap();
    drop(filled_store(directory.path(), 1..11));
    let history = filled_store(directory.path(), 31..41).history(
        &named_series("kept"),
        ALL_TIME,
        Tier::Short,
    );
    let gap = START_TIME + 10..START_TIME + 30;
    assert_eq!(history.gaps(START_TIME..START_TIME + 40, 0), [gap]);
    assert_eq!(
        history.merged_bucket().map(|it| (it.min, it.count)),
        Some((1.0, 20))
    );
}

#[test]
fn torn_write_loses_only_its_own_sample() {
    for (cut, zeroes) in [(1, false), (9, false), (25, false), (9, true)] {
        let directory = tempfile::tempdir().unwrap();
        drop(filled_store(directory.path(), 1..4));
        let file = std::fs::read_dir(directory.path().join("short"))
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path();
        let mut bytes = std::fs::read(&file).unwrap();
        let whole = bytes.len();
        bytes.truncate(whole - cut);
        bytes.resize(if zeroes { whole } else { bytes.len() }, 0);
        std::fs::write(&file, bytes).unwrap();
        drop(filled_store(directory.path(), 4..5));
        let history = HistoryStore::open(directory.path()).history(
            &named_series("kept"),
            ALL_TIME,
            Tier::Short,
        );
        let ends: Vec<_> = history
            .0
            .iter()
            .map(|it| it.time.end - START_TIME)
            .collect();
        assert_eq!(ends, [1, 2, 4], "{cut} {zeroes}");
    }
}

#[test]
fn expiry_bounds_disk_usage_and_removes_ended_series() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = HistoryStore::open(directory.path());
    record_sample(&mut store, START_TIME, 7);
    assert_eq!(store.series().count(), 2);
    (1..300).for_each(|second| record_sample(&mut store, START_TIME + second, 1));
    let points = store
        .history(&named_series("kept"), ALL_TIME, Tier::Short)
        .0
        .len();
    assert!((128..=132).contains(&points), "{points}");
    assert_eq!(store.series().count(), 1);

    store.delete_expired_segments(&test_tiers()[..1]);
    assert_eq!(store.usage(Tier::Long).bytes, 0, "a tier that is disabled");
}

#[test]
fn sample_older_than_the_last_one_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = filled_store(directory.path(), 1..9);
    let sample = Sampler::default().sample(START_TIME + 3, 1, &[]);
    assert!(
        store
            .record(&sample, [].iter(), &test_tiers(), |_| Tier::Long)
            .is_err()
    );
    assert_eq!(
        store
            .history(&named_series("kept"), ALL_TIME, Tier::Short)
            .0
            .len(),
        8
    );
}

#[test]
fn recording_continues_after_the_directory_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().join("a");
    let mut store = filled_store(&home, 1..3);
    std::fs::remove_dir_all(&home).unwrap();
    record_sample(&mut store, START_TIME + 3, 1);
    let store = HistoryStore::open(&home);
    assert_eq!(
        (
            store.series().count(),
            store
                .history(&named_series("kept"), ALL_TIME, Tier::Short)
                .0
                .len()
        ),
        (1, 1)
    );
}

/// Checks the tiled conversion with more series than one step handles, and a last tile that is only partly filled.
#[test]
fn conversion_to_the_tiled_format_preserves_all_points() {
    const SERIES_COUNT: u16 = 1_061;
    let [directory, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (mut store, end) = (HistoryStore::open(directory.path()), START_TIME + 300);
    let value = |index: u16, now: u64| {
        f64::from(index) * 100.0 + f64::from(u32::try_from(now % 97).unwrap())
    };
    for now in (START_TIME + 12..=end).step_by(12) {
        let reading = |index: u16| Reading {
            series: named_series(&index.to_string()),
            kind: MetricKind::Gauge,
            value: value(index, now),
        };
        let readings: Vec<_> = (0..SERIES_COUNT).map(reading).collect();
        let sample = Sampler::default().sample(now, 1, &readings);
        store
            .record(
                &sample,
                readings.iter().map(|it| &it.series),
                &test_tiers(),
                |_| Tier::Long,
            )
            .unwrap();
        store.delete_expired_segments(&test_tiers());
    }
    let first = directory.path().join(format!("long/{START_TIME:012}.seg"));
    assert!(std::fs::read(&first).unwrap().starts_with(b"TMS2"));
    let (reopened, mut copied) = (
        HistoryStore::open(directory.path()),
        HistoryStore::open(other.path()),
    );
    replicate(&reopened, &mut copied, end);
    for store in [&store, &reopened, &copied] {
        for index in 0..SERIES_COUNT {
            let points = store
                .history(&named_series(&index.to_string()), ALL_TIME, Tier::Long)
                .0;
            assert_eq!(points.len(), 25);
            assert!(
                points
                    .iter()
                    .all(|it| (it.bucket.max - value(index, it.time.end)).abs() < 0.1),
                "{index}"
            );
        }
    }
    // A truncated file becomes a gap in the history.
    let file = std::fs::File::options().write(true).open(first).unwrap();
    file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    let rest =
        HistoryStore::open(directory.path()).history(&named_series("7"), ALL_TIME, Tier::Long);
    assert_eq!(rest.0.len(), 25 - 11);
}
