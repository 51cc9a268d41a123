//! Measures CPU steal time, which lengthens any outage measured on a virtual machine.

/// Total and stolen CPU ticks since boot, for one CPU or all, from `proc_stat(5)`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct CpuTicks {
    total: u64,
    stolen: u64,
}

impl CpuTicks {
    pub(super) fn read_all_cores() -> Option<Self> {
        Self::parse(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    /// Prints a warning that steal time may explain `effects`, if it was at least 2 % since `before`.
    pub(super) fn warn_of_steal_time_since(before: Option<Self>, effects: &str) {
        if let Some(stolen @ 2..) = before.and_then(Self::percent_stolen_since) {
            println!(
                "\nCPU steal time on this virtual machine was {stolen} %: {effects} may be caused by it."
            );
        }
    }

    fn percent_stolen_since(self) -> Option<u64> {
        let now = Self::read_all_cores()?;
        (now.stolen.checked_sub(self.stolen)? * 100).checked_div(now.total.checked_sub(self.total)?)
    }

    /// Parses a `cpu` line of `/proc/stat`. The eighth field is steal time; the guest fields after it are already
    /// included in the first two.
    fn parse(stat: &str) -> Option<Self> {
        let figures = stat.split_whitespace().skip(1).take(8);
        let figures: Vec<u64> = figures.map_while(|word| word.parse().ok()).collect();
        Some(Self {
            total: figures.iter().sum(),
            stolen: *figures.get(7)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_ignores_guest_time_and_requires_the_steal_field() {
        let (total, stolen) = (36, 8);
        assert_eq!(
            CpuTicks::parse("cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1"),
            Some(CpuTicks { total, stolen })
        );
        assert_eq!(CpuTicks::parse("cpu  1 2 3 4\ncpu0 1 2 3 4"), None);
    }
}
