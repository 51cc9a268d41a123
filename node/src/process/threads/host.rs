//! Reads host CPU and memory usage from `/proc` (proc(5)).

/// CPU and memory usage of the machine. A value is `None` if `/proc` is not readable.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct HostUsage {
    /// CPU usage since the previous sample, in percent of all cores.
    pub(crate) cpu_percent: Option<f64>,
    /// Memory in use (total minus `MemAvailable`), in percent.
    pub(crate) memory_percent: Option<f64>,
    /// The resident set size of this process, in bytes.
    pub(crate) resident_bytes: Option<f64>,
    /// Cumulative CPU ticks: (idle, total).
    cpu_ticks: Option<(f64, f64)>,
}

impl HostUsage {
    pub(super) fn refreshed_from_proc(self) -> Self {
        let files = ["stat", "meminfo", "self/status"];
        let [stat, memory, status] =
            files.map(|name| std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default());
        self.updated_from_proc_text(&stat, &memory, &status)
    }

    fn updated_from_proc_text(self, stat: &str, memory: &str, status: &str) -> Self {
        let cpu_ticks = match numbers_after_label(stat, "cpu ").as_slice() {
            [user, nice, system, idle, iowait, irq, softirq, ..] => Some((
                idle + iowait,
                user + nice + system + idle + iowait + irq + softirq,
            )),
            _ => None,
        };
        let used = |(free, all): (f64, f64)| {
            (all > 0.0).then(|| (100.0 * (1.0 - free / all)).clamp(0.0, 100.0))
        };
        let kib = |text, name| numbers_after_label(text, name).first().copied();
        Self {
            cpu_percent: cpu_ticks
                .zip(self.cpu_ticks)
                .and_then(|(now, then)| used((now.0 - then.0, now.1 - then.1))),
            memory_percent: kib(memory, "MemAvailable:")
                .zip(kib(memory, "MemTotal:"))
                .and_then(used),
            resident_bytes: kib(status, "VmRSS:").map(|kib| kib * 1_024.0),
            cpu_ticks,
        }
    }
}

/// The numbers that follow `name` in the first line that starts with it.
pub(crate) fn numbers_after_label(text: &str, name: &str) -> Vec<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let words = line.unwrap_or_default().split_whitespace();
    words.map_while(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_cpu_usage_is_available_from_the_second_sample() {
        let first =
            HostUsage::default().updated_from_proc_text("cpu  10 0 10 70 10 0 0 5\n", "", "");
        assert_eq!((first.cpu_percent, first.memory_percent), (None, None));
        let memory = "MemTotal: 800 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n";
        let second =
            first.updated_from_proc_text("cpu  60 0 30 90 15 0 5 99\n", memory, "VmRSS:\t 2 kB\n");
        assert_eq!(
            [
                second.cpu_percent,
                second.memory_percent,
                second.resident_bytes
            ],
            [75.0, 50.0, 2_048.0].map(Some)
        );
    }
}
