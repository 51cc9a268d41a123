//! CPU load, which decides when the next case starts.

use std::time::Duration;

use nix::time::ClockId;
use runtime::Clock;

/// Length of one measurement, and so the shortest time between two starts.
const SAMPLE: Duration = Duration::from_millis(400);
/// Above this load, the start of another cluster makes running ones miss Raft heartbeats.
const MAX_BUSY_PERCENT: u64 = 55;
/// The CPU time that [`gets_cpu_time`] asks for, which is several time slices.
const PROBE: Duration = Duration::from_millis(15);

/// Measures the load for a moment. True if another case fits, or if the load is unknown.
pub(super) fn has_headroom() -> bool {
    let before = ticks();
    std::thread::sleep(SAMPLE);
    before.zip(ticks()).is_none_or(|(before, after)| {
        let busy = after.busy.saturating_sub(before.busy);
        let spare = after.spare.saturating_sub(before.spare);
        busy * 100 <= (busy + spare) * MAX_BUSY_PERCENT
    }) && gets_cpu_time()
}

/// Whether this thread gets over half a core when it asks. Niced processes in another session or cgroup do not yield to it.
fn gets_cpu_time() -> bool {
    let used = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from);
    let Ok(before) = used() else {
        return true;
    };
    let clock = Clock::start();
    let deadline = clock.now() + PROBE * 7 / 4;
    while clock.now() < deadline {
        if used().is_ok_and(|it| it >= before + PROBE) {
            return true;
        }
    }
    false
}

struct Ticks {
    busy: u64,
    /// Includes niced processes, which usually yield to the tests.
    spare: u64,
}

fn ticks() -> Option<Ticks> {
    let text = std::fs::read_to_string("/proc/stat").ok()?;
    let fields = text.split_whitespace().skip(1);
    let fields: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
    let [user, nice, system, idle, iowait, irq, softirq, steal] = *fields.first_chunk()?;
    Some(Ticks {
        busy: user + system + irq + softirq + steal,
        spare: nice + idle + iowait,
    })
}
