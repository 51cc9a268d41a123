//! Detects sustained overload of the session processors, on average and for the busiest one.

use alarms::Window;
use config::valid::Monitoring;
use types::Instant;

use super::{Census, PROCESSOR};

/// Both figures in percent of a core, each with its alarm's window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Load {
    pub(crate) average: f64,
    pub(crate) of_average: Window,
    pub(crate) busiest: f64,
    pub(crate) of_busiest: Window,
}

impl Load {
    /// Whether a window has run out since the last sample.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        [self.of_average, self.of_busiest]
            .iter()
            .filter_map(Window::ends_at)
            .any(|at| at <= now)
    }

    /// Takes a sample.
    pub(super) fn note(&mut self, census: &Census, limits: &Monitoring, now: Instant) {
        let processors = census
            .threads
            .iter()
            .filter(|(name, _)| name.starts_with(PROCESSOR));
        let busy: Vec<_> = processors.map(|(_, thread)| thread.utilization()).collect();
        let Ok(count @ 1..) = u32::try_from(busy.len()) else {
            return;
        };
        self.average = busy.iter().sum::<f64>() / f64::from(count);
        self.busiest = busy.into_iter().fold(0.0, f64::max);
        self.of_average
            .measure(self.average, limits.session_processing, now);
        // One alone is its own average.
        self.of_busiest.measure(
            if count > 1 { self.busiest } else { 0.0 },
            limits.busiest_thread,
            now,
        );
    }
}

#[cfg(test)]
mod tests {
    use alarms::State;

    use super::*;
    use crate::process::threads::{Cpu, Thread};

    #[test]
    fn one_busy_processor_among_idle_ones_has_an_alarm_of_its_own() {
        let valid =
            config::check(include_str!("../../../../proto/config/examples/site.conf")).unwrap();
        let states = |threads: &[(&str, f64)]| {
            let thread = |user| Thread {
                cpu: Cpu {
                    user,
                    ..Cpu::default()
                },
                ..Thread::default()
            };
            let threads = threads
                .iter()
                .map(|(name, user)| ((*name).to_owned(), thread(*user)))
                .collect();
            let mut load = Load::default();
            load.note(
                &Census {
                    threads,
                    ..Census::default()
                },
                &valid.routers()[0].monitoring,
                Instant::START,
            );
            [load.of_average.state(), load.of_busiest.state()]
        };
        let (pending, normal) = (State::PendingTrigger, State::Normal);
        assert_eq!(
            states(&[("SessionProc-00", 99.0), ("SessionProc-01", 1.0)]),
            [normal, pending]
        );
        assert_eq!(
            states(&[("SessionProc-00", 99.0), ("heartbeat", 1.0)]),
            [pending, normal]
        );
    }
}
