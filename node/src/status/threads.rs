//! `show processors`, and the metrics of threads and their queues.

use proto::ops::{Processor, ProcessorsReply, Stat};

use super::NodeView;
use super::stats::stat;
use crate::process::format::{exact, millis};
use crate::process::threads::{PROCESSOR, Tasks, Thread};

/// The process as operators of session-smart routers know it.
pub(crate) const PROCESS: &str = "highway";
/// What stands for the queues of all session processors together.
const PIPELINE: &str = "SessionPipeline";
/// Who works on first packets.
const SERVICE_AREA: &str = "Service Area";

pub(crate) fn answer_processors(ctx: &NodeView) -> ProcessorsReply {
    let census = ctx.census.borrow();
    let processors = ctx.data_plane.status().processors().into_iter();
    let processors = processors.map(|processor| {
        let thread = census.threads.get(processor.thread);
        Processor {
            thread: processor.thread.to_owned(),
            utilization_percent: thread.map(Thread::utilization),
            peak_percent: thread.map_or(0.0, |thread| thread.peak),
            sessions: processor.sessions,
            packets: processor.packets,
            forwarded: processor.forwarded,
            handed_over: processor.handed_over,
            queue_depth: u64::try_from(processor.queue_depth).unwrap_or(u64::MAX),
        }
    });
    ProcessorsReply {
        processors: processors.collect(),
        average_percent: census.load.average,
        triggered_for_ms: census.load.of_average.raised_for().map(millis),
        changes_in_ms: census
            .load
            .of_average
            .ends_at()
            .map(|at| millis(at.saturating_since(ctx.clock.now()))),
        alarm_state: census.load.of_average.state().as_str().to_owned(),
        ..ProcessorsReply::default()
    }
}

pub(crate) fn thread_stats(ctx: &NodeView) -> Vec<Stat> {
    let census = ctx.census.borrow();
    let each = census
        .threads
        .iter()
        .flat_map(|(name, thread)| of_thread(name, thread));
    let tasks = census.threads.values().filter_map(|thread| thread.tasks);
    each.chain(queues(PIPELINE, pipeline(tasks))).collect()
}

pub(crate) fn service_area_stats(ctx: &NodeView) -> Vec<Stat> {
    let census = ctx.census.borrow();
    let processors = census
        .threads
        .iter()
        .filter(|(name, _)| name.starts_with(PROCESSOR));
    service_area(pipeline(processors.filter_map(|(_, thread)| thread.tasks)))
}

fn of_thread(name: &str, thread: &Thread) -> Vec<Stat> {
    let cpu = thread.cpu;
    let figures = [
        ("cpu iowait", cpu.iowait),
        ("cpu system-usage", cpu.system),
        ("cpu usage", cpu.usage()),
        ("cpu user-usage", cpu.user),
    ];
    let figures = figures.map(|(metric, value)| stat(metric, &[PROCESS, name], value));
    let tasks = thread.tasks.map(|tasks| {
        let figures = [
            ("task errors", exact(tasks.work.errors)),
            ("task execution-time", tasks.execution_us),
            ("task total", exact(tasks.work.queued)),
        ];
        let figures = figures.map(|(metric, value)| stat(metric, &[PROCESS, name], value));
        queues(name, tasks).into_iter().chain(figures)
    });
    figures
        .into_iter()
        .chain(tasks.into_iter().flatten())
        .collect()
}

fn queues(name: &str, tasks: Tasks) -> [Stat; 3] {
    let figures = [
        ("queue delay", tasks.delay_us),
        ("queue depth", tasks.depth),
        ("queue total", exact(tasks.work.queued)),
    ];
    figures.map(|(metric, value)| stat(metric, &[PROCESS, name], value))
}

/// All session processors as one. A frame that went from one to another has waited twice and is one frame.
fn pipeline(all: impl Iterator<Item = Tasks>) -> Tasks {
    let mut sum = Tasks::default();
    for tasks in all {
        sum.rate += tasks.rate;
        sum.depth += tasks.depth;
        let (work, more) = (&mut sum.work, tasks.work);
        work.queued += more.queued.saturating_sub(more.handed_over);
        work.errors += more.errors;
        work.refused += more.refused;
        work.timeouts += more.timeouts;
        work.resumed += more.resumed;
        work.plans = work.plans.max(more.plans);
    }
    if sum.rate > 0.0 {
        sum.delay_us = sum.depth / sum.rate * 1e6;
    }
    sum
}

/// The counters that operators know. There is one class of traffic, and no queue that drops before it is full.
fn service_area(all: Tasks) -> Vec<Stat> {
    let work = all.work;
    let done = work.queued.saturating_sub(work.timeouts);
    let figures = [
        (
            "per-traffic-class buffer-capacity-exceeded-packets",
            work.refused,
        ),
        ("per-traffic-class dequeue-aqm-drop-packets", 0),
        (
            "per-traffic-class dequeue-max-latency-drop-packets",
            work.timeouts,
        ),
        ("per-traffic-class dequeue-success-packets", done),
        ("per-traffic-class schedule-failure-packets", work.refused),
        ("per-traffic-class schedule-success-packets", work.queued),
        ("schedule-failure", work.refused),
        ("schedule-success", work.queued),
        ("scheduler-reset", work.plans),
        ("sent-retry", work.resumed),
        ("sent-success", done),
        ("sent-timeout", work.timeouts),
    ];
    figures
        .map(|(metric, count)| stat(metric, &[SERVICE_AREA], exact(count)))
        .into()
}

#[cfg(test)]
mod tests {
    use forwarding::Work;

    use super::*;

    /// Two processors: one is busy, and gave a fifth of its frames to the other one.
    fn tasks() -> [Tasks; 2] {
        let work = |queued, handed_over| Work {
            queued,
            handed_over,
            refused: 7,
            timeouts: 3,
            resumed: 2,
            plans: 4,
            ..Work::default()
        };
        let tasks = |rate, delay_us, work| Tasks {
            rate,
            depth: rate * delay_us / 1e6,
            delay_us,
            execution_us: 5.0,
            work,
        };
        [
            tasks(9_000.0, 100.0, work(1_000, 200)),
            tasks(1_000.0, 1_000.0, work(300, 0)),
        ]
    }

    fn rows(stats: Vec<Stat>) -> Vec<(String, f64)> {
        let rows = stats.into_iter().map(|stat| (stat.metric, stat.value));
        rows.collect()
    }

    fn owned<const N: usize>(rows: [(&str, f64); N]) -> Vec<(String, f64)> {
        rows.map(|(metric, value)| (metric.to_owned(), value))
            .into()
    }

    #[test]
    fn a_thread_has_the_figures_that_operators_know() {
        let [tasks, _] = tasks();
        let thread = Thread {
            tasks: Some(tasks),
            ..Thread::default()
        };
        let metrics: Vec<_> = of_thread("SessionProc-00", &thread)
            .into_iter()
            .map(|stat| stat.metric)
            .collect();
        let known = [
            "cpu iowait",
            "cpu system-usage",
            "cpu usage",
            "cpu user-usage",
            "queue delay",
            "queue depth",
            "queue total",
            "task errors",
            "task execution-time",
            "task total",
        ];
        assert_eq!(metrics, known);
    }

    #[test]
    fn the_pipeline_is_the_mean_of_its_frames() {
        let sum = pipeline(tasks().into_iter());
        let near = |figure: f64, expected: f64| (figure - expected).abs() < 1e-9;
        // 0.9 and 1.0 wait; of 10 000 frames a second each waits 190 us.
        assert!(near(sum.depth, 1.9) && near(sum.delay_us, 190.0), "{sum:?}");
        assert_eq!(sum.work.queued, 1_100);
    }

    #[test]
    fn the_service_area_counts_each_packet_once() {
        let stats = service_area(pipeline(tasks().into_iter()));
        let expected = owned([
            ("per-traffic-class buffer-capacity-exceeded-packets", 14.0),
            ("per-traffic-class dequeue-aqm-drop-packets", 0.0),
            ("per-traffic-class dequeue-max-latency-drop-packets", 6.0),
            ("per-traffic-class dequeue-success-packets", 1_094.0),
            ("per-traffic-class schedule-failure-packets", 14.0),
            ("per-traffic-class schedule-success-packets", 1_100.0),
            ("schedule-failure", 14.0),
            ("schedule-success", 1_100.0),
            ("scheduler-reset", 4.0),
            ("sent-retry", 4.0),
            ("sent-success", 1_094.0),
            ("sent-timeout", 6.0),
        ]);
        assert_eq!(rows(stats), expected);
    }
}
