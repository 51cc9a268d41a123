//! Renders `show system utilization session-processors`.

use core::fmt::Write as _;
use core::time::Duration;

use proto::ops::{Processor, ProcessorsReply};

use crate::render::{Table, or_unknown};
use crate::view::ViewOptions;

pub(crate) fn utilization_table(reply: &ProcessorsReply, options: ViewOptions) -> String {
    let row = |processor: &Processor| {
        [
            format!("{}.{}", reply.node, reply.router),
            processor.thread.clone(),
            or_unknown(processor.utilization_percent.map(format_percent)),
            format_percent(processor.peak_percent),
        ]
    };
    let average = format_percent(reply.average_percent);
    let last = ["Average", "-", &average, "-"].map(str::to_owned);
    let rows = reply.processors.iter().map(row).chain([last]);
    Table::with_rows(["Node", "Thread", "Utilization", "peakUsage"], rows).render(options.rows)
}

pub(crate) fn utilization_detail(reply: &ProcessorsReply, _: ViewOptions) -> String {
    let title = format!(" Node: {}.{}", reply.node, reply.router);
    let rule = "=".repeat(title.len() + 1);
    let triggered = reply.triggered_for_ms;
    let state = triggered.map_or("Normal", |_| "alarmTriggered");
    let seconds = |ms: Option<u64>| or_unknown(ms.map(|ms| Duration::from_millis(ms).as_secs()));
    let mut text = format!(
        "{rule}\n{title}\n{rule}
  State:                            {state}
  Time In State:                    {}
  Time Remaining Until Transition:  {}
  Average CPU:                      {}%
  Session Processors CPU usage :\n",
        seconds(triggered),
        seconds(reply.changes_in_ms),
        format_percent(reply.average_percent),
    );
    for processor in &reply.processors {
        let usage = processor.utilization_percent.map(format_percent);
        let usage = or_unknown(usage.map(|it| it + "%"));
        let _infallible = writeln!(text, "    {}:    {usage}", processor.thread);
    }
    text
}

fn format_percent(value: f64) -> String {
    format!("{value:.2}")
}
