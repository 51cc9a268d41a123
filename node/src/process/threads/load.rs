//! Detects sustained overload of the session processors, on average and for the busiest one.

use alarms::Hysteresis;
use config::valid::Monitoring;
use types::Instant;

use super::{PROCESSOR_THREAD_PREFIX, ThreadStats};

/// The average and the highest session processor utilization, in percent of a core, each with the state of its overload
/// alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProcessorLoad {
    pub(crate) average_percent: f64,
    pub(crate) average_load_alarm: Hysteresis,
    pub(crate) busiest: f64,
    pub(crate) busiest_thread_alarm: Hysteresis,
}

impl ProcessorLoad {
    pub(super) fn next_alarm_deadline(&self) -> Option<Instant> {
        let alarms = [self.average_load_alarm, self.busiest_thread_alarm];
        alarms
            .iter()
            .filter_map(Hysteresis::next_state_change_at)
            .min()
    }

    /// Updates the session processors' utilization and both overload alarms from `stats`.
    pub(super) fn update(&mut self, stats: &ThreadStats, limits: &Monitoring, now: Instant) {
        let threads = stats.threads.iter();
        let processors = threads.filter(|(name, _)| name.starts_with(PROCESSOR_THREAD_PREFIX));
        let busy: Vec<_> = processors
            .map(|(_, thread)| thread.utilization_percent())
            .collect();
        let Ok(count @ 1..) = u32::try_from(busy.len()) else {
            return;
        };
        self.average_percent = busy.iter().sum::<f64>() / f64::from(count);
        self.busiest = busy.into_iter().fold(0.0, f64::max);
        self.average_load_alarm.update_from_percent(
            self.average_percent,
            limits.average_load_thresholds,
            now,
        );
        // With a single processor, the alarm on the average already covers it.
        let busiest = if count > 1 { self.busiest } else { 0.0 };
        self.busiest_thread_alarm.update_from_percent(
            busiest,
            limits.busiest_thread_thresholds,
            now,
        );
    }
}

#[cfg(test)]
mod tests {
    use alarms::HysteresisState;

    use super::*;
    use crate::process::threads::{CpuUsage, ThreadUsage};

    #[test]
    fn single_busy_processor_triggers_only_the_busiest_thread_alarm() {
        let valid =
            config::check(include_str!("../../../../proto/config/examples/site.conf")).unwrap();
        let states = |threads: &[(&str, f64)]| {
            let thread = |user| ThreadUsage {
                cpu_percent: CpuUsage {
                    user,
                    ..CpuUsage::default()
                },
                ..ThreadUsage::default()
            };
            let threads = threads
                .iter()
                .map(|(name, user)| ((*name).to_owned(), thread(*user)))
                .collect();
            let mut load = ProcessorLoad::default();
            load.update(
                &ThreadStats {
                    threads,
                    ..ThreadStats::default()
                },
                &valid.routers()[0].monitoring,
                Instant::START,
            );
            [
                load.average_load_alarm.state(),
                load.busiest_thread_alarm.state(),
            ]
        };
        let (pending, normal) = (HysteresisState::PendingTrigger, HysteresisState::Normal);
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
