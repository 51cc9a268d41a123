//! CPU load, which decides when the next case starts.

use std::time::Duration;

/// Length of one measurement, and so the shortest time between two starts.
const SAMPLE: Duration = Duration::from_millis(400);
/// Above this load, the start of another cluster makes running ones miss Raft heartbeats.
const MAX_BUSY_PERCENT: u64 = 55;

/// Measures the load for a moment. True if another case fits, or if the load is unknown.
pub(super) fn has_headroom() -> bool {
    let before = ticks();
    std::thread::sleep(SAMPLE);
    before.zip(ticks()).is_none_or(|(before, after)| {
        let busy = after.busy.saturating_sub(before.busy);
        let spare = after.spare.saturating_sub(before.spare);
        busy * 100 <= (busy + spare) * MAX_BUSY_PERCENT
    })
}

struct Ticks {
    busy: u64,
    /// Includes niced processes, which yield to the tests.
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
