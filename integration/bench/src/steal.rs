//! Measures CPU steal time, which lengthens any outage measured on a virtual machine.

/// Of all processors, or of one, since the machine started, by `proc_stat(5)`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Ticks {
    all: u64,
    stolen: u64,
}

impl Ticks {
    pub(super) fn now() -> Option<Self> {
        Self::of(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    pub(super) fn of_core(core: usize) -> Option<Self> {
        let (stat, name) = (
            std::fs::read_to_string("/proc/stat").ok()?,
            format!("cpu{core} "),
        );
        Self::of(stat.lines().find(|line| line.starts_with(&name))?)
    }

    /// Adds those between two readings.
    pub(super) const fn add_between(&mut self, before: Self, after: Self) {
        self.all += after.all.saturating_sub(before.all);
        self.stolen += after.stolen.saturating_sub(before.stolen);
    }

    /// From 0 to 1.
    pub(super) fn share_stolen(self) -> f64 {
        let [stolen, all] =
            [self.stolen, self.all].map(|it| f64::from(u32::try_from(it).unwrap_or(u32::MAX)));
        stolen / all.max(1.0)
    }

    /// Says so if it was enough since `before` to be the cause of `effects`.
    pub(super) fn tell_since(before: Option<Self>, effects: &str) {
        if let Some(stolen @ 2..) = before.and_then(Self::percent_stolen_since) {
            println!(
                "\nCPU steal time on this virtual machine was {stolen} %: {effects} may be caused by it."
            );
        }
    }

    fn percent_stolen_since(self) -> Option<u64> {
        let now = Self::now()?;
        (now.stolen.checked_sub(self.stolen)? * 100).checked_div(now.all.checked_sub(self.all)?)
    }

    /// The eighth figure is the stolen time; those after it are counted in the first two already.
    fn of(stat: &str) -> Option<Self> {
        let figures = stat.split_whitespace().skip(1).take(8);
        let figures: Vec<u64> = figures.map_while(|word| word.parse().ok()).collect();
        Some(Self {
            all: figures.iter().sum(),
            stolen: *figures.get(7)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_is_of_the_spans_that_were_added() {
        let at = |all, stolen| Ticks { all, stolen };
        let mut sum = Ticks::default();
        assert!(sum.share_stolen() < 1e-9);
        sum.add_between(at(100, 50), at(110, 51));
        sum.add_between(at(200, 90), at(230, 99));
        assert!((sum.share_stolen() - 0.25).abs() < 1e-9);
    }

    #[test]
    fn guests_are_not_counted_twice_and_a_kernel_may_know_of_no_theft() {
        let (all, stolen) = (36, 8);
        assert_eq!(
            Ticks::of("cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1"),
            Some(Ticks { all, stolen })
        );
        assert_eq!(Ticks::of("cpu  1 2 3 4\ncpu0 1 2 3 4"), None);
    }
}
