//! Renders `show processors`: load and counters per session processor, and the health of each actor.

use core::fmt::Write as _;

use proto::ops::{ActorStatus, Processor, ProcessorsReply};

use crate::render::{Table, format_duration_ms, or_unknown};
use crate::view::{View, ViewOptions};

impl View for ProcessorsReply {
    fn body(&self, options: ViewOptions) -> String {
        let row = |processor: &Processor| {
            [
                self.node.clone(),
                processor.thread.clone(),
                or_unknown(processor.utilization_percent.map(percent)),
                processor.sessions.to_string(),
                processor.packets.to_string(),
                processor.forwarded.to_string(),
                processor.handed_over.to_string(),
                processor.queue_depth.to_string(),
            ]
        };
        let titles = [
            "Node",
            "Thread",
            "Utilization",
            "Sessions",
            "Packets",
            "Forwarded",
            "Handed over",
            "Queue",
        ];
        let mut text =
            Table::with_rows(titles, self.processors.iter().map(row)).render(options.rows);
        if let Some(average) = average(&self.processors) {
            let _infallible = writeln!(text, "Average utilization {}", percent(average));
        }
        // An older node reports no actors.
        if !self.actors.is_empty() {
            let rows = self.actors.iter().map(actor_row);
            let table = Table::with_rows(["Actor", "Events", "Stalled for"], rows);
            text.extend(["\n", &table.render(options.rows)]);
        }
        text
    }
}

fn actor_row(actor: &ActorStatus) -> [String; 3] {
    let stalled_for = or_unknown(actor.stalled_for_ms.map(format_duration_ms));
    [actor.name.clone(), actor.events.to_string(), stalled_for]
}

/// The mean utilization of the processors that report one, or `None` if none does.
fn average(processors: &[Processor]) -> Option<f64> {
    let known = || {
        processors
            .iter()
            .filter_map(|processor| processor.utilization_percent)
    };
    let count = u32::try_from(known().count())
        .ok()
        .filter(|count| *count > 0)?;
    Some(known().sum::<f64>() / f64::from(count))
}

fn percent(value: f64) -> String {
    format!("{value:.1} %")
}
