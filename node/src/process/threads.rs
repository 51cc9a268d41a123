//! Samples per-thread CPU time and the session processors' queues once a second, and averages them over a few
//! seconds.

mod host;
mod load;
mod peak;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::Duration;

use config::valid::Monitoring;
use forwarding::{ProcessorStatus, Work};
use types::Instant;

use host::Host;
use load::Load;
use peak::Peak;

pub(crate) use host::numbers;

/// Over how long figures are means.
const WINDOW: Duration = Duration::from_secs(5);
/// In which `/proc` counts processor time: `USER_HZ`, the same on every machine that this runs on.
pub(crate) const TICKS_A_SECOND: f64 = 100.0;
/// What names a session processor's thread.
pub(crate) const PROCESSOR: &str = "SessionProc";

/// All threads of a moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Census {
    /// By name; threads of one name are one.
    pub(crate) threads: BTreeMap<String, Thread>,
    /// How busy the session processors are on average, and since when that is too much.
    pub(crate) load: Load,
    pub(crate) host: Host,
    /// New sessions a second.
    pub(crate) arrivals: f64,
}

/// One thread.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Thread {
    pub(crate) cpu: Cpu,
    /// Seconds since the start.
    pub(crate) used: Cpu,
    /// The busiest second of the last day, in percent of a core.
    pub(crate) peak: f64,
    /// Only session processors have queues and tasks.
    pub(crate) tasks: Option<Tasks>,
}

impl Thread {
    /// In percent. A session processor that has work and waits for a core has no time either: on a crowded machine, or a virtual
    /// one whose host is, it never gets a whole core however far behind it is.
    pub(crate) fn utilization(&self) -> f64 {
        let occupied = self.tasks.map_or(0.0, |it| it.rate * it.execution_us / 1e4);
        self.cpu.usage().max(occupied.min(100.0))
    }
}

/// Shares of one core in percent, seconds, or ticks of the kernel.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cpu {
    pub(crate) user: f64,
    pub(crate) system: f64,
    /// Waiting for a disk.
    pub(crate) iowait: f64,
}

impl Cpu {
    pub(crate) fn usage(self) -> f64 {
        self.user + self.system
    }

    fn each(self, other: Self, of: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            user: of(self.user, other.user),
            system: of(self.system, other.system),
            iowait: of(self.iowait, other.iowait),
        }
    }
}

/// What a session processor does with what waits for it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Tasks {
    /// Frames that come in a second.
    pub(crate) rate: f64,
    /// Frames that wait, on average.
    pub(crate) depth: f64,
    /// How long each waits, in microseconds.
    pub(crate) delay_us: f64,
    /// How long it works on each, in microseconds.
    pub(crate) execution_us: f64,
    /// Since the start.
    pub(crate) work: Work,
}

/// The counters at one instant.
#[derive(Clone, Debug)]
struct Sample {
    at: Instant,
    ticks: BTreeMap<String, Cpu>,
    processors: Vec<ProcessorStatus>,
    opened: u64,
}

/// Samples all threads and keeps the samples of the last seconds.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    looks: VecDeque<Sample>,
    peaks: BTreeMap<String, Peak>,
    /// Ticks of each name, which do not become fewer when one of its threads ends.
    used: BTreeMap<String, Cpu>,
    load: Load,
    host: Host,
}

impl Meter {
    /// The means until now; empty the first time. `opened` counts the sessions since the start.
    pub(crate) fn sample(
        &mut self,
        now: Instant,
        processors: Vec<ProcessorStatus>,
        opened: u64,
        limits: Option<&Monitoring>,
    ) -> Census {
        let look = Sample {
            at: now,
            ticks: ticks(Path::new("/proc/self/task")),
            processors,
            opened,
        };
        let census = self.take(look);
        if let Some(limits) = limits {
            self.load.note(&census, limits, now);
        }
        self.host = self.host.look();
        Census {
            load: self.load,
            host: self.host,
            ..census
        }
    }

    /// Ends a window that runs out between two samples, by the last one; whether there was one.
    pub(crate) fn end_windows(
        &mut self,
        census: &mut Census,
        limits: &Monitoring,
        now: Instant,
    ) -> bool {
        let is_due = self.load.is_due(now);
        if is_due {
            self.load.note(census, limits, now);
            census.load = self.load;
        }
        is_due
    }

    fn take(&mut self, look: Sample) -> Census {
        let now = look.at;
        let last = self.looks.back().cloned();
        for (name, now) in &look.ticks {
            let before = last.as_ref().and_then(|it| it.ticks.get(name).copied());
            let more = now.each(before.unwrap_or_default(), |now, before| {
                (now - before).max(0.0)
            });
            let used = self.used.entry(name.clone()).or_default();
            *used = used.each(more, |used, more| used + more);
        }
        while self.looks.len() > 1
            && self
                .looks
                .get(1)
                .is_some_and(|next| now - next.at >= WINDOW)
        {
            self.looks.pop_front();
        }
        let census = self.looks.front().map(|first| compare(first, &look));
        self.looks.push_back(look);
        let (Some(mut census), Some(last)) = (census, last) else {
            return Census::default();
        };
        let second = self
            .looks
            .back()
            .map(|look| compare(&last, look))
            .unwrap_or_default();
        for (name, thread) in &mut census.threads {
            let lately = second.threads.get(name).map_or(0.0, Thread::utilization);
            let used = self.used.get(name).copied().unwrap_or_default();
            thread.used = used.each(used, |ticks, _| ticks / TICKS_A_SECOND);
            thread.peak = self
                .peaks
                .entry(name.clone())
                .or_default()
                .note(lately, now);
        }
        self.peaks
            .retain(|name, _| census.threads.contains_key(name));
        census
    }
}

/// The means between two looks.
fn compare(first: &Sample, last: &Sample) -> Census {
    let seconds = (last.at - first.at).as_secs_f64();
    if seconds <= 0.0 {
        return Census::default();
    }
    let mut threads = BTreeMap::new();
    for (name, now) in &last.ticks {
        // Threads of one name may have become fewer.
        let before = first.ticks.get(name).copied().unwrap_or(*now);
        let percent =
            |now: f64, before: f64| (now - before).max(0.0) / TICKS_A_SECOND / seconds * 100.0;
        let thread = Thread {
            cpu: now.each(before, percent),
            ..Thread::default()
        };
        threads.insert(name.clone(), thread);
    }
    for processor in &last.processors {
        let mut before = first.processors.iter();
        let before = before.find(|before| before.thread == processor.thread);
        let before = before.map(|before| before.work).unwrap_or_default();
        let thread: &mut Thread = threads.entry(processor.thread.to_owned()).or_default();
        thread.tasks = Some(tasks(before, processor.work, seconds));
    }
    Census {
        threads,
        arrivals: number(last.opened.wrapping_sub(first.opened)) / seconds,
        ..Census::default()
    }
}

fn tasks(before: Work, now: Work, seconds: f64) -> Tasks {
    let since = |now: u64, before: u64| number(now.saturating_sub(before));
    let mean = |now: Duration, before: Duration, count: f64| {
        let micros = now.saturating_sub(before).as_secs_f64() * 1e6;
        if count > 0.0 { micros / count } else { 0.0 }
    };
    let queued = since(now.queued, before.queued);
    let delay_us = mean(now.waited, before.waited, since(now.timed, before.timed));
    let rate = queued / seconds;
    Tasks {
        rate,
        // Little's law: as many wait as come while one waits.
        depth: rate * delay_us / 1e6,
        delay_us,
        execution_us: mean(now.busy, before.busy, queued),
        work: now,
    }
}

/// Counts of some seconds are far below the 2^53 that a float holds exactly.
fn number(count: u64) -> f64 {
    u32::try_from(count).map_or(f64::from(u32::MAX), f64::from)
}

/// What each thread has used so far; one that ends while it is looked at is left out.
fn ticks(tasks: &Path) -> BTreeMap<String, Cpu> {
    let mut all = BTreeMap::<String, Cpu>::new();
    for entry in std::fs::read_dir(tasks).into_iter().flatten().flatten() {
        let stat = std::fs::read_to_string(entry.path().join("stat"));
        if let Some((name, cpu)) = stat.ok().as_deref().and_then(read) {
            let known = all.entry(name.to_owned()).or_default();
            *known = known.each(cpu, |known, more| known + more);
        }
    }
    all
}

/// Name and ticks of a line of `/proc/PID/task/TID/stat` (proc(5)): the name is in brackets and may have some itself.
fn read(stat: &str) -> Option<(&str, Cpu)> {
    let (front, rest) = stat.rsplit_once(')')?;
    let (_, name) = front.split_once('(')?;
    let fields: Vec<_> = rest.split_whitespace().collect();
    // The first of these is the third of the line.
    let field = |number: usize| fields.get(number - 3)?.parse::<u32>().ok().map(f64::from);
    let cpu = Cpu {
        user: field(14)?,
        system: field(15)?,
        iowait: field(42).unwrap_or_default(),
    };
    Some((name, cpu))
}

#[cfg(test)]
mod tests;
