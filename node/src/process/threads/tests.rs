//! Tests thread statistics with fixed `/proc` lines and counters.

use super::*;

const PROC_STAT_LINE: &str = "77 (SessionProc-00 (x)) S 1 77 77 0 -1 4194368 9 0 0 0 250 50 0 0 20 0 9 0 5 6 7 8 9 0 0 0 0 0 0 0 0 0 0 0 17 1 0 0 25 0 0";

#[test]
fn proc_stat_line_is_parsed_with_parentheses_in_the_thread_name() {
    let (name, cpu) = parse_stat(PROC_STAT_LINE).unwrap();
    assert_eq!(name, "SessionProc-00 (x)");
    assert_eq!((cpu.user, cpu.system, cpu.iowait), (250.0, 50.0, 25.0));
    assert_eq!(parse_stat("77 (short) S 1"), None);
    assert_eq!(parse_stat(""), None);
}

#[test]
fn thread_ticks_are_read_from_proc_self() {
    assert!(!read_thread_ticks(Path::new("/proc/self/task")).is_empty());
}

/// The sample at `second` of a session processor that uses half a core for 1000 frames per second, each waiting 200 µs
/// and taking 400 µs.
fn sample_at(second: u32) -> ThreadSample {
    let count = u64::from(second);
    let ticks = CpuUsage {
        user: f64::from(second) * PROC_CPU_TICKS_PER_SECOND * 0.4,
        system: f64::from(second) * PROC_CPU_TICKS_PER_SECOND * 0.1,
        iowait: 0.0,
    };
    let cumulative_counters = WorkerTotals {
        queued: count * 1000,
        sampled_queue_time: Duration::from_micros(200) * 10 * second,
        queue_time_sample_count: count * 10,
        busy_time: Duration::from_millis(400) * second,
        ..WorkerTotals::default()
    };
    ThreadSample {
        at: Instant::START + Duration::from_secs(count),
        ticks: BTreeMap::from([("SessionProc-00".to_owned(), ticks)]),
        processors: vec![ProcessorStatus {
            queue_times: types::DurationHistogram::EMPTY,
            processing_times: types::DurationHistogram::EMPTY,
            thread_name: "SessionProc-00",
            sessions: 0,
            frames_processed: 0,
            forwarded: 0,
            passed_to_other_workers: 0,
            queue_depth: 0,
            frames_awaiting_neighbor: 0,
            cumulative_counters,
        }],
        sessions_opened: count * 300,
    }
}

#[test]
fn thread_statistics_are_averaged_over_the_window() {
    let mut meter = ThreadSampler::default();
    assert!(
        meter.add_sample(sample_at(0)).threads.is_empty(),
        "one sample gives no average"
    );
    let mut stats = ThreadStats::default();
    for second in 1..20 {
        stats = meter.add_sample(sample_at(second));
    }
    let near = |figure: f64, expected: f64| (figure - expected).abs() < 0.01;
    let thread = stats.threads["SessionProc-00"];
    let tasks = thread.queue_stats.unwrap();
    assert!(
        near(thread.cpu_percent.user_plus_system(), 50.0) && near(thread.cpu_percent.user, 40.0),
        "{thread:?}"
    );
    assert!(
        near(thread.daily_peak_percent, 50.0) && near(thread.cpu_seconds.user_plus_system(), 9.5)
    );
    assert!(
        near(tasks.mean_delay_us, 200.0) && near(tasks.mean_processing_us, 400.0),
        "{tasks:?}"
    );
    assert!(near(tasks.mean_depth, 0.2), "{tasks:?}");
    assert!(near(stats.new_sessions_per_s, 300.0));
    assert!(meter.samples.len() <= 7, "{}", meter.samples.len());
}

#[test]
fn saturated_processor_reports_full_utilization_at_half_a_core() {
    let starved = |second| {
        let mut look = sample_at(second);
        look.processors[0].cumulative_counters.busy_time = Duration::from_secs(second.into());
        look
    };
    let thread = stats_between(&starved(1), &starved(3)).threads["SessionProc-00"];
    assert!(
        (thread.cpu_percent.user_plus_system() - 50.0).abs() < 0.01,
        "{thread:?}"
    );
    assert!(
        (thread.utilization_percent() - 100.0).abs() < 0.01,
        "{thread:?}"
    );
}
