//! Renders `show ha explain`: the predicted effect of each failure.

use proto::ops::{HaConsequence, HaExplainReply};

use crate::args::{Event, ExplainArgs};
use crate::failure::Failure;
use crate::render::Table;
use crate::view::request::complaints;
use crate::view::{View, ViewOptions};

impl View for HaExplainReply {
    fn body(&self, options: ViewOptions) -> String {
        let row = |consequence: &HaConsequence| {
            let gap = match consequence.gap_ms {
                Some(0) => "none".to_owned(),
                Some(ms) => format!("{ms} ms"),
                None => "until repaired".to_owned(),
            };
            [
                match &consequence.group {
                    Some(group) => {
                        format!("{} {}, for {group}", consequence.kind, consequence.name)
                    }
                    None => format!("{} {}", consequence.kind, consequence.name),
                },
                consequence.effect.clone(),
                gap,
                consequence
                    .sessions_lost
                    .map_or_else(|| "unknown".to_owned(), |lost| lost.to_string()),
            ]
        };
        let titles = ["Failure", "Effect", "Estimated outage", "Max sessions lost"];
        let table = Table::with_rows(titles, self.consequences.iter().map(row));
        table.render(options.rows) + &complaints(&self.checks)
    }
}

/// Keeps only the consequences of the failure that `args` selects. If the name matches none, the error lists the valid
/// names.
pub(crate) fn filter_consequences(
    mut reply: HaExplainReply,
    args: &ExplainArgs,
) -> Result<HaExplainReply, Failure> {
    let Some(event) = args.event else {
        return Ok(reply);
    };
    let kinds = match event {
        Event::NodeDown => ["active-node", "standby-node"],
        Event::Link => ["interface", "ha-link"],
    };
    reply
        .consequences
        .retain(|consequence| kinds.contains(&consequence.kind.as_str()));
    let Some(name) = &args.name else {
        return Ok(reply);
    };
    let names = reply
        .consequences
        .iter()
        .map(|consequence| consequence.name.as_str());
    let known = names.collect::<Vec<_>>().join(", ");
    reply
        .consequences
        .retain(|consequence| consequence.name == *name);
    if reply.consequences.is_empty() {
        return Err(Failure::UnknownFailureTarget {
            name: name.clone(),
            known,
        });
    }
    Ok(reply)
}
