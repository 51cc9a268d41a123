//! Reads host CPU and memory usage from `/proc` (proc(5)).

/// What is not known is `None`: `/proc` may be hidden.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Host {
    /// Percent of all cores since the look before.
    pub(crate) cpu: Option<f64>,
    /// Percent of the memory that the kernel cannot give to anybody.
    pub(crate) memory: Option<f64>,
    /// Bytes of this process.
    pub(crate) resident: Option<f64>,
    /// Ticks so far: idle, and all.
    ticks: Option<(f64, f64)>,
}

impl Host {
    /// The next look.
    pub(super) fn look(self) -> Self {
        let files = ["stat", "meminfo", "self/status"];
        let [stat, memory, status] =
            files.map(|name| std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default());
        self.read(&stat, &memory, &status)
    }

    fn read(self, stat: &str, memory: &str, status: &str) -> Self {
        let ticks = match numbers(stat, "cpu ").as_slice() {
            [user, nice, system, idle, iowait, irq, softirq, ..] => Some((
                idle + iowait,
                user + nice + system + idle + iowait + irq + softirq,
            )),
            _ => None,
        };
        let used = |(free, all): (f64, f64)| {
            (all > 0.0).then(|| (100.0 * (1.0 - free / all)).clamp(0.0, 100.0))
        };
        let kib = |text, name| numbers(text, name).first().copied();
        Self {
            cpu: ticks
                .zip(self.ticks)
                .and_then(|(now, then)| used((now.0 - then.0, now.1 - then.1))),
            memory: kib(memory, "MemAvailable:")
                .zip(kib(memory, "MemTotal:"))
                .and_then(used),
            resident: kib(status, "VmRSS:").map(|kib| kib * 1_024.0),
            ticks,
        }
    }
}

/// Those behind `name`, in the first line that begins so.
pub(crate) fn numbers(text: &str, name: &str) -> Vec<f64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .unwrap_or_default();
    line.split_whitespace()
        .map_while(|word| word.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_look_knows_how_busy_the_cores_were() {
        let first = Host::default().read("cpu  10 0 10 70 10 0 0 5\n", "", "");
        assert_eq!((first.cpu, first.memory), (None, None));
        let memory = "MemTotal: 800 kB\nMemFree: 1 kB\nMemAvailable: 400 kB\n";
        let second = first.read("cpu  60 0 30 90 15 0 5 99\n", memory, "VmRSS:\t 2 kB\n");
        assert_eq!(
            [second.cpu, second.memory, second.resident],
            [75.0, 50.0, 2_048.0].map(Some)
        );
    }
}
