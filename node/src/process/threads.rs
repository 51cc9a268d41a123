//! Samples per-thread CPU time and the session processors' queues once a second, and averages them over a few
//! seconds.

mod host;
mod load;
mod peak;

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use config::valid::Monitoring;
use forwarding::{ProcessorStatus, WorkerTotals};
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::Instant;

use host::HostUsage;
use load::ProcessorLoad;
use peak::DailyPeak;

pub(crate) use host::numbers_after_label;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const AVERAGING_WINDOW: Duration = Duration::from_secs(5);
/// `USER_HZ`, the unit of CPU time in `/proc`. It is the same on all supported platforms.
pub(crate) const PROC_CPU_TICKS_PER_SECOND: f64 = 100.0;
pub(crate) const PROCESSOR_THREAD_PREFIX: &str = "SessionProc";

/// A snapshot of per-thread statistics, session processor load and host usage.
#[derive(Clone, Debug, Default)]
pub(crate) struct ThreadStats {
    /// Statistics by thread name. Threads with the same name are summed.
    pub(crate) threads: BTreeMap<String, ThreadUsage>,
    /// The utilization of the session processors, and the state of their overload alarms.
    pub(crate) load: ProcessorLoad,
    pub(crate) host: HostUsage,
    pub(crate) new_sessions_per_s: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ThreadUsage {
    pub(crate) cpu_percent: CpuUsage,
    /// The CPU seconds that the thread has used since the process started.
    pub(crate) cpu_seconds: CpuUsage,
    /// The highest one-second utilization in the last 24 hours, in percent of a core.
    pub(crate) daily_peak_percent: f64,
    /// The thread's queue statistics; `None` unless it is a session processor.
    pub(crate) queue_stats: Option<QueueStats>,
}

impl ThreadUsage {
    /// Utilization in percent: the larger of CPU usage and time spent on frames. On an overloaded or virtual machine, a
    /// saturated session processor may never get a whole core.
    pub(crate) fn utilization_percent(&self) -> f64 {
        let queue = self.queue_stats;
        let occupied = queue.map_or(0.0, |it| it.frames_per_s * it.mean_processing_us / 1e4);
        self.cpu_percent.user_plus_system().max(occupied.min(100.0))
    }
}

/// CPU usage split into user, system and I/O wait. The unit depends on the use: percent of a core, seconds or kernel
/// ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CpuUsage {
    pub(crate) user: f64,
    pub(crate) system: f64,
    pub(crate) iowait: f64,
}

impl CpuUsage {
    pub(crate) fn user_plus_system(self) -> f64 {
        self.user + self.system
    }

    fn zip_with(self, other: Self, of: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            user: of(self.user, other.user),
            system: of(self.system, other.system),
            iowait: of(self.iowait, other.iowait),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct QueueStats {
    pub(crate) frames_per_s: f64,
    pub(crate) mean_depth: f64,
    /// The mean queueing delay per frame, in microseconds.
    pub(crate) mean_delay_us: f64,
    /// The mean processing time per frame, in microseconds.
    pub(crate) mean_processing_us: f64,
    /// The session processor's cumulative counters since the process started.
    pub(crate) totals: WorkerTotals,
}

/// The CPU ticks of all threads and the session processors' counters at one instant.
#[derive(Clone, Debug)]
struct ThreadSample {
    at: Instant,
    ticks: BTreeMap<String, CpuUsage>,
    processors: Vec<ProcessorStatus>,
    sessions_opened: u64,
}

/// Publishes the thread statistics once a second, and when an overload alarm changes.
pub(crate) struct ThreadMonitor<F> {
    clock: Clock,
    data_plane: forwarding::Handle,
    /// A function that returns the overload alarm thresholds of the running configuration.
    alarm_thresholds: F,
    stats: watch::Sender<ThreadStats>,
    sampler: ThreadSampler,
    sample_at: Instant,
    /// The time for which the alarms were last updated. A waiting window can end while a sample is being taken.
    updated_at: Instant,
}

impl<F> ThreadMonitor<F> {
    pub(crate) fn new(
        clock: Clock,
        data_plane: forwarding::Handle,
        alarm_thresholds: F,
        stats: watch::Sender<ThreadStats>,
    ) -> Self {
        Self {
            clock,
            data_plane,
            alarm_thresholds,
            stats,
            sampler: ThreadSampler::default(),
            sample_at: Instant::START,
            updated_at: Instant::START,
        }
    }
}

impl<F: Fn() -> Option<Monitoring> + Send + 'static> Actor for ThreadMonitor<F> {
    type Message = Infallible;

    async fn receive(&mut self) -> Option<Infallible> {
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        let window_end = self.stats.get().load.next_alarm_deadline();
        let window_end = window_end.filter(|at| *at > self.updated_at);
        window_end.into_iter().chain([self.sample_at]).min()
    }

    async fn handle(&mut self, _: Event<Infallible>, now: Instant) {
        let mut stats = self.stats.cloned();
        let mut load = stats.load;
        if now >= self.sample_at {
            self.sample_at = self.clock.next_tick(SAMPLE_INTERVAL);
            let host = stats.host.refreshed_from_proc();
            stats = self.sampler.add_sample(ThreadSample {
                at: now,
                ticks: read_thread_ticks(Path::new("/proc/self/task")),
                processors: self.data_plane.status().worker_statuses(),
                sessions_opened: self.data_plane.status().counters().sessions_opened,
            });
            stats.host = host;
        }
        if let Some(limits) = (self.alarm_thresholds)() {
            load.update(&stats, &limits, now);
        }
        self.updated_at = now;
        self.stats.send(ThreadStats { load, ..stats });
    }
}

/// Keeps the thread samples of the last few seconds, and computes averages and peaks from them.
#[derive(Debug, Default)]
struct ThreadSampler {
    samples: VecDeque<ThreadSample>,
    peaks: BTreeMap<String, DailyPeak>,
    /// Cumulative CPU ticks by thread name. The total does not decrease when a thread exits.
    total_ticks: BTreeMap<String, CpuUsage>,
}

impl ThreadSampler {
    /// Adds a sample, and returns the thread statistics averaged over `AVERAGING_WINDOW`. They are empty on the first
    /// call.
    fn add_sample(&mut self, sample: ThreadSample) -> ThreadStats {
        let now = sample.at;
        let last = self.samples.back().cloned();
        for (name, now) in &sample.ticks {
            let before = last.as_ref().and_then(|it| it.ticks.get(name).copied());
            let more = now.zip_with(before.unwrap_or_default(), |now, before| {
                (now - before).max(0.0)
            });
            let used = self.total_ticks.entry(name.clone()).or_default();
            *used = used.zip_with(more, |used, more| used + more);
        }
        while let Some(next) = self.samples.get(1)
            && now - next.at >= AVERAGING_WINDOW
        {
            self.samples.pop_front();
        }
        let first = self.samples.front();
        let stats = first.map(|first| stats_between(first, &sample));
        self.samples.push_back(sample);
        let (Some(mut stats), Some(last)) = (stats, last) else {
            return ThreadStats::default();
        };
        let second = self.samples.back().map(|it| stats_between(&last, it));
        let second = second.unwrap_or_default();
        for (name, thread) in &mut stats.threads {
            let latest = second
                .threads
                .get(name)
                .map(ThreadUsage::utilization_percent);
            let used = self.total_ticks.get(name).copied().unwrap_or_default();
            thread.cpu_seconds = used.zip_with(used, |ticks, _| ticks / PROC_CPU_TICKS_PER_SECOND);
            let peak = self.peaks.entry(name.clone()).or_default();
            thread.daily_peak_percent = peak.record_and_get_peak(latest.unwrap_or(0.0), now);
        }
        self.peaks
            .retain(|name, _| stats.threads.contains_key(name));
        stats
    }
}

/// Computes the mean usage and rates between two samples.
fn stats_between(first: &ThreadSample, last: &ThreadSample) -> ThreadStats {
    let seconds = (last.at - first.at).as_secs_f64();
    if seconds <= 0.0 {
        return ThreadStats::default();
    }
    let mut threads = BTreeMap::new();
    for (name, now) in &last.ticks {
        // The total for a name decreases if one of its threads has exited.
        let before = first.ticks.get(name).copied().unwrap_or(*now);
        let percent = |now: f64, before: f64| {
            (now - before).max(0.0) / PROC_CPU_TICKS_PER_SECOND / seconds * 100.0
        };
        let thread = ThreadUsage {
            cpu_percent: now.zip_with(before, percent),
            ..ThreadUsage::default()
        };
        threads.insert(name.clone(), thread);
    }
    for processor in &last.processors {
        let mut before = first.processors.iter();
        let before = before.find(|before| before.thread_name == processor.thread_name);
        let before = before.map_or_default(|before| before.cumulative_counters);
        let thread: &mut ThreadUsage = threads.entry(processor.thread_name.to_owned()).or_default();
        thread.queue_stats = Some(queue_stats_between(
            before,
            processor.cumulative_counters,
            seconds,
        ));
    }
    let opened = last.sessions_opened.wrapping_sub(first.sessions_opened);
    ThreadStats {
        threads,
        new_sessions_per_s: saturating_f64(opened) / seconds,
        ..ThreadStats::default()
    }
}

fn queue_stats_between(before: WorkerTotals, now: WorkerTotals, seconds: f64) -> QueueStats {
    let since = |now: u64, before: u64| saturating_f64(now.saturating_sub(before));
    let mean = |now: Duration, before: Duration, count: f64| {
        let micros = now.saturating_sub(before).as_secs_f64() * 1e6;
        if count > 0.0 { micros / count } else { 0.0 }
    };
    let queued = since(now.queued, before.queued);
    let samples = since(now.queue_time_sample_count, before.queue_time_sample_count);
    let mean_delay_us = mean(now.sampled_queue_time, before.sampled_queue_time, samples);
    let frames_per_s = queued / seconds;
    QueueStats {
        frames_per_s,
        // Little's law: queue depth is arrival rate times waiting time.
        mean_depth: frames_per_s * mean_delay_us / 1e6,
        mean_delay_us,
        mean_processing_us: mean(now.busy_time, before.busy_time, queued),
        totals: now,
    }
}

/// Converts a count to `f64`, saturating at `u32::MAX`, which counts over a few seconds do not reach.
fn saturating_f64(count: u64) -> f64 {
    u32::try_from(count).map_or(f64::from(u32::MAX), f64::from)
}

/// Reads the CPU ticks of all threads, summed by name. A thread that exits during the read is skipped.
fn read_thread_ticks(tasks: &Path) -> BTreeMap<String, CpuUsage> {
    let mut all = BTreeMap::<String, CpuUsage>::new();
    for entry in std::fs::read_dir(tasks).into_iter().flatten().flatten() {
        let stat = std::fs::read_to_string(entry.path().join("stat"));
        if let Some((name, cpu)) = stat.ok().as_deref().and_then(parse_stat) {
            let known = all.entry(name.to_owned()).or_default();
            *known = known.zip_with(cpu, |known, more| known + more);
        }
    }
    all
}

/// Parses the thread name and CPU ticks from `/proc/PID/task/TID/stat` (proc(5)). The name is in parentheses and may
/// itself contain some.
fn parse_stat(stat: &str) -> Option<(&str, CpuUsage)> {
    let (front, rest) = stat.rsplit_once(')')?;
    let (_, name) = front.split_once('(')?;
    let fields: Vec<_> = rest.split_whitespace().collect();
    // `fields` starts at field 3 of the line.
    let field = |number: usize| fields.get(number - 3)?.parse::<u32>().ok().map(f64::from);
    let cpu = CpuUsage {
        user: field(14)?,
        system: field(15)?,
        iowait: field(42).unwrap_or_default(),
    };
    Some((name, cpu))
}

#[cfg(test)]
mod tests;
