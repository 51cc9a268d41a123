//! Writes 180 days of history through the production sampler and store on a virtual clock.
//!
//! All three million samples would take a day, so it samples hourly until the last day, every five minutes
//! until the last hour, then at the full rate. Every tier reaches its maximum size; only the sample counts of
//! old points are lower.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use archive::HistoryStore;
use metrics::{Reading, Sampler, Series};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::time::{ClockId, clock_gettime};
use runtime::Clock;
use types::retention::{Retention, Tier};
use types::stat::MetricKind;

use super::max_below_target_case;
use crate::report::BenchCase;
use lab::progress::Progress;

const SECONDS_PER_HOUR: u64 = 3_600;
const SECONDS_PER_DAY: u64 = 24 * SECONDS_PER_HOUR;
const LAST_SAMPLE_UNIX_SECONDS: u64 = 21_000 * SECONDS_PER_DAY;

pub(super) fn measure_metrics_history_cost(
    count: u32,
    directory: &Path,
    clock: Clock,
    progress: &Progress,
) -> Result<Vec<BenchCase>> {
    let tier = |tier, interval, duration| Retention {
        tier,
        interval: Duration::from_secs(interval),
        keep_for: Duration::from_secs(duration),
    };
    let tiers = [
        tier(Tier::Short, 5, SECONDS_PER_HOUR),
        tier(Tier::Intermediate, 300, SECONDS_PER_DAY),
        tier(Tier::Long, SECONDS_PER_HOUR, 180 * SECONDS_PER_DAY),
    ];
    let reading = |index| Reading {
        series: interface_packets_series(index),
        kind: MetricKind::Gauge,
        value: 0.0,
    };
    let mut readings: Vec<_> = (0..count).map(reading).collect();
    let (mut store, mut sampler) = (HistoryStore::open(directory), Sampler::default());
    let (mut ingests, mut disk) = (Vec::new(), Vec::new());
    for now in metric_sample_times_unix_s() {
        if now.is_multiple_of(10 * SECONDS_PER_DAY) {
            let days_left = (LAST_SAMPLE_UNIX_SECONDS - now) / SECONDS_PER_DAY;
            progress.print_step(&format!("history: {days_left} days to go"));
        }
        for (index, reading) in (0..).zip(&mut readings) {
            reading.value = synthetic_metric_value(index, now);
        }
        let started = thread_cpu_ms()?;
        let sample = sampler.sample(now, 5, &readings);
        let series = readings.iter().map(|it| &it.series);
        store.record(&sample, series, &tiers, |_| Tier::Long)?;
        store.delete_expired_segments(&tiers);
        ingests.push(thread_cpu_ms()? - started);
        if now.is_multiple_of(6 * SECONDS_PER_HOUR) {
            let size_mib = u32::try_from(total_file_bytes(directory)? >> 20)?;
            disk.push(f64::from(size_mib));
        }
    }
    progress.print_step("checking queries against a reference model");
    let queries = cold_cache_query_times_ms(count, directory, clock)?;
    Ok(vec![
        max_below_target_case(
            &format!("{count} series of 180 days on the disk, at most, MiB"),
            &disk,
            2_048.0,
        ),
        max_below_target_case(
            "one sample with all that it completes, worst, ms of a core",
            &ingests,
            250.0,
        ),
        max_below_target_case(
            "one series of 180 days read, none of it in memory, worst, ms",
            &queries,
            50.0,
        ),
    ])
}

/// Reads some series from the disk with a cold cache, and checks each point against its samples. Returns each query's
/// time in milliseconds.
fn cold_cache_query_times_ms(count: u32, directory: &Path, clock: Clock) -> Result<Vec<f64>> {
    let (store, mut queries) = (HistoryStore::open(directory), Vec::new());
    for index in (0..count).step_by(usize::try_from(count.div_ceil(20))?) {
        drop_page_cache(directory)?;
        let started = clock.now();
        let history = store.history(
            &interface_packets_series(index),
            LAST_SAMPLE_UNIX_SECONDS - 180 * SECONDS_PER_DAY..LAST_SAMPLE_UNIX_SECONDS,
            Tier::Long,
        );
        queries.push((clock.now() - started).as_secs_f64() * 1e3);
        ensure!(
            history.0.len() == 4_320,
            "series {index} has {} points",
            history.0.len()
        );
        for point in history.0 {
            let samples: Vec<_> = metric_sample_times_unix_s()
                .filter(|now| point.time.contains(&(now - 5)))
                .map(|now| synthetic_metric_value(index, now))
                .collect();
            let of = |pick: fn(f64, f64) -> f64| samples.iter().copied().reduce(pick);
            let (expected, it) = (
                [of(f64::min), of(f64::max), of(|a, b| a + b), of(|_, b| b)],
                point.bucket,
            );
            ensure!(
                [it.min, it.max, it.sum, it.latest_value].map(Some) == expected
                    && usize::try_from(it.count) == Ok(samples.len()),
                "series {index}: {point:?}"
            );
        }
    }
    Ok(queries)
}

/// The sample times. They span ten days more than the retention period, so that expiry has reached a steady state.
fn metric_sample_times_unix_s() -> impl Iterator<Item = u64> {
    let every = |from: u64, to: u64, step: u64| {
        (1..=(from - to) / step).map(move |index| LAST_SAMPLE_UNIX_SECONDS - from + index * step)
    };
    every(190 * SECONDS_PER_DAY, SECONDS_PER_DAY, SECONDS_PER_HOUR)
        .chain(every(SECONDS_PER_DAY, SECONDS_PER_HOUR, 300))
        .chain(every(SECONDS_PER_HOUR, 0, 5))
}

fn interface_packets_series(index: u32) -> Series {
    Series {
        metric: "/stats/interface/received/packets".to_owned(),
        labels: vec![format!("interface-{index}")],
    }
}

/// A deterministic sample value. It is below 10,000, so that an hour's sum fits in seven digits.
fn synthetic_metric_value(index: u32, now: u64) -> f64 {
    u32::try_from((u64::from(index) * 7_919 + now * 31) % 9_973).map_or(0.0, f64::from)
}

fn thread_cpu_ms() -> Result<f64> {
    Ok(Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?).as_secs_f64() * 1e3)
}

/// Evicts all files under `path` from the page cache, because a query over half a year reads cold data.
fn drop_page_cache(path: &Path) -> Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| drop_page_cache(&entry?.path()));
    }
    let file = std::fs::File::open(path)?;
    file.sync_data()?;
    Ok(posix_fadvise(
        &file,
        0,
        0,
        PosixFadviseAdvice::POSIX_FADV_DONTNEED,
    )?)
}

fn total_file_bytes(path: &Path) -> std::io::Result<u64> {
    if !path.is_dir() {
        return Ok(path.metadata()?.len());
    }
    std::fs::read_dir(path)?
        .map(|entry| total_file_bytes(&entry?.path()))
        .sum()
}
