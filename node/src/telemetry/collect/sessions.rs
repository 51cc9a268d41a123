//! Metrics of threads and sessions.

use context::format::count_to_f64;
use forwarding::stats::sessions::{Ending, Modification, SessionStats, Transport};
use telemetry::{Measurement, kinds};
use types::DurationHistogram;

use super::ERROR_TYPE_KEY;
use crate::status::NodeView;
use crate::status::threads::SSR_PROCESS_NAME_LABEL;

const TRANSPORT_KEY: &str = "network.transport";

pub(super) fn thread_measures(ctx: &NodeView) -> Vec<Measurement> {
    let named = |name| {
        [
            ("tandem.process.name", SSR_PROCESS_NAME_LABEL),
            ("thread.name", name),
        ]
    };
    let (mut all, stats) = (Vec::new(), ctx.thread_stats.cloned());
    for (name, thread) in &stats.threads {
        let used = thread.cpu_seconds;
        let modes = [
            ("user", used.user),
            ("system", used.system),
            ("iowait", used.iowait),
        ];
        all.extend(kinds::THREAD_TIME.by_attribute(&named(name.as_str()), "cpu.mode", modes));
    }
    for it in ctx.data_plane.status().worker_statuses() {
        all.push(kinds::QUEUE_WAIT.measurement(&named(it.thread_name), it.queue_times));
        all.push(kinds::TASK_DURATION.measurement(&named(it.thread_name), it.processing_times));
    }
    all
}

pub(super) fn session_measures(ctx: &NodeView) -> Vec<Measurement> {
    let counts = ctx.data_plane.status().counters();
    let (used, limit) = (counts.sessions, ctx.data_plane.sessions().max_sessions());
    let share = count_to_f64(used) / count_to_f64(limit);
    let mut all = vec![
        kinds::SESSION_TABLE_USAGE.measurement(&[], used),
        kinds::SESSION_TABLE_LIMIT.measurement(&[], limit),
        kinds::SESSION_TABLE_UTILIZATION.measurement(&[], share),
        kinds::FLOW_TABLE_USAGE.measurement(&[], 2 * used),
        kinds::FLOW_TABLE_LIMIT.measurement(&[], 2 * limit),
        kinds::FLOW_TABLE_UTILIZATION.measurement(&[], share),
        kinds::SESSION_DURATION.measurement(&[], merged_histogram(ctx, SessionStats::lifetimes)),
    ];
    let errors = [
        ("session_not_found", counts.mid_flow_tcp_without_session),
        ("no_room", counts.replicated_sessions_refused),
        ("port_collision", counts.nat_port_collisions),
    ];
    all.extend(kinds::SESSION_ERRORS.by_attribute(&[], ERROR_TYPE_KEY, errors));
    let lost = lost_session_records_by_cause(ctx);
    all.extend(kinds::SESSION_RECORDS_LOST.by_attribute(&[], ERROR_TYPE_KEY, lost));
    let active = ctx.features.traffic.get().sessions_by_transport;
    for (transport, active) in Transport::ALL.into_iter().zip(active) {
        let by = [(TRANSPORT_KEY, transport.as_str())];
        let [opened, refused] =
            [true, false].map(|is| merged_histogram(ctx, |it| it.setup_times(transport, is)));
        all.push(kinds::ACTIVE_SESSIONS.measurement(&by, active));
        all.push(kinds::SESSIONS_CREATED.measurement(&by, opened.count()));
        let outcomes = [("success", opened), ("failure", refused)];
        all.extend(kinds::SESSION_SETUP.by_attribute(&by, "outcome", outcomes));
    }
    let summed = |read: &dyn Fn(&SessionStats) -> u64| {
        let counts = ctx.data_plane.status().session_stats(read);
        counts.iter().sum::<u64>()
    };
    for why in Ending::ALL {
        let error = (why != Ending::Finished).then_some((ERROR_TYPE_KEY, why.as_str()));
        let closed = summed(&|it| it.ended_session_count(why));
        all.push(kinds::SESSIONS_CLOSED.measurement(error.as_slice(), closed));
    }
    let modified =
        Modification::ALL.map(|how| (how.as_str(), summed(&|it| it.modified_session_count(how))));
    all.extend(kinds::SESSIONS_MODIFIED.by_attribute(&[], "reason", modified));
    all
}

fn lost_session_records_by_cause(ctx: &NodeView) -> [(&'static str, u64); 3] {
    let export = crate::status::flows::answer_session_records(ctx);
    let lost = export.collectors.iter().map(|it| it.lost).sum();
    [
        ("queue_full", export.overflowed),
        ("rate_limit", export.suppressed),
        ("collector", lost),
    ]
}

fn merged_histogram(
    ctx: &NodeView,
    read: impl Fn(&SessionStats) -> DurationHistogram,
) -> DurationHistogram {
    let mut all = DurationHistogram::EMPTY;
    for one in ctx.data_plane.status().session_stats(read) {
        all.merge(&one);
    }
    all
}
