//! `show processors`, and the metrics of threads and their queues.

use context::format::{count_to_f64, millis};
use context::stats::new_stat;
use ops::ApiError;
use proto::ops::{ActorStatus, Processor, ProcessorsReply, ShowProcessorsRequest, Stat};
use types::stat::{InternalApplicationMetric, ThreadMetric};

use super::{NodeView, Query};
use crate::process::threads::{PROCESSOR_THREAD_PREFIX, QueueStats, ThreadUsage};

/// The process label in thread metrics. It is the name that SSR uses for its forwarding process.
pub(crate) const SSR_PROCESS_NAME_LABEL: &str = "highway";
const COMBINED_QUEUES_THREAD_LABEL: &str = "SessionPipeline";
const SERVICE_AREA_LABEL: &str = "Service Area";

impl Query for ShowProcessorsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<ProcessorsReply, ApiError> {
        let stats = ctx.thread_stats.get();
        let processors = ctx.data_plane.status().worker_statuses().into_iter();
        let processors = processors.map(|processor| {
            let thread = stats.threads.get(processor.thread_name);
            Processor {
                thread: processor.thread_name.to_owned(),
                utilization_percent: thread.map(ThreadUsage::utilization_percent),
                peak_percent: thread.map_or(0.0, |thread| thread.daily_peak_percent),
                sessions: processor.sessions,
                packets: processor.frames_processed,
                forwarded: processor.forwarded,
                handed_over: processor.passed_to_other_workers,
                queue_depth: processor.queue_depth as u64,
            }
        });
        let actors = ctx.actors.health(ctx.clock.now()).into_iter();
        let actors = actors.map(|actor| ActorStatus {
            name: actor.name.to_owned(),
            events: actor.events_handled,
            stalled_for_ms: actor.stalled_for.map(millis),
        });
        let alarm = &stats.load.average_load_alarm;
        let time_until = |at: types::Instant| millis(at.saturating_since(ctx.clock.now()));
        Ok(ProcessorsReply {
            processors: processors.collect(),
            average_percent: stats.load.average_percent,
            triggered_for_ms: alarm.raised_duration().map(millis),
            changes_in_ms: alarm.next_state_change_at().map(time_until),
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
    each.chain(queue_stats(
        COMBINED_QUEUES_THREAD_LABEL,
        sum_queue_stats(tasks),
    ))
    .collect()
}

pub(crate) fn first_packet_processing_stats(ctx: &NodeView) -> Vec<Stat> {
    let stats = ctx.thread_stats.get();
    let threads = stats.threads.iter();
    let processors = threads.filter(|(name, _)| name.starts_with(PROCESSOR_THREAD_PREFIX));
    let queues = processors.filter_map(|(_, thread)| thread.queue_stats);
    first_packet_queue_counters(sum_queue_stats(queues))
}

fn thread_usage_stats(name: &str, thread: &ThreadUsage) -> Vec<Stat> {
    let cpu = thread.cpu_percent;
    let values = [
        (ThreadMetric::CpuIowait, cpu.iowait),
        (ThreadMetric::CpuSystemUsage, cpu.system),
        (ThreadMetric::CpuUsage, cpu.user_plus_system()),
        (ThreadMetric::CpuUserUsage, cpu.user),
    ];
    let values =
        values.map(|(metric, value)| new_stat(metric, &[SSR_PROCESS_NAME_LABEL, name], value));
    let tasks = thread.queue_stats.map(|tasks| {
        let values = [
            (
                ThreadMetric::TaskErrors,
                count_to_f64(tasks.totals.overload_drops),
            ),
            (ThreadMetric::TaskExecutionTime, tasks.mean_processing_us),
            (ThreadMetric::TaskTotal, count_to_f64(tasks.totals.queued)),
        ];
        let values =
            values.map(|(metric, value)| new_stat(metric, &[SSR_PROCESS_NAME_LABEL, name], value));
        queue_stats(name, tasks).into_iter().chain(values)
    });
    let tasks = tasks.into_iter().flatten();
    values.into_iter().chain(tasks).collect()
}

fn queue_stats(name: &str, tasks: QueueStats) -> [Stat; 3] {
    let values = [
        (ThreadMetric::QueueDelay, tasks.mean_delay_us),
        (ThreadMetric::QueueDepth, tasks.mean_depth),
        (ThreadMetric::QueueTotal, count_to_f64(tasks.totals.queued)),
    ];
    values.map(|(metric, value)| new_stat(metric, &[SSR_PROCESS_NAME_LABEL, name], value))
}

/// Combines the queue statistics of all session processors. A frame handed from one to another counts once, with both
/// waiting times.
fn sum_queue_stats(all: impl Iterator<Item = QueueStats>) -> QueueStats {
    let mut sum = QueueStats::default();
    for tasks in all {
        sum.frames_per_s += tasks.frames_per_s;
        sum.mean_depth += tasks.mean_depth;
        let (work, more) = (&mut sum.totals, tasks.totals);
        work.queued += more.queued.saturating_sub(more.passed_to_other_workers);
        work.overload_drops += more.overload_drops;
        work.queue_full_drops += more.queue_full_drops;
        work.queue_timeout_drops += more.queue_timeout_drops;
        work.resumed_after_neighbor_lookup += more.resumed_after_neighbor_lookup;
        work.configs_applied = work.configs_applied.max(more.configs_applied);
    }
    if sum.frames_per_s > 0.0 {
        sum.mean_delay_us = sum.mean_depth / sum.frames_per_s * 1e6;
    }
    sum
}

/// The counters of first-packet processing, under the metric names that SSR uses for it (its "service area").
///
/// SSR reports them per traffic class. Tandem has only one class and no active queue management, so the AQM drop
/// counter is always 0.
fn first_packet_queue_counters(all: QueueStats) -> Vec<Stat> {
    let work = all.totals;
    let done = work.queued.saturating_sub(work.queue_timeout_drops);
    let values = [
        (
            InternalApplicationMetric::PerTrafficClassBufferCapacityExceededPackets,
            work.queue_full_drops,
        ),
        (
            InternalApplicationMetric::PerTrafficClassDequeueAqmDropPackets,
            0,
        ),
        (
            InternalApplicationMetric::PerTrafficClassDequeueMaxLatencyDropPackets,
            work.queue_timeout_drops,
        ),
        (
            InternalApplicationMetric::PerTrafficClassDequeueSuccessPackets,
            done,
        ),
        (
            InternalApplicationMetric::PerTrafficClassScheduleFailurePackets,
            work.queue_full_drops,
        ),
        (
            InternalApplicationMetric::PerTrafficClassScheduleSuccessPackets,
            work.queued,
        ),
        (
            InternalApplicationMetric::ScheduleFailure,
            work.queue_full_drops,
        ),
        (InternalApplicationMetric::ScheduleSuccess, work.queued),
        (
            InternalApplicationMetric::SchedulerReset,
            work.configs_applied,
        ),
        (
            InternalApplicationMetric::SentRetry,
            work.resumed_after_neighbor_lookup,
        ),
        (InternalApplicationMetric::SentSuccess, done),
        (
            InternalApplicationMetric::SentTimeout,
            work.queue_timeout_drops,
        ),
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
        let totals = |queued, passed_to_other_workers| WorkerTotals {
            queued,
            passed_to_other_workers,
            queue_full_drops: 7,
            queue_timeout_drops: 3,
            resumed_after_neighbor_lookup: 2,
            configs_applied: 4,
            ..WorkerTotals::default()
        };
        let tasks = |frames_per_s, mean_delay_us, totals| QueueStats {
            frames_per_s,
            mean_depth: frames_per_s * mean_delay_us / 1e6,
            mean_delay_us,
            mean_processing_us: 5.0,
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
        assert!(
            near(sum.mean_depth, 1.9) && near(sum.mean_delay_us, 190.0),
            "{sum:?}"
        );
        assert_eq!(sum.totals.queued, 1_100);
    }

    #[test]
    fn first_packet_queue_counters_count_packets_passed_between_threads_once() {
        let stats = first_packet_queue_counters(sum_queue_stats(sample_queue_stats().into_iter()));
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
