//! Tests thread statistics with fixed `/proc` lines and counters.

use super::*;

const STAT: &str = "77 (SessionProc-00 (x)) S 1 77 77 0 -1 4194368 9 0 0 0 250 50 0 0 20 0 9 0 5 6 7 8 9 0 0 0 0 0 0 0 0 0 0 0 17 1 0 0 25 0 0";

#[test]
fn a_line_of_the_kernel_is_read_whatever_the_name() {
    let (name, cpu) = read(STAT).unwrap();
    assert_eq!(name, "SessionProc-00 (x)");
    assert_eq!((cpu.user, cpu.system, cpu.iowait), (250.0, 50.0, 25.0));
    assert_eq!(read("77 (short) S 1"), None);
    assert_eq!(read(""), None);
}

#[test]
fn this_very_process_has_threads() {
    assert!(!ticks(Path::new("/proc/self/task")).is_empty());
}

/// A second of the processor's life: half a core, 1000 frames, each waits 200 µs and takes 400 µs.
fn look(second: u32) -> Sample {
    let count = u64::from(second);
    let ticks = Cpu {
        user: f64::from(second) * TICKS_A_SECOND * 0.4,
        system: f64::from(second) * TICKS_A_SECOND * 0.1,
        iowait: 0.0,
    };
    let work = Work {
        queued: count * 1000,
        waited: Duration::from_micros(200) * 10 * second,
        timed: count * 10,
        busy: Duration::from_millis(400) * second,
        ..Work::default()
    };
    Sample {
        at: Instant::START + Duration::from_secs(count),
        ticks: BTreeMap::from([("SessionProc-00".to_owned(), ticks)]),
        processors: vec![ProcessorStatus {
            waits: types::Durations::NONE,
            tasks: types::Durations::NONE,
            thread: "SessionProc-00",
            sessions: 0,
            packets: 0,
            forwarded: 0,
            handed_over: 0,
            queue_depth: 0,
            waiting: 0,
            work,
        }],
        opened: count * 300,
    }
}

#[test]
fn figures_are_means_of_the_last_seconds() {
    let mut meter = Meter::default();
    assert!(
        meter.take(look(0)).threads.is_empty(),
        "one look says nothing"
    );
    let mut census = Census::default();
    for second in 1..20 {
        census = meter.take(look(second));
    }
    let near = |figure: f64, expected: f64| (figure - expected).abs() < 0.01;
    let thread = census.threads["SessionProc-00"];
    let tasks = thread.tasks.unwrap();
    assert!(
        near(thread.cpu.usage(), 50.0) && near(thread.cpu.user, 40.0),
        "{thread:?}"
    );
    assert!(near(thread.peak, 50.0) && near(thread.used.usage(), 9.5));
    assert!(
        near(tasks.delay_us, 200.0) && near(tasks.execution_us, 400.0),
        "{tasks:?}"
    );
    assert!(near(tasks.depth, 0.2), "{tasks:?}");
    assert!(near(census.arrivals, 300.0));
    assert!(meter.looks.len() <= 7, "{}", meter.looks.len());
}

#[test]
fn a_processor_that_always_has_work_is_fully_used_with_half_a_core() {
    let starved = |second| {
        let mut look = look(second);
        look.processors[0].work.busy = Duration::from_secs(second.into());
        look
    };
    let thread = compare(&starved(1), &starved(3)).threads["SessionProc-00"];
    assert!((thread.cpu.usage() - 50.0).abs() < 0.01, "{thread:?}");
    assert!((thread.utilization() - 100.0).abs() < 0.01, "{thread:?}");
}
