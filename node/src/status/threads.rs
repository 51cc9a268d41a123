//! `show processors`, and the metrics of threads and their queues.

use ops::ApiError;
use proto::ops::{ActorStatus, Processor, ProcessorsReply, ShowProcessorsRequest, Stat};

use super::stats::new_stat;
use super::{NodeView, Query};
use crate::process::format::{count_to_f64, millis};
use crate::process::threads::{PROCESSOR_THREAD_PREFIX, QueueStats, ThreadUsage};

/// The process label in thread metrics. It is the name that SSR uses for its forwarding process.
pub(crate) const PROCESS_LABEL: &str = "highway";
/// The thread label for the combined queues of all session processors.
const PIPELINE_LABEL: &str = "SessionPipeline";
/// The SSR-compatible label for first-packet processing.
const SERVICE_AREA_LABEL: &str = "Service Area";

impl Query for ShowProcessorsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ProcessorsReply, ApiError> {
        let stats = ctx.thread_stats.get();
        let processors = ctx.data_plane.status().processors().into_iter();
        let processors = processors.map(|processor| {
            let thread = stats.threads.get(processor.thread);
            Processor {
                thread: processor.thread.to_owned(),
                utilization_percent: thread.map(ThreadUsage::utilization),
                peak_percent: thread.map_or(0.0, |thread| thread.peak_percent),
                sessions: processor.sessions,
                packets: processor.packets,
                forwarded: processor.forwarded,
                handed_over: processor.handed_over,
                queue_depth: processor.queue_depth as u64,
            }
        });
        let actors = ctx.actors.health(ctx.clock.now()).into_iter();
        let actors = actors.map(|actor| ActorStatus {
            name: actor.name.to_owned(),
            events: actor.events_handled,
            stalled_for_ms: actor.stalled_for.map(millis),
        });
        let alarm = &stats.load.average_alarm;
        let time_until = |at: types::Instant| millis(at.saturating_since(ctx.clock.now()));
        Ok(ProcessorsReply {
            processors: processors.collect(),
            average_percent: stats.load.average,
            triggered_for_ms: alarm.raised_for().map(millis),
            changes_in_ms: alarm.window_ends_at().map(time_until),
            alarm_state: alarm.state().as_str().to_owned(),
            actors: actors.collect(),
            ..ProcessorsReply::default()
        })
    }
}

pub(crate) fn thread_stats(ctx: &NodeView) -> Vec<Stat> {
    let stats = ctx.thread_stats.get();
    let threads = stats.threads.iter();
    let each = threads.flat_map(|(name, thread)| thread_usage_stats(name, thread));
    let tasks = stats.threads.values().filter_map(|it| it.queue_stats);
    each.chain(queue_stats(PIPELINE_LABEL, sum_queue_stats(tasks)))
        .collect()
}

pub(crate) fn service_area_stats(ctx: &NodeView) -> Vec<Stat> {
    let stats = ctx.thread_stats.get();
    let threads = stats.threads.iter();
    let processors = threads.filter(|(name, _)| name.starts_with(PROCESSOR_THREAD_PREFIX));
    let queues = processors.filter_map(|(_, thread)| thread.queue_stats);
    service_area_counters(sum_queue_stats(queues))
}

fn thread_usage_stats(name: &str, thread: &ThreadUsage) -> Vec<Stat> {
    let cpu = thread.cpu_percent;
    let values = [
        ("cpu iowait", cpu.iowait),
        ("cpu system-usage", cpu.system),
        ("cpu usage", cpu.usage()),
        ("cpu user-usage", cpu.user),
    ];
    let values = values.map(|(metric, value)| new_stat(metric, &[PROCESS_LABEL, name], value));
    let tasks = thread.queue_stats.map(|tasks| {
        let values = [
            ("task errors", count_to_f64(tasks.totals.errors)),
            ("task execution-time", tasks.execution_us),
            ("task total", count_to_f64(tasks.totals.queued)),
        ];
        let values = values.map(|(metric, value)| new_stat(metric, &[PROCESS_LABEL, name], value));
        queue_stats(name, tasks).into_iter().chain(values)
    });
    let tasks = tasks.into_iter().flatten();
    values.into_iter().chain(tasks).collect()
}

fn queue_stats(name: &str, tasks: QueueStats) -> [Stat; 3] {
    let values = [
        ("queue delay", tasks.delay_us),
        ("queue depth", tasks.depth),
        ("queue total", count_to_f64(tasks.totals.queued)),
    ];
    values.map(|(metric, value)| new_stat(metric, &[PROCESS_LABEL, name], value))
}

/// Combines the queue statistics of all session processors. A frame handed from one to another counts once, with both
/// waiting times.
fn sum_queue_stats(all: impl Iterator<Item = QueueStats>) -> QueueStats {
    let mut sum = QueueStats::default();
    for tasks in all {
        sum.frames_per_s += tasks.frames_per_s;
        sum.depth += tasks.depth;
        let (work, more) = (&mut sum.totals, tasks.totals);
        work.queued += more.queued.saturating_sub(more.handed_over);
        work.errors += more.errors;
        work.queue_full_drops += more.queue_full_drops;
        work.timeouts += more.timeouts;
        work.resumed_after_resolution += more.resumed_after_resolution;
        work.plans_applied = work.plans_applied.max(more.plans_applied);
    }
    if sum.frames_per_s > 0.0 {
        sum.delay_us = sum.depth / sum.frames_per_s * 1e6;
    }
    sum
}

/// The first-packet processing counters, under the names of SSR's service area. Tandem has one traffic class and no
/// active queue management.
fn service_area_counters(all: QueueStats) -> Vec<Stat> {
    let work = all.totals;
    let done = work.queued.saturating_sub(work.timeouts);
    let values = [
        (
            "per-traffic-class buffer-capacity-exceeded-packets",
            work.queue_full_drops,
        ),
        ("per-traffic-class dequeue-aqm-drop-packets", 0),
        (
            "per-traffic-class dequeue-max-latency-drop-packets",
            work.timeouts,
        ),
        ("per-traffic-class dequeue-success-packets", done),
        (
            "per-traffic-class schedule-failure-packets",
            work.queue_full_drops,
        ),
        ("per-traffic-class schedule-success-packets", work.queued),
        ("schedule-failure", work.queue_full_drops),
        ("schedule-success", work.queued),
        ("scheduler-reset", work.plans_applied),
        ("sent-retry", work.resumed_after_resolution),
        ("sent-success", done),
        ("sent-timeout", work.timeouts),
    ];
    values
        .map(|(metric, count)| new_stat(metric, &[SERVICE_AREA_LABEL], count_to_f64(count)))
        .into()
}

#[cfg(test)]
mod tests {
    use forwarding::WorkerTotals;

    use super::*;

    /// Queue statistics of two session processors. The busy one handed a fifth of its frames to the other.
    fn sample_queue_stats() -> [QueueStats; 2] {
        let totals = |queued, handed_over| WorkerTotals {
            queued,
            handed_over,
            queue_full_drops: 7,
            timeouts: 3,
            resumed_after_resolution: 2,
            plans_applied: 4,
            ..WorkerTotals::default()
        };
        let tasks = |frames_per_s, delay_us, totals| QueueStats {
            frames_per_s,
            depth: frames_per_s * delay_us / 1e6,
            delay_us,
            execution_us: 5.0,
            totals,
        };
        [
            tasks(9_000.0, 100.0, totals(1_000, 200)),
            tasks(1_000.0, 1_000.0, totals(300, 0)),
        ]
    }

    fn metric_value_pairs(stats: Vec<Stat>) -> Vec<(String, f64)> {
        let rows = stats.into_iter().map(|stat| (stat.metric, stat.value));
        rows.collect()
    }

    fn to_owned_pairs<const N: usize>(rows: [(&str, f64); N]) -> Vec<(String, f64)> {
        rows.map(|(metric, value)| (metric.to_owned(), value))
            .into()
    }

    #[test]
    fn thread_metrics_use_the_ssr_names() {
        let [tasks, _] = sample_queue_stats();
        let thread = ThreadUsage {
            queue_stats: Some(tasks),
            ..ThreadUsage::default()
        };
        let metrics: Vec<_> = thread_usage_stats("SessionProc-00", &thread)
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
    fn pipeline_queue_delay_is_weighted_by_frame_rate() {
        let sum = sum_queue_stats(sample_queue_stats().into_iter());
        let near = |figure: f64, expected: f64| (figure - expected).abs() < 1e-9;
        // Queue depths of 0.9 and 1.0 at 10 000 frames per second give a delay of 190 us.
        assert!(near(sum.depth, 1.9) && near(sum.delay_us, 190.0), "{sum:?}");
        assert_eq!(sum.totals.queued, 1_100);
    }

    #[test]
    fn service_area_counters_count_handed_over_packets_once() {
        let stats = service_area_counters(sum_queue_stats(sample_queue_stats().into_iter()));
        let expected = to_owned_pairs([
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
        assert_eq!(metric_value_pairs(stats), expected);
    }
}
