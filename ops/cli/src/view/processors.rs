//! Renders `show processors`: load and counters per session processor, and the health of each actor.

use core::fmt::Write as _;

use proto::ops::{Processor, ProcessorsReply};

use crate::render::{TableBuilder, format_duration_ms};
use crate::view::{View, ViewOptions};

impl View for ProcessorsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let mut text = TableBuilder::new(&self.processors)
            .column("Node", |_| &self.node)
            .column("Thread", |it| &it.thread)
            .optional_column("Utilization", |it| {
                it.utilization_percent.map(format_percent)
            })
            .column("Sessions", |it| it.sessions)
            .column("Packets", |it| it.packets)
            .column("Forwarded", |it| it.forwarded)
            .column("Handed over", |it| it.handed_over)
            .column("Queue", |it| it.queue_depth)
            .render(options.rows);
        if let Some(average) = mean_utilization(&self.processors) {
            let _infallible = writeln!(text, "Average utilization {}", format_percent(average));
        }
        let table = TableBuilder::new(&self.actors)
            .column("Actor", |it| &it.name)
            .column("Events", |it| it.events)
            .optional_column("Stalled for", |it| {
                it.stalled_for_ms.map(format_duration_ms)
            });
        text.extend(["\n", &table.render(options.rows)]);
        text
    }
}

/// The mean utilization of the processors that report one, or `None` if none does.
fn mean_utilization(processors: &[Processor]) -> Option<f64> {
    let known = || processors.iter().filter_map(|it| it.utilization_percent);
    let count = u32::try_from(known().count()).ok()?;
    (count > 0).then(|| known().sum::<f64>() / f64::from(count))
}

fn format_percent(value: f64) -> String {
    format!("{value:.1} %")
}
