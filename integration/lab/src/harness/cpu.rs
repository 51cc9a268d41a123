//! Measures CPU load, which determines when the next test case starts.

use std::time::Duration;

use nix::time::ClockId;
use runtime::Clock;

/// Duration of one CPU load measurement, which is also the minimum time between the starts of two test cases.
const CPU_LOAD_SAMPLE_TIME: Duration = Duration::from_millis(400);
/// Maximum CPU load at which another test case may start. Above it, a starting cluster makes running ones miss Raft
/// heartbeats.
const MAX_CPU_PERCENT_TO_START_CASE: u64 = 55;
/// The CPU time that [`spinning_thread_gets_half_a_core`] tries to consume, which is several scheduler time slices.
const BUSY_LOOP_PROBE_CPU_TIME: Duration = Duration::from_millis(15);

/// Measures the CPU load briefly, and returns whether another test case may start. An unknown load counts as low.
pub(super) fn has_cpu_headroom() -> bool {
    let before = read_cpu_ticks();
    std::thread::sleep(CPU_LOAD_SAMPLE_TIME);
    before.zip(read_cpu_ticks()).is_none_or(|(before, after)| {
        let busy = after.busy.saturating_sub(before.busy);
        let spare = after.available.saturating_sub(before.available);
        busy * 100 <= (busy + spare) * MAX_CPU_PERCENT_TO_START_CASE
    }) && spinning_thread_gets_half_a_core()
}

/// Runs a short busy loop, and returns whether this thread got more than half of a core. This detects load from
/// low-priority (niced) processes in another session or cgroup, which do not yield to the tests.
fn spinning_thread_gets_half_a_core() -> bool {
    let used = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from);
    let Ok(before) = used() else {
        return true;
    };
    let clock = Clock::start();
    let deadline = clock.now() + BUSY_LOOP_PROBE_CPU_TIME * 7 / 4;
    while clock.now() < deadline {
        if used().is_ok_and(|it| it >= before + BUSY_LOOP_PROBE_CPU_TIME) {
            return true;
        }
    }
    false
}

struct CpuTicks {
    busy: u64,
    /// CPU ticks spent idle, waiting for I/O, or in niced processes, which usually yield to the tests.
    available: u64,
}

fn read_cpu_ticks() -> Option<CpuTicks> {
    let text = std::fs::read_to_string("/proc/stat").ok()?;
    let fields = text.split_whitespace().skip(1);
    let fields: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
    let [user, nice, system, idle, iowait, irq, softirq, steal] = *fields.first_chunk()?;
    Some(CpuTicks {
        busy: user + system + irq + softirq + steal,
        available: nice + idle + iowait,
    })
}
